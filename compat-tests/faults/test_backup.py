"""A backup of metadata can be audited, is refused when a bit of it is wrong, and brings buckets and keys back."""

import json
import subprocess

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster, Keys
from harness.made import made_bytes
from harness.relay import Relay

pytestmark = pytest.mark.timeout(900)


@pytest.fixture
def two_clusters(monkeypatch):
    monkeypatch.setenv("RINGFORT_PARTITIONS", "16")
    made = []
    try:
        for _ in range(2):
            made.append(Cluster(nodes=1, gateways=1, replicas=1).start())
        yield made
        for cluster in made:
            assert not cluster.panics()
    finally:
        for cluster in made:
            cluster.stop()


BLOCK = ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")


def command(cluster, *args):
    argv = [cluster.binary, "backup", *[str(a) for a in args]]
    return subprocess.run(argv, capture_output=True, text=True, timeout=240)


def test_a_backup_shows_what_there_is_and_brings_buckets_and_keys_back(two_clusters):
    old, new = two_clusters
    s3 = s3_client(old.endpoints[0], old.keys)
    objects = {f"dir/{i:03}": made_bytes(i, 10 if i % 50 else 5 << 20) for i in range(450)}
    s3.create_bucket(Bucket="first-bucket", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 2}}}
    s3.put_object_lock_configuration(Bucket="first-bucket", ObjectLockConfiguration=lock)
    old.admin("bucket", "create", "second-bucket", "--shards", 40)
    for key, body in objects.items():
        s3.put_object(Bucket="first-bucket", Key=key, Body=body)
    held = dict(Bucket="first-bucket", Key="dir/008")
    s3.put_object_tagging(**held, Tagging={"TagSet": [{"Key": "case", "Value": "7"}]})
    s3.put_object_legal_hold(**held, LegalHold={"Status": "ON"})
    held_ids = [s3.head_object(**held)["VersionId"], s3.delete_object(**held)["VersionId"]]
    tags = [{"Key": "team", "Value": "a"}]
    s3.put_bucket_tagging(Bucket="second-bucket", Tagging={"TagSet": tags})
    policy = '{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteBucket", "Resource": "*"}}'
    s3.put_bucket_policy(Bucket="second-bucket", Policy=policy)
    block = {name: name == "BlockPublicPolicy" for name in BLOCK}
    s3.put_public_access_block(Bucket="second-bucket", PublicAccessBlockConfiguration=block)
    s3.put_object(Bucket="second-bucket", Key="gone", Body=b"x")
    s3.delete_object(Bucket="second-bucket", Key="gone")
    made = old.admin("key", "create", "--name", "reader", "--role", "read-only", "--bucket", "first-bucket")
    for change in (
        ("user", "create", "writer"), ("group", "create", "team"), ("group", "add", "team", "writer"),
        ("policy", "attach", "AmazonS3FullAccess", "--group", "team"),
    ):  # fmt: skip
        old.admin(*change)
    of_user = old.admin("key", "create", "--user", "writer")
    limits = {"requests": 1000, "bytes": 1 << 30}
    limit = ("--requests", "1000", "--bytes", "1GiB")
    old.admin("bucket", "limit", "second-bucket", *limit)
    limited = {made["access_key"], of_user["access_key"]}
    for key in limited:
        old.admin("key", "limit", key, *limit)

    path = old.folder / "backup"
    refused = command(old, "create", "--output", path, "--admin-endpoint", f"http://{old.node_admin[0]}", "--admin-token", old.admin_token)
    assert refused.returncode == 2 and "--key-file" in refused.stderr and not path.exists()
    written = old.admin("backup", "create", "--unsealed", "--output", path)
    assert path.stat().st_mode & 0o777 == 0o600
    assert written["objects"] == len(objects) and written["object_bytes"] == sum(map(len, objects.values())), written
    assert (written["buckets"], written["access_keys"], written["cluster_id"]) == (2, 3, old.cluster_id), written
    assert written["chunks"] == 2 * 9, written
    shown = command(old, "show", path, "--json")
    assert shown.returncode == 0 and '"objects": 450' in shown.stdout, shown
    named = command(old, "show", path, "--objects").stdout
    etag = s3.head_object(Bucket="first-bucket", Key="dir/007")["ETag"].strip('"')
    assert f"first-bucket/dir/007\t10\t{etag}\t" in named and "gone" not in named
    versions = [json.loads(line) for line in command(old, "show", path, "--versions").stdout.splitlines()]
    fields = ("version_id", "is_latest", "is_delete_marker", "tags", "retention_mode", "legal_hold")
    assert [[it[field] for field in fields] for it in versions if it["key"] == held["Key"]] == [
        [held_ids[1], True, True, {}, None, False],
        [held_ids[0], False, False, {"case": "7"}, "GOVERNANCE", True],
    ]
    assert len(versions) == len(objects) + 1
    assert made["secret_key"].encode() in path.read_bytes()
    # It is not written over, and not believed when a bit is another.
    again = command(old, "create", "--unsealed", "--output", path, "--admin-endpoint", f"http://{old.node_admin[0]}", "--admin-token", old.admin_token)
    assert again.returncode == 2 and "exists" in again.stderr
    bent = bytearray(path.read_bytes())
    bent[len(bent) // 2] ^= 1
    other = old.folder / "bent"
    other.write_bytes(bent)
    for args in (
        ["show", other],
        ["restore", other, "--buckets-and-keys", "--admin-endpoint", f"http://{new.node_admin[0]}", "--admin-token", new.admin_token],
    ):
        refused = command(new, *args)
        assert refused.returncode == 1 and "damaged" in refused.stderr, refused
    assert new.admin("bucket", "list")["buckets"] == []

    restored = new.admin("backup", "restore", path, "--buckets-and-keys")
    assert (restored["buckets_made"], restored["keys_made"], restored["problems"]) == (2, 3, []), restored
    assert new.admin("bucket", "info", "second-bucket")["shards"] == 40
    again = new.admin("backup", "restore", path, "--buckets-and-keys")
    assert (again["buckets_there"], again["keys_there"], again["problems"]) == (2, 3, []), again
    # The old keys work, the buckets are there and empty, and a key may do what it might.
    there = s3_client(new.endpoints[0], old.keys)
    assert [b["Name"] for b in there.list_buckets()["Buckets"]] == ["first-bucket", "second-bucket"]
    assert "Contents" not in there.list_objects_v2(Bucket="first-bucket")
    assert there.get_bucket_tagging(Bucket="second-bucket")["TagSet"] == tags
    assert there.get_object_lock_configuration(Bucket="first-bucket")["ObjectLockConfiguration"] == lock
    assert there.get_bucket_versioning(Bucket="first-bucket")["Status"] == "Enabled"
    assert there.get_bucket_policy(Bucket="second-bucket")["Policy"] == policy
    assert there.get_public_access_block(Bucket="second-bucket")["PublicAccessBlockConfiguration"] == block
    assert new.admin("bucket", "info", "second-bucket")["rate_limit"] == limits
    assert {key["access_key"] for key in new.admin("key", "list")["keys"] if key["rate_limit"] == limits} == limited
    there.put_object(Bucket="first-bucket", Key="k", Body=b"new")
    writer = s3_client(new.endpoints[0], Keys(of_user["access_key"], of_user["secret_key"]))
    writer.put_object(Bucket="first-bucket", Key="k", Body=b"new")
    reader = s3_client(new.endpoints[0], Keys(made["access_key"], made["secret_key"]))
    assert reader.get_object(Bucket="first-bucket", Key="k")["Body"].read() == b"new"
    for forbidden in (
        lambda: reader.put_object(Bucket="first-bucket", Key="k", Body=b""),
        lambda: reader.list_objects_v2(Bucket="second-bucket"),
    ):
        with pytest.raises(reader.exceptions.ClientError):
            forbidden()


def test_a_backup_outlives_a_bucket_that_is_deleted_meanwhile(two_clusters, tmp_path):
    cluster = two_clusters[0]
    s3 = s3_client(cluster.endpoints[0], cluster.keys)
    for name in ("goes", "stays"):
        s3.create_bucket(Bucket=name)
    s3.put_object(Bucket="stays", Key="k", Body=b"x")

    class DeletingRelay(Relay):
        """Deletes the bucket just before its objects are read."""

        def observe(self, source: object, data: bytes) -> None:
            if b"/goes HTTP/" in data:
                s3.delete_bucket(Bucket="goes")

    with DeletingRelay(cluster.node_admin[0]) as relay:
        through = ["--admin-endpoint", f"http://{relay.address}", "--admin-token", cluster.admin_token]
        done = command(cluster, "create", "--unsealed", "--output", tmp_path / "backup", "--json", *through)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout)["objects"] == 1
    assert "goes" not in [it["Name"] for it in s3.list_buckets()["Buckets"]]
