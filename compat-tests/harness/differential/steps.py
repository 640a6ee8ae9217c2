"""The operator of a refused switch. It follows the typed steps, does nothing else, and never waives a difference."""

import json
import re
import shlex
from typing import Any

from .identities import rotate
from .plan import FLAGS
from .requests import OWN_KEY, Scene, address, ask, buckets, secret_for, versions, works
from .site import Site


def follow(scene: Scene, refusal: dict[str, Any], with_fallbacks: bool) -> bool:
    """Returns whether the steps may have changed what clients read at the leader. Sending must not."""
    has_changed = False
    steps = [it for it in refusal.get("steps", []) if " --force" not in (it["command"] or "")]
    for step in sorted(steps, key=lambda it: not it["is_fallback"]):
        if step["is_fallback"] and not with_fallbacks:
            continue
        site = scene.follower if step.get("site") == "follower" else scene.leader
        has_changed |= site is scene.leader and not (step["command"] or "").startswith(("ringfort replication", "ringfort site sync"))
        if step["command"]:
            run(scene, site, step["command"].removeprefix("ringfort ").replace("FOLDER", scene.fresh("saved")))
        else:
            print("by hand:", step["text"])
            by_hand(scene, step["text"], refusal["why"])
    return has_changed


def run(scene: Scene, site: Site, command: str) -> bool:
    """If `--fetch` cannot read an SSE-C object, downloads it as the error says, and repeats the command."""
    done = site.cli(command)
    unread = re.findall(rf"{OWN_KEY}: .*? version (\S+) of .*? S3 client to (\S+), and repeat", done.text)
    for version, path in unread:
        for bucket in buckets(site.s3):
            at = {"Bucket": bucket, "Key": OWN_KEY, "VersionId": version} | secret_for(OWN_KEY)
            # The guest may own it.
            for s3 in (site.s3, site.client(scene.secrets[0])):
                if works(s3.head_object, **at):
                    (site.folder / path).write_bytes(s3.get_object(**at)["Body"].read())
    return site.cli(command).is_ok if unread else done.is_ok


def by_hand(scene: Scene, step: str, why: str) -> None:
    """Takes the buckets and keys from the refusal's words."""
    found = re.findall(r"(\S+): the follower[^;]*?such as (\[.*?\])", why)
    named = [(bucket, key) for bucket, keys in found for key in json.loads(keys)]
    if "write or delete those keys" in step:
        for bucket, key in named:
            ask(scene.s3.delete_object, Bucket=bucket, Key=key)
    elif "tags and ACLs again" in step:
        label_again(scene, named)
    elif "set the follower's compliance retentions" in step:
        match_compliance(scene)
    elif "raise the quota" in step:
        for bucket in buckets(scene.s3):
            scene.leader.cli(f"bucket quota {bucket} --objects none")
    elif "make a KMS key the bucket's default" in step:
        for bucket in sorted({it[0] for it in named}):
            encrypt_again(scene, bucket)
    elif "the leader has erased some" in step:
        give_up_erased(scene)
    elif "mend what `ringfort doctor`" in step:
        mend(scene, why)
    elif "state its value" in step:
        if shown := re.search(r"--default-encryption is (\S+) at the leader", why):
            # The leader may have taken it from the other site.
            scene.leader.flags["default-encryption"] = shown[1]
        scene.follower.restart_with({it: scene.leader.flags[it] for it in FLAGS if f"--{it} is " in why})
    elif rotated := re.search(r"if key/(\S+) got a new secret at the follower, rotate it here too", step):
        rotate(scene, rotated[1])
    else:
        # No account has a quota here, and only bodies rot.
        assert "whether the account has a quota" in step or "shows lost metadata" in step, (
            f"the operator cannot follow {step!r}, after: {why}"
        )


def damaged(scene: Scene) -> list[tuple[str, str, str]]:
    return re.findall(r"s3://([^/]+)/(.*) \(version (\S+)\)", scene.follower.cli("damage list").out)


def give_up_erased(scene: Scene) -> None:
    for bucket, key, version in damaged(scene):
        at = {"Bucket": bucket, "Key": key, "VersionId": version}
        if not works(scene.s3.head_object, **at, **secret_for(key)):
            scene.follower.cli(f"damage accept --bucket {bucket} --key {shlex.quote(key)} --version-id {version}")
            scene.follower.cli(f"replication unsent {bucket} --erased --locks --discard")
            run(scene, scene.follower, f"replication unsent {bucket} --erased --fetch {scene.fresh('saved')} --discard")
            # It stays if a compliance retention keeps it, or if the leader never had it.
            scene.given_up.append(at)


def mend(scene: Scene, why: str) -> None:
    if "a disk is full" in why or "disks are full" in why:
        scene.follower.set_full(False)
    if "cannot read some versions" in why:
        for bucket, key, version in damaged(scene):
            is_there = works(scene.s3.head_object, Bucket=bucket, Key=key, VersionId=version, **secret_for(key))
            assert not is_there, f"the steps give up {bucket}/{key} {version}, which the leader has"
            scene.given_up.append({"Bucket": bucket, "Key": key, "VersionId": version})
        for finding in json.loads(scene.follower.cli("doctor --json").out)["findings"]:
            for step in finding["steps"] if finding["code"] == "versions-lost" else []:
                if step["command"]:
                    scene.follower.cli(step["command"].removeprefix("ringfort "))


def label_again(scene: Scene, named: list[tuple[str, str]]) -> None:
    for bucket, key in named:
        for at in (address(bucket, it) for it in versions(scene.s3, bucket) if it["Key"] == key and "ETag" in it):
            ask(scene.s3.put_object_tagging, Tagging={"TagSet": [{"Key": "t", "Value": scene.fresh("again")}]}, **at)
            ask(scene.s3.put_object_acl, ACL="private", **at)


def match_compliance(scene: Scene) -> None:
    for at in (address("locked", it) for it in versions(scene.follower.s3, "locked")):
        held = ask(scene.follower.s3.get_object_retention, **at)
        if isinstance(held, dict) and held["Retention"].get("Mode") == "COMPLIANCE":
            ask(scene.s3.put_object_retention, BypassGovernanceRetention=True, **held, **at)


def encrypt_again(scene: Scene, bucket: str) -> None:
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "vault"}}
    scene.s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    scene.leader.cli("site sync")
    for site in (scene.follower, scene.leader):
        site.cli(f"rewrite encrypt {bucket} --reencrypt --wait")
