"""Quotas of buckets and accounts, and the figures that they go by."""

import pytest
from harness.clients import empty_bucket, error_of, s3_client
from harness.cluster import Keys
from harness.names import fresh_name
from harness.process import wait_until

EXCEEDED = (403, "QuotaExceeded")


@pytest.fixture(autouse=True)
def own_processes(is_external):
    if is_external:
        pytest.skip("needs the admin API")


def quota_of(cluster, what, name, **limits):
    words = [word for limit, value in limits.items() for word in (f"--{limit}", value)]
    return cluster.admin(what, "quota", name, *words)


def await_usage(cluster, bucket, objects, size):
    """A replica may have a write some moments after the others."""
    owed = {"objects": objects, "bytes": size}
    wait_until(lambda: cluster.admin("bucket", "info", bucket)["usage"] == owed, f"{bucket} holds {owed}", 60)


def test_usage_is_what_the_bucket_holds(cluster, s3, bucket):
    await_usage(cluster, bucket, 0, 0)
    s3.put_object(Bucket=bucket, Key="a", Body=b"x" * 10)
    s3.put_object(Bucket=bucket, Key="a", Body=b"x" * 7)
    s3.put_object(Bucket=bucket, Key="b", Body=b"x" * 200_000)
    await_usage(cluster, bucket, 2, 200_007)
    named = {"Bucket": bucket, "Key": "parts"}
    upload = {**named, "UploadId": s3.create_multipart_upload(**named)["UploadId"]}
    part = s3.upload_part(**upload, PartNumber=1, Body=b"x" * 100)
    await_usage(cluster, bucket, 2, 200_107)
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
    await_usage(cluster, bucket, 3, 200_107)
    s3.delete_object(Bucket=bucket, Key="b")
    await_usage(cluster, bucket, 2, 107)
    shown = next(it for it in cluster.admin("bucket", "list")["buckets"] if it["name"] == bucket)
    assert shown["usage"] == {"objects": 2, "bytes": 107}
    assert shown["quota"] == {"objects": None, "bytes": None}


def test_each_version_counts_until_it_is_removed(cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"1")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    second = s3.put_object(Bucket=bucket, Key="k", Body=b"x" * 20)["VersionId"]
    third = s3.put_object(Bucket=bucket, Key="k", Body=b"x" * 300)["VersionId"]
    await_usage(cluster, bucket, 3, 321)
    marker = s3.delete_object(Bucket=bucket, Key="k")["VersionId"]
    await_usage(cluster, bucket, 3, 321)
    s3.delete_object(Bucket=bucket, Key="k", VersionId=second)
    await_usage(cluster, bucket, 2, 301)
    s3.delete_object(Bucket=bucket, Key="k", VersionId=marker)
    s3.delete_object(Bucket=bucket, Key="k", VersionId=third)
    await_usage(cluster, bucket, 1, 1)


def test_a_write_over_quota_is_refused_and_one_that_makes_room_never(cluster, s3, s3_other, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=b"x" * 600)
    assert quota_of(cluster, "bucket", bucket, bytes="1000", objects="2") == {"objects": 2, "bytes": 1000}
    for client in (s3, s3_other):
        assert error_of(client.put_object, Bucket=bucket, Key="b", Body=b"x" * 401) == EXCEEDED
        copy = {"Bucket": bucket, "Key": "b", "CopySource": f"{bucket}/a"}
        assert error_of(client.copy_object, **copy) == EXCEEDED
    s3.put_object(Bucket=bucket, Key="b", Body=b"x" * 400)
    assert error_of(s3.put_object, Bucket=bucket, Key="c", Body=b"") == EXCEEDED
    assert error_of(s3.put_object, Bucket=bucket, Key="b", Body=b"x" * 401) == EXCEEDED
    assert s3.head_object(Bucket=bucket, Key="b")["ContentLength"] == 400
    # A smaller quota than what is there keeps nobody from making room.
    quota_of(cluster, "bucket", bucket, bytes="10")
    s3.put_object(Bucket=bucket, Key="b", Body=b"x" * 300)
    s3.delete_object(Bucket=bucket, Key="a")
    assert error_of(s3.put_object, Bucket=bucket, Key="c", Body=b"x") == EXCEEDED
    assert quota_of(cluster, "bucket", bucket, bytes="none") == {"objects": 2, "bytes": None}
    s3.put_object(Bucket=bucket, Key="c", Body=b"x" * 2_000)


def test_parts_count_and_completing_them_moves_nothing(cluster, s3, bucket):
    quota_of(cluster, "bucket", bucket, bytes="1kB", objects="1")
    named = {"Bucket": bucket, "Key": "k"}
    upload = {**named, "UploadId": s3.create_multipart_upload(**named)["UploadId"]}
    part = s3.upload_part(**upload, PartNumber=1, Body=b"x" * 900)
    assert error_of(s3.upload_part, **upload, PartNumber=2, Body=b"x" * 101) == EXCEEDED
    # A replaced part stays on the disks until the upload ends.
    assert error_of(s3.upload_part, **upload, PartNumber=1, Body=b"x" * 101) == EXCEEDED
    part = s3.upload_part(**upload, PartNumber=1, Body=b"x" * 100)
    await_usage(cluster, bucket, 0, 1_000)
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
    assert error_of(s3.put_object, Bucket=bucket, Key="other", Body=b"") == EXCEEDED
    await_usage(cluster, bucket, 1, 100)


def test_the_buckets_of_an_account_share_its_quota(cluster):
    account = fresh_name()
    made = cluster.admin("account", "create", account)
    quota_of(cluster, "account", account, objects="2")
    client = s3_client(cluster.endpoints[0], Keys(made["access_key"], made["secret_key"]))
    first, second = fresh_name(), fresh_name()
    for name in (first, second):
        client.create_bucket(Bucket=name)
        client.put_object(Bucket=name, Key="k", Body=b"x")
    assert error_of(client.put_object, Bucket=first, Key="more", Body=b"x") == EXCEEDED
    shown = next(it for it in cluster.admin("account", "list")["accounts"] if it["name"] == account)
    assert {field: shown[field] for field in ("name", "buckets", "usage", "quota")} == {
        "name": account,
        "buckets": 2,
        "usage": {"objects": 2, "bytes": 2},
        "quota": {"objects": 2, "bytes": None},
    }
    client.delete_object(Bucket=second, Key="k")
    client.put_object(Bucket=first, Key="more", Body=b"x")
    for name in (first, second):
        empty_bucket(client, name)


def test_a_misspelt_account_is_not_created(cluster):
    name = fresh_name()
    commands = [
        ("account", "quota", name),
        ("account", "quota", name, "--bytes", "1GiB"),
        ("account", "limit", name, "--requests", "5"),
        ("key", "create", "--owner", name),
        ("user", "create", "ann", "--account", name),
    ]
    for command in commands:
        with pytest.raises(AssertionError, match="exited 1.*`ringfort account create`"):
            cluster.admin(*command)
    assert name not in [it["name"] for it in cluster.admin("account", "list")["accounts"]]
    cluster.admin("account", "create", name)
    with pytest.raises(AssertionError, match="exited 1.*exists"):
        cluster.admin("account", "create", name)
    for command in commands:
        cluster.admin(*command)
