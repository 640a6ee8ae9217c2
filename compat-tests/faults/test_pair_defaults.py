"""What a pair does without options, and what its commands and its follower refuse."""

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
from botocore.exceptions import ClientError
from harness.clients import error_of, iam_client, s3_client
from harness.cluster import Keys
from harness.imports import running_target
from harness.process import wait_until
from harness.segments import CHUNK, Disk, flip
from harness.sites import pair, settle
from harness.store import Store
from minio import MinioAdmin
from minio.credentials import StaticProvider
from minio.error import MinioAdminException

POLICY = "AmazonS3FullAccess"

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def sites(tmp_path: Path) -> Iterator[tuple[Store, Store]]:
    with running_target(tmp_path / "leader") as leader, running_target(tmp_path / "follower") as follower:
        leader.s3().create_bucket(Bucket="data")
        yield leader, follower


def new_key(site: Store, *flags: str) -> Keys:
    made = site.ringfort("key", "create", *flags)
    return Keys(made["access_key"], made["secret_key"])


def works(site: Store, key: Keys) -> bool:
    try:
        s3_client(f"http://{site.endpoint}", key).list_objects_v2(Bucket="data")
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403
        return False
    return True


@pytest.mark.parametrize("flags", [(), ("--mirror",)], ids=["bare", "mirror"])
def test_a_new_pair_erases_copies_and_takes_snapshots(sites, flags):
    leader, follower = sites
    pair(leader, follower, *flags)
    for site in sites:
        shown = site.ringfort("site", "show")
        assert (shown["schedule"], shown["is_mirror"]) == ({"every_seconds": 3600, "keep": 72}, bool(flags))
    version = leader.s3().put_object(Bucket="data", Key="mistake", Body=b"x")["VersionId"]
    settle(leader)
    leader.s3().delete_object(Bucket="data", Key="mistake", VersionId=version)
    settle(leader)
    assert error_of(lambda: follower.s3().get_object(Bucket="data", Key="mistake")) == (404, "NoSuchKey")


def test_a_repeated_pairing_keeps_the_options_that_it_omits(sites):
    leader, follower = sites

    def options_after(*flags):
        pair(leader, follower, *flags)
        options = follower.ringfort("site", "show")["site"]["options"]
        return options["exclude"], options["bandwidth"], options["version_deletes"]

    assert options_after("--exclude", "data", "--bandwidth", "9MB", "--no-version-deletes") == (["data"], 9_000_000, False)
    assert options_after("--exclude", "tmp-*") == (["data", "tmp-*"], 9_000_000, False)
    assert follower.ringfort("bucket", "list")["buckets"] == []
    assert options_after("--include", "data", "--bandwidth", "none") == (["tmp-*"], None, False)
    with pytest.raises(AssertionError, match="site schedule"):
        pair(leader, follower, "--version-deletes")
    follower.ringfort("site", "schedule", "--every", "1h", "--keep", "3")
    assert options_after("--version-deletes") == options_after() == (["tmp-*"], None, True)


def test_the_admin_api_keeps_the_options_that_a_request_omits(sites):
    leader, follower = sites
    pair(leader, follower, "--exclude", "data", "--bandwidth", "9MB")
    before = leader.ringfort("site", "show")["site"]["options"]
    token = (leader.data / "admin-token").read_text().strip()
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    body = json.dumps({"options": {"bandwidth": None}}).encode()
    with urlopen(Request(f"http://{leader.admin}/admin/v1/site", body, headers, method="PUT")) as answer:
        assert json.load(answer)["site"]["options"] == before | {"bandwidth": None}
    audited = [it for it in leader.process.log_path.read_text().splitlines() if "AddSite" in it]
    assert follower.endpoint in audited[-1]


def test_a_followers_set_up_file_brings_back_nothing_that_the_leader_has_revoked(sites, tmp_path):
    leader, follower = sites
    shop, setup = Keys("shop-key", "secret-of-shop-123456"), tmp_path / "setup.yaml"
    (tmp_path / "secret").write_text(shop.secret_key)
    user = {"policies": [POLICY], "keys": {shop.access_key: {"secret": {"file": str(tmp_path / "secret")}}}}
    setup.write_text(json.dumps({"users": {"shop": user}, "buckets": {"data": {"policy": "download"}, "own": {}}}))
    pair(leader, follower, "--exclude", "own")
    follower.stop()
    follower.process.restart_argv += ["--setup", str(setup)]
    follower.start()
    wait_until(lambda: "applied the set-up file" in follower.process.log_path.read_text(), "the set-up", 60)
    assert [it["name"] for it in follower.ringfort("bucket", "list")["buckets"]] == ["data", "own"]
    assert not works(follower, shop)
    assert error_of(lambda: follower.s3().get_bucket_policy(Bucket="data")) == (404, "NoSuchBucketPolicy")


def restart(site: Store, *flags: str) -> None:
    site.stop()
    site.process.restart_argv += flags
    site.start()


def test_a_promotion_keeps_the_leaders_default_encryption(sites):
    leader, follower = sites
    pair(leader, follower)
    restart(leader, "--default-encryption=AES256")
    wait_until(lambda: follower.ringfort("status", codes=(0, 1)).get("protections"), "the default to follow", 60)
    leader.stop()
    follower.ringfort("replication", "promote", "--all")
    assert follower.s3().put_object(Bucket="data", Key="later")["ServerSideEncryption"] == "AES256"


def test_a_default_encryption_is_a_problem_until_the_follower_has_its_key(sites):
    leader, follower = sites
    leader.ringfort("kms", "create", "payroll")
    pair(leader, follower)
    restart(leader, "--default-encryption=aws:kms:payroll")
    differences = leader.ringfort("site", "sync", codes=(1,))["site"]["differences"]
    (refused,) = (it for it in differences if it["kind"] == "refused")
    assert refused["name"] == "--default-encryption" and "does not exist" in refused["detail"], refused
    follower.ringfort("kms", "create", "payroll")
    leader.ringfort("site", "sync")
    assert follower.ringfort("status", codes=(0, 1))["protections"] == {"default-encryption": "aws:kms:payroll"}


def test_a_site_without_the_default_key_takes_replicas_but_no_uploads(sites):
    leader, follower = sites
    leader.ringfort("kms", "create", "payroll")
    leader.s3().put_object(Bucket="data", Key="older", Body=b"plain")
    pair(leader, follower, "--exclude", "data")
    restart(leader, "--default-encryption=aws:kms:payroll")
    leader.ringfort("site", "sync", codes=(1,))
    with pytest.raises(AssertionError):  # It pairs, but exits with 1 for the missing key.
        pair(leader, follower, "--include", "data")
    leader.ringfort("site", "sync", codes=(1,))
    wait_until(lambda: follower.s3().list_objects_v2(Bucket="data")["KeyCount"], "the replica", 120)
    assert "ServerSideEncryption" not in follower.s3().head_object(Bucket="data", Key="older")

    leader.stop()
    follower.ringfort("replication", "promote", "--all")
    restart(follower)
    assert error_of(lambda: follower.s3().put_object(Bucket="data", Key="later"))[1] == "KMS.NotFoundException"
    follower.ringfort("kms", "create", "payroll")
    assert follower.s3().put_object(Bucket="data", Key="later")["ServerSideEncryption"] == "aws:kms"


def test_a_bucket_goes_back_only_once_the_leader_has_its_changed_settings(sites):
    leader, follower = sites
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::data/*"}
    leader.s3().put_bucket_policy(Bucket="data", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    pair(leader, follower)
    settle(leader)
    leader.ringfort("replication", "failover", "data", timeout_seconds=180)

    encryption = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
    for item, tighten in (
        ("bucket/data", lambda it: it.delete_bucket_policy(Bucket="data")),
        ("settings/data", lambda it: it.put_bucket_encryption(Bucket="data", ServerSideEncryptionConfiguration=encryption)),
    ):
        tighten(follower.s3())
        for which in ("data", "--all"):
            refused = follower.run("replication", "failover", which)
            assert refused.returncode == 1 and f"{item} was changed only at this site" in refused.stderr, refused
        tighten(leader.s3())
        leader.ringfort("site", "sync", codes=(0, 1))
    follower.ringfort("replication", "failover", "data", timeout_seconds=180)
    assert leader.s3().put_object(Bucket="data", Key="later")["ServerSideEncryption"] == "AES256"


def test_a_replaced_revocation_stops_a_switch_until_an_operator_names_it(sites):
    old, new = sites
    old.ringfort("user", "create", "ann")
    old.ringfort("group", "create", "empty")
    old.ringfort("policy", "attach", POLICY, "--user", "ann")
    pair(old, new)
    settle(old)
    new.stop()
    old.ringfort("policy", "detach", POLICY, "--user", "ann")
    old.stop()
    new.start()
    new.ringfort("replication", "promote", "--all")
    new.ringfort("group", "add-user", "empty", "ann")
    old.start()

    item = "replaced/identity/root/user/ann"
    for flags in ((), ("--overwrite",)):
        assert [it["name"] for it in new.ringfort("site", "sync", *flags, codes=(1,))["site"]["differences"]] == [item]
    for site in sites:
        assert any(it["code"] == "site-replaced" and it["is_problem"] for it in site.ringfort("doctor", codes=(1,))["findings"])
    refused = new.run("replication", "failover", "--all")
    assert refused.returncode == 1 and f"--revive={item}" in refused.stderr, refused
    new.ringfort("site", "sync", "--overwrite", f"--revive={item}")


def test_an_overwrite_revives_only_what_it_names(sites):
    leader, follower = sites
    for name in ("disabled", "deleted"):
        leader.ringfort("user", "create", name)
        leader.ringfort("policy", "attach", POLICY, "--user", name)
    keys = [new_key(leader) for _ in range(3)] + [new_key(leader, "--user", name) for name in ("disabled", "deleted")]
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::data/*"}
    leader.s3().put_bucket_policy(Bucket="data", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    pair(leader, follower)
    assert all(works(follower, key) for key in keys)

    revocations = [("key", verb, key.access_key) for verb, key in zip(("delete", "disable", "rotate"), keys, strict=False)]
    for words in (*revocations, ("user", "disable", "disabled"), ("user", "delete", "deleted")):
        done = follower.run(*words)
        assert done.returncode == 0 and "local" in done.stderr and leader.endpoint in done.stderr, done
    follower.s3().delete_bucket_policy(Bucket="data")
    follower.s3().put_bucket_tagging(Bucket="data", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})

    leader.ringfort("site", "sync", "--overwrite", codes=(1,))
    assert not any(works(follower, key) for key in keys)
    assert error_of(lambda: follower.s3().get_bucket_policy(Bucket="data")) == (404, "NoSuchBucketPolicy")
    assert error_of(lambda: follower.s3().get_bucket_tagging(Bucket="data")) == (404, "NoSuchTagSet")
    leader.ringfort("site", "sync", "--overwrite", "--revive", f"key/{keys[0].access_key}", codes=(1,))
    assert [works(follower, key) for key in keys] == [True, False, False, False, False]


def test_the_leaders_edit_of_a_key_does_not_undo_its_rotation_at_the_follower(sites):
    leader, follower = sites
    leaked = new_key(leader)
    pair(leader, follower)

    def rotate(site):
        return type(leaked)(leaked.access_key, site.ringfort("key", "rotate", leaked.access_key)["secret_key"])

    local = rotate(follower)
    for requests in (500, 600):
        leader.ringfort("key", "limit", leaked.access_key, "--requests", requests)
        leader.ringfort("site", "sync", codes=(0, 1))
        assert follower.ringfort("key", "limit", leaked.access_key) == leader.ringfort("key", "limit", leaked.access_key)
        assert (works(follower, leaked), works(follower, local)) == (False, True)
    shared = rotate(leader)
    leader.ringfort("site", "sync", codes=(0, 1))
    assert [works(follower, key) for key in (leaked, local, shared)] == [False, False, True]


def test_a_follower_refuses_other_changes_and_names_the_leader(sites, tmp_path):
    leader, follower = sites
    leader.ringfort("user", "create", "ann")
    key = new_key(leader, "--user", "ann")
    pair(leader, follower)
    setup = tmp_path / "setup.yaml"
    setup.write_text("users:\n  bob: {}\n")
    for words in (
        ("key", "create"),
        ("key", "enable", key.access_key),
        ("user", "create", "bob"),
        ("policy", "attach", POLICY, "--user", "ann"),
        ("apply", setup, "--yes"),
    ):
        refused = follower.run(*words)
        assert refused.returncode != 0 and leader.endpoint in refused.stderr, refused

    # The leader's first key administers the account here, but is no operator.
    iam = iam_client(f"http://{follower.endpoint}", leader.keys())
    for call in (lambda: iam.create_user(UserName="bob"), lambda: iam.delete_access_key(UserName="ann", AccessKeyId=key.access_key)):
        with pytest.raises(ClientError, match=f"ValidationError.*{leader.endpoint}"):
            call()
    assert len(iam.list_access_keys(UserName="ann")["AccessKeyMetadata"]) == 1
    for call in (lambda it: it.user_add("bob", "long-enough"), lambda it: it.group_add("staff", ["ann"])):
        with pytest.raises(MinioAdminException, match=f"InvalidArgument.*{leader.endpoint}"):
            call(minio_admin(follower))

    follower.ringfort("operator", "create", "local")
    leader.ringfort("replication", "failover", "--all", timeout_seconds=180)
    follower.ringfort("user", "create", "bob")


def minio_admin(site: Store) -> MinioAdmin:
    keys = site.keys()
    return MinioAdmin(endpoint=site.endpoint, credentials=StaticProvider(keys.access_key, keys.secret_key), secure=False)


def test_an_operators_revocation_works_through_iam_and_says_that_it_is_local(sites):
    leader, follower = sites
    for name in ("ann", "bob"):
        leader.ringfort("user", "create", name)
        leader.ringfort("policy", "attach", POLICY, "--user", name)
    ann, bob = (new_key(leader, "--user", name) for name in ("ann", "bob"))
    pair(leader, follower)
    with pytest.raises(ClientError, match=f"LocalRevocation.*{leader.endpoint}"):
        iam_client(f"http://{follower.endpoint}", follower.keys()).delete_access_key(UserName="ann", AccessKeyId=ann.access_key)
    with pytest.raises(MinioAdminException, match=f"LocalRevocation.*{leader.endpoint}"):
        minio_admin(follower).user_disable("bob")
    assert [works(site, key) for site in sites for key in (ann, bob)] == [True, True, False, False]


def test_a_follower_takes_no_policy_or_group_away_and_names_a_revocation_that_lasts(sites):
    leader, follower = sites
    leader.ringfort("user", "create", "ann")
    leader.ringfort("group", "create", "staff")
    leader.ringfort("policy", "attach", POLICY, "--user", "ann")
    iam_client(f"http://{leader.endpoint}", leader.keys()).add_user_to_group(UserName="ann", GroupName="staff")
    key = new_key(leader, "--user", "ann")
    pair(leader, follower)

    advice = f"{leader.endpoint}.*ringfort user disable"
    for words in (("policy", "detach", POLICY, "--user", "ann"), ("group", "delete", "staff")):
        refused = follower.run(*words)
        assert refused.returncode != 0 and re.search(advice, refused.stderr), refused
    iam = iam_client(f"http://{follower.endpoint}", follower.keys())
    for call in (
        lambda: iam.detach_user_policy(UserName="ann", PolicyArn=f"arn:aws:iam::aws:policy/{POLICY}"),
        lambda: iam.remove_user_from_group(UserName="ann", GroupName="staff"),
        lambda: iam.delete_user_policy(UserName="ann", PolicyName="denial"),
    ):
        with pytest.raises(ClientError, match=f"ValidationError.*{advice}"):
            call()
    for call in (
        lambda it: it.detach_policy(["readwrite"], user="ann"),
        lambda it: it.group_remove("staff", ["ann"]),
        lambda it: it.group_disable("staff"),
    ):
        with pytest.raises(MinioAdminException, match=f"InvalidArgument.*{advice}"):
            call(minio_admin(follower))
    leader.ringfort("site", "sync")

    follower.ringfort("user", "disable", "ann")
    leader.ringfort("policy", "attach", "AmazonS3ReadOnlyAccess", "--user", "ann")
    leader.ringfort("site", "sync", codes=(1,))
    assert not works(follower, key)


def test_a_backup_brings_no_identity_back_at_a_follower(sites, tmp_path):
    leader, follower = sites
    leader.ringfort("user", "create", "ann")
    keys = [new_key(leader), new_key(leader, "--user", "ann")]
    leader.ringfort("backup", "create", "--unsealed", "--output", tmp_path / "backup")
    leader.ringfort("key", "delete", keys[0].access_key)
    leader.ringfort("user", "delete", "ann")
    pair(leader, follower)
    refused = follower.run("backup", "restore", tmp_path / "backup", "--buckets-and-keys")
    assert refused.returncode != 0 and leader.endpoint in refused.stdout + refused.stderr, refused
    assert not any(works(follower, key) for key in keys)
    assert iam_client(f"http://{follower.endpoint}", follower.keys()).list_users()["Users"] == []


def test_the_printed_steps_remove_a_kept_copy_whose_body_is_lost(sites, tmp_path):
    leader, follower = sites
    pair(leader, follower, "--no-version-deletes")
    version = leader.s3().put_object(Bucket="data", Key="key", Body=os.urandom(300_000))["VersionId"]
    settle(leader)
    leader.s3().delete_object(Bucket="data", Key="key", VersionId=version)
    follower.stop()
    for folder in {it.parent for it in follower.data.rglob("segment-*")}:
        for record in (it for it in Disk(folder).chunks().values() if it.kind == CHUNK):
            flip(record.path, record.payload_at, 0)
    follower.start()
    follower.run("verify", "--objects")
    wait_until(lambda: follower.ringfort("damage", "list", codes=(0, 1))["versions"], "the loss in the follower's log", 60)

    refused = leader.run("replication", "failover", "--all", timeout_seconds=180)
    assert refused.returncode != 0 and "ringfort damage accept" in refused.stderr, refused
    discard = ("replication", "unsent", "data", "--erased", "--fetch", tmp_path / "saved", "--discard")
    follower.ringfort("damage", "check", codes=(1,))
    follower.ringfort(*discard, codes=(1,))
    follower.ringfort("damage", "accept", "--bucket", "data", "--key", "key", "--version-id", version)
    assert [(it["key"], it.get("file")) for it in follower.ringfort(*discard)["changes"]] == [("key", None)]
    leader.ringfort("replication", "failover", "--all", timeout_seconds=180)
    assert error_of(follower.s3().get_object, Bucket="data", Key="key")[0] == 404


def test_a_follower_revokes_even_the_last_admin_key(sites):
    leader, follower = sites
    pair(leader, follower, "--existing", "remove")
    follower.ringfort("key", "delete", leader.keys().access_key)
    assert not works(follower, leader.keys())
