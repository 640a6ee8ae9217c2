"""Uploads by HTML forms, as browsers send them."""

import urllib.parse

import pytest
from harness.forms import send, signed


@pytest.fixture
def post(cluster, bucket):
    def post(conditions=(), send_more=None, **more):
        fields = signed(cluster.keys, more.pop("of", bucket), [["starts-with", "$key", ""], *conditions], **{"key": "k", **more})
        return send(f"{cluster.endpoints[0]}/{bucket}", fields, **(send_more or {}))

    return post


def test_a_form_of_boto3(s3, bucket):
    made = s3.generate_presigned_post(bucket, "up/${filename}", Fields={"Content-Type": "a/b"}, Conditions=[{"Content-Type": "a/b"}])
    status, body, headers = send(made["url"], made["fields"], b"\r\n--x\0" * 1000)
    assert (status, body) == (204, b"")
    assert urllib.parse.urlsplit(headers["Location"]).path == f"/{bucket}/up/photo.png"
    there = s3.get_object(Bucket=bucket, Key="up/photo.png")
    assert there["Body"].read() == b"\r\n--x\0" * 1000
    assert (there["ContentType"], there["ETag"]) == ("a/b", headers["ETag"])


def test_fields_ask_for_what_headers_do(s3, bucket, post):
    tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b c</Value></Tag></TagSet></Tagging>"
    asked = {"x-amz-meta-name": "${filename}", "tagging": tags, "x-amz-storage-class": "GLACIER", "acl": "private"}
    conditions = [["starts-with", f"${name}", ""] for name in asked]
    status, _, _ = post(conditions, **asked)
    assert status == 204
    there = s3.head_object(Bucket=bucket, Key="k")
    assert (there["Metadata"], there["StorageClass"]) == ({"name": "photo.png"}, "GLACIER")
    assert s3.get_object_tagging(Bucket=bucket, Key="k")["TagSet"] == [{"Key": "a", "Value": "b c"}]
    assert post([["eq", "$acl", "public-ready"]], acl="public-ready")[:2] == (400, "InvalidArgument")
    wrong = {"x-amz-checksum-crc32": "AAAAAA=="}
    assert post([wrong], **wrong)[:2] == (400, "BadDigest")


def test_what_the_browser_is_told(bucket, post):
    def told(name, value):
        return post([["eq", f"${name}", value]], **{name: value})

    status, document, headers = told("success_action_status", "201")
    assert status == 201 and f"<Bucket>{bucket}</Bucket><Key>k</Key>".encode() in document
    assert f"<Location>{headers['Location']}</Location>".encode() in document
    assert told("success_action_status", "200")[:2] == (200, b"")
    assert told("success_action_status", "404")[:2] == (204, b"")
    status, _, headers = told("success_action_redirect", "https://a.example/done?x=1")
    etag = headers["ETag"].strip('"')
    assert (status, headers["Location"]) == (303, f"https://a.example/done?x=1&bucket={bucket}&key=k&etag=%22{etag}%22")
    status, _, headers = told("success_action_redirect", "https://a.example/\r\nSet-Cookie: a=b")
    assert status == 204 and headers["Set-Cookie"] is None


REFUSED = {
    "another bucket": ([], {"of": "other"}, {}, (403, "AccessDenied")),
    "a field more": ([], {"x-amz-meta-a": "b"}, {}, (403, "AccessDenied")),
    "no policy document": ([], {"policy": {"conditions": 1}}, {}, (400, "InvalidPolicyDocument")),
    "no file": ([], {}, {"data": None}, (400, "InvalidArgument")),
    "another type": ([], {}, {"headers": {"Content-Type": "text/plain"}}, (412, "PreconditionFailed")),
}  # fmt: skip


@pytest.mark.parametrize("name", REFUSED)
def test_a_refused_form_changes_nothing(s3, bucket, post, name):
    s3.put_object(Bucket=bucket, Key="k", Body=b"before")
    conditions, fields, more, owed = REFUSED[name]
    assert post(conditions, more, **fields)[:2] == owed
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"before"


def test_a_form_that_nobody_has_signed_is_denied(cluster, bucket):
    assert send(f"{cluster.endpoints[0]}/{bucket}", {"key": "k"})[:2] == (403, "AccessDenied")


def test_a_large_file_has_the_same_digests_as_any(s3, bucket, post):
    data = bytes(range(256)) * 40_000
    assert post([["content-length-range", 0, len(data)]], {"data": data})[0] == 204
    there = s3.get_object(Bucket=bucket, Key="k")
    assert there["Body"].read() == data and there["ChecksumCRC64NVME"]
