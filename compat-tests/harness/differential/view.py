"""All that clients can read of a site through S3 and IAM, and how two such views differ. It never asks the pair's own comparison."""

from collections.abc import Iterator
from typing import Any, NamedTuple
from urllib.parse import quote
from urllib.request import Request

from ..cluster import http_status
from .plan import ORIGIN
from .requests import KEYS, OWN_KEY, address, ask, buckets, secret_for, versions, works
from .site import Site

# An aspect, and then as much of a bucket, a key and a version's id as it needs.
type Question = tuple[str, ...]
type View = dict[Question, Any]

# The pair excludes this bucket.
PROBED = "probed"
BUCKET_SETTINGS = "versioning policy acl cors website tagging encryption lifecycle_configuration ownership_controls".split()
BUCKET_SETTINGS += ["notification_configuration", "accelerate_configuration", "location"]
SETTINGS = [f"bucket_{it}" for it in BUCKET_SETTINGS] + ["public_access_block", "object_lock_configuration"]
IDENTITY_READS = {"User": ["list_access_keys", "list_groups_for_user", "list_user_tags"], "Group": ["get_group"], "Role": []}


class Difference(NamedTuple):
    """`None` stands for something that is absent."""

    question: Question
    before: Any
    after: Any

    def __str__(self) -> str:
        return f"{self.question}: {str(self.before)[:350]} became {str(self.after)[:350]}"


def read(site: Site, secrets: list[tuple[str, str]]) -> View:
    seen = read_identities(site.iam)
    for bucket in buckets(site.s3):
        seen["bucket", bucket] = "listed"
        seen |= {(it, bucket): ask(getattr(site.s3, f"get_{it}"), Bucket=bucket) for it in SETTINGS}
        for number, secret in enumerate(secrets):
            seen["access", bucket, f"{number} {secret[0]}"] = works(site.client(secret).list_objects_v2, Bucket=bucket)
        for key in KEYS:
            head = ask(site.s3.head_object, Bucket=bucket, Key=key, **secret_for(key))
            seen["current", bucket, key] = head if isinstance(head, str) else head.get("VersionId", "null")
            seen["public", bucket, key] = http_status(f"{site.url}/{bucket}/{quote(key)}", 60) == 200
        seen |= read_versions(site.s3, bucket)
    return seen


def read_versions(s3: Any, bucket: str) -> View:
    seen: View = {}
    for entry in versions(s3, bucket):
        at, secret = address(bucket, entry), secret_for(entry["Key"])
        name = tuple(at.values())
        del entry["IsLatest"]
        seen["listed", *name] = entry
        if "ETag" in entry:
            seen.setdefault(("order", *name[:2]), []).append(name[2])
            seen["get", *name] = ask(s3.get_object, ChecksumMode="ENABLED", **at, **secret)
            seen["tags", *name] = ask(s3.get_object_tagging, **at)
            seen["acl", *name] = ask(s3.get_object_acl, **at)
            if "-" in entry["ETag"]:
                seen["parts", *name] = ask(s3.get_object_attributes, ObjectAttributes=["ObjectParts", "Checksum"], **at, **secret)
    return seen


def read_identities(iam: Any) -> View:
    seen: View = {}
    for kind, reads in IDENTITY_READS.items():
        low = kind.lower()
        for it in getattr(iam, f"list_{low}s")()[f"{kind}s"]:
            at = {f"{kind}Name": it[f"{kind}Name"]}
            answers = {call: ask(getattr(iam, call), **at) for call in (*reads, f"list_attached_{low}_policies")}
            seen["iam", it["Arn"]] = it | answers | {"own": ask(getattr(iam, f"get_{low}_policy"), PolicyName="own", **at)}
    for it in iam.list_policies(Scope="Local")["Policies"]:
        seen["iam", it["Arn"]] = it | ask(iam.get_policy_version, PolicyArn=it["Arn"], VersionId=it["DefaultVersionId"])
    return seen


def probe(leader: Site) -> View:
    """How the leader answers requests that depend on its process's settings. They leave nothing behind."""
    s3 = leader.s3
    seen: View = {("signature V2", ""): works(leader.s3_v2.list_buckets)}
    seen["SSE-C", ""] = ask(s3.get_object, Bucket="plain", Key="absent", **secret_for(OWN_KEY))
    preflight = Request(f"{leader.url}/absent/key", method="OPTIONS", headers={"Origin": ORIGIN, "Access-Control-Request-Method": "GET"})
    seen["CORS", ""] = http_status(preflight, 60)
    ask(s3.create_bucket, Bucket=PROBED)
    seen["new bucket", ""] = [ask(it, Bucket=PROBED) for it in (s3.get_bucket_ownership_controls, s3.get_bucket_location)]
    ask(s3.delete_bucket, Bucket=PROBED)
    for bucket in buckets(s3):
        begun = ask(s3.create_multipart_upload, Bucket=bucket, Key="probe")
        if isinstance(begun, dict):
            s3.abort_multipart_upload(Bucket=bucket, Key="probe", UploadId=begun.pop("UploadId"))
        seen["upload", bucket] = begun
    return seen


def differences(before: View, after: View) -> Iterator[Difference]:
    """Something that one view lacks is one difference, not one for each of its aspects."""
    for question in sorted(before.keys() | after.keys()):
        one, other = before.get(question), after.get(question)
        if question[0] == "order":
            one, other = [it for it in one or [] if it in (other or [])], [it for it in other or [] if it in (one or [])]
        if isinstance(one, dict) and isinstance(other, dict):
            names = sorted(it for it in one.keys() | other.keys() if one.get(it) != other.get(it))
            one, other = {it: one.get(it) for it in names}, {it: other.get(it) for it in names}
        is_absent = None in (one, other)
        in_both = all(("bucket", question[1]) in it for it in (before, after))
        if one != other and (not is_absent or question[0] in ("bucket", "iam") or (question[0] == "listed" and in_both)):
            yield Difference(question, one, other)
