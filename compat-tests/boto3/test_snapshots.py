"""`ringfort snapshot`, and real clients that read a snapshot as a bucket."""

import json
import subprocess
import urllib.request

import pytest
from harness.cli import AwsCli
from harness.clients import LoopbackNames, error_of, s3_client
from harness.cluster import BASE_DOMAIN

FIRST_PART = b"p" * (5 << 20)


@pytest.fixture
def alias(cluster, s3, bucket, is_external):
    """A snapshot of `dir/parts` and `small`. Since then, one was deleted, the other replaced, and `new/key` added."""
    if is_external:
        pytest.skip("needs the admin API")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket=bucket, Key="small", Body=b"before", Tagging="a=b")
    upload = {"Bucket": bucket, "Key": "dir/parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = [
        {"PartNumber": number, "ETag": s3.upload_part(PartNumber=number, Body=body, **upload)["ETag"]}
        for number, body in ((1, FIRST_PART), (2, b"end"))
    ]
    s3.complete_multipart_upload(MultipartUpload={"Parts": parts}, **upload)
    taken = cluster.admin("snapshot", "create", bucket, "one", "--wait", "--expire-older-after", 7)
    assert taken["is_final"]
    s3.put_object(Bucket=bucket, Key="small", Body=b"after")
    s3.put_object(Bucket=bucket, Key="new/key", Body=b"")
    s3.delete_object(Bucket=bucket, Key="dir/parts")
    yield taken["alias"]
    assert cluster.admin("snapshot", "delete", bucket, "one")["snapshots"] == []


def test_boto3_and_the_commands_see_the_snapshot(cluster, s3, bucket, alias):
    port = cluster.endpoints[0].rpartition(":")[2]
    hosted = s3_client(f"http://{BASE_DOMAIN}:{port}", cluster.keys, s3={"addressing_style": "virtual"})
    small, parts = {"Bucket": alias, "Key": "small"}, {"Bucket": alias, "Key": "dir/parts"}
    with LoopbackNames():
        for client in (s3, hosted):
            client.head_bucket(Bucket=alias)
            client.get_bucket_location(Bucket=alias)
            pages = client.get_paginator("list_objects_v2").paginate(Bucket=alias, PaginationConfig={"PageSize": 1})
            assert [it["Key"] for page in pages for it in page.get("Contents", [])] == ["dir/parts", "small"]
            assert client.get_object(**small, Range="bytes=2-")["Body"].read() == b"fore"
            assert client.get_object(**parts, PartNumber=2)["Body"].read() == b"end"
            assert client.get_object_attributes(**parts, ObjectAttributes=["ObjectSize"])["ObjectSize"] == len(FIRST_PART) + 3
            assert client.get_object_tagging(**small)["TagSet"] == [{"Key": "a", "Value": "b"}]
            assert error_of(client.put_object, **small)[:2] == (403, "AccessDenied")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    assert opener.open(s3.generate_presigned_url("get_object", Params=small)).read() == b"before"

    listed = cluster.admin("snapshot", "list", bucket, "--space")
    assert listed["expires_older_versions"] and [it["alias"] for it in listed["snapshots"]] == [alias]
    assert cluster.admin("snapshot", "show", bucket, "one")["space"]["exclusive"] == {"objects": 2, "bytes": len(FIRST_PART) + 9}
    admin = ["--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token]
    diff = subprocess.run([cluster.binary, "snapshot", "diff", bucket, "one", "--json", *admin], capture_output=True, check=True)
    changes = [(it["kind"], it["key"]) for it in map(json.loads, diff.stdout.splitlines())]
    assert changes == [("deleted", "dir/parts"), ("added", "new/key"), ("changed", "small")]


def test_the_aws_cli_copies_out_of_a_snapshot(cluster, s3, bucket, alias, tmp_path):
    aws = AwsCli(cluster.endpoints[0], cluster.keys, "  multipart_threshold = 5MB\n  multipart_chunksize = 5MB\n")
    aws.run("s3", "sync", f"s3://{alias}", str(tmp_path))
    aws.run("s3", "sync", f"s3://{alias}", f"s3://{bucket}/back/")
    for key, body in (("small", b"before"), ("dir/parts", FIRST_PART + b"end")):
        assert (tmp_path / key).read_bytes() == body
        assert s3.get_object(Bucket=bucket, Key=f"back/{key}")["Body"].read() == body
    assert aws.try_run("s3", "rm", f"s3://{alias}/small").returncode != 0
