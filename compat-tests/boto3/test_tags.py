"""Tags of objects and buckets."""

from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode

import pytest
from harness.clients import error_of, s3_client
from harness.cluster import Keys
from harness.made import varied_bytes


def tag_set(tags):
    return [{"Key": key, "Value": value} for key, value in sorted(tags.items())]


def tags_of(s3, **place):
    return {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**place)["TagSet"]}


def test_an_object_is_put_with_tags_and_they_change_without_it(s3, s3_other, bucket):
    place = {"Bucket": bucket, "Key": "k"}
    first = {"colour": "blue", "a b/+=@": "-._: 1", "\u00e9": ""}
    s3.put_object(**place, Body=b"x", Tagging=urlencode(first), Metadata={"m": "1"})
    assert s3_other.get_object_tagging(**place)["TagSet"] == tag_set(first)
    before = s3.head_object(**place)
    assert before["ResponseMetadata"]["HTTPHeaders"]["x-amz-tagging-count"] == "3"
    s3.put_object_tagging(**place, Tagging={"TagSet": tag_set({"z": "2"})})
    got = s3_other.get_object(**place)
    assert (got["Body"].read(), got["TagCount"]) == (b"x", 1)
    assert tags_of(s3_other, **place) == {"z": "2"}
    for field in ("ETag", "LastModified", "Metadata", "ContentLength"):
        assert got[field] == before[field], field
    assert s3.delete_object_tagging(**place)["ResponseMetadata"]["HTTPStatusCode"] == 204
    assert tags_of(s3_other, **place) == {} and "TagCount" not in s3_other.get_object(**place)
    s3.put_object_tagging(**place, Tagging={"TagSet": tag_set(first)})
    s3.put_object(**place, Body=b"y")
    assert tags_of(s3, **place) == {}


def test_large_objects_and_uploads_have_tags(s3, bucket):
    place = {"Bucket": bucket, "Key": "m"}
    body = varied_bytes("tags", 6 << 20)
    upload = s3.create_multipart_upload(**place, Tagging="a=1&b", StorageClass="GLACIER")["UploadId"]
    parts = []
    for number, data in enumerate((body, b"end"), 1):
        part = s3.upload_part(**place, UploadId=upload, PartNumber=number, Body=data)
        parts.append({"PartNumber": number, "ETag": part["ETag"]})
    s3.complete_multipart_upload(**place, UploadId=upload, MultipartUpload={"Parts": parts})
    assert tags_of(s3, **place) == {"a": "1", "b": ""}
    s3.put_object_tagging(**place, Tagging={"TagSet": tag_set({"c": "3"})})
    got = s3.get_object(**place)
    assert (got["Body"].read(), got["TagCount"], got["StorageClass"]) == (body + b"end", 1, "GLACIER")


def test_a_copy_has_its_sources_tags_or_its_own(s3, bucket):
    source = {"Bucket": bucket, "Key": "src"}
    s3.put_object(**source, Body=b"x", Tagging="a=1")
    for key, options, tags in (
        ("implied", {}, {"a": "1"}),
        ("copied", {"TaggingDirective": "COPY", "Tagging": "b=2"}, {"a": "1"}),
        ("replaced", {"TaggingDirective": "REPLACE", "Tagging": "b=2"}, {"b": "2"}),
        ("removed", {"TaggingDirective": "REPLACE"}, {}),
        ("new-metadata", {"MetadataDirective": "REPLACE", "Metadata": {"m": "1"}}, {"a": "1"}),
    ):
        s3.copy_object(Bucket=bucket, Key=key, CopySource=source, **options)
        assert tags_of(s3, Bucket=bucket, Key=key) == tags, key
    refused = error_of(s3.copy_object, Bucket=bucket, Key="odd", CopySource=source, TaggingDirective="MOVE")
    assert refused == (400, "InvalidArgument")


TOO_MANY = {f"k{n}": "" for n in range(11)}
ODD = [
    ({"k" * 129: ""}, "InvalidTag"), ({"k": "v" * 257}, "InvalidTag"), ({"aws:k": ""}, "InvalidTag"),
    ({"k&": ""}, "InvalidTag"), ({"k": "a,b"}, "InvalidTag"), (TOO_MANY, "BadRequest"),
]  # fmt: skip


@pytest.mark.parametrize("tags,code", ODD, ids=["key", "value", "reserved", "key-sign", "value-sign", "eleven"])
def test_odd_tags_are_refused_and_change_nothing(s3, bucket, tags, code):
    place = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**place, Body=b"x", Tagging="a=1")
    refused = (400, code)
    assert error_of(s3.put_object_tagging, **place, Tagging={"TagSet": tag_set(tags)}) == refused
    assert error_of(s3.put_object, **place, Body=b"y", Tagging=urlencode(tags)) == refused
    assert error_of(s3.create_multipart_upload, **place, Tagging=urlencode(tags)) == refused
    assert tags_of(s3, **place) == {"a": "1"} and s3.get_object(**place)["Body"].read() == b"x"
    if tags is not TOO_MANY:
        assert error_of(s3.put_bucket_tagging, Bucket=bucket, Tagging={"TagSet": tag_set(tags)}) == refused
        assert error_of(s3.get_bucket_tagging, Bucket=bucket) == (404, "NoSuchTagSet")


def test_a_key_comes_once(s3, bucket):
    place = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**place, Body=b"x")
    twice = {"TagSet": [{"Key": "a", "Value": "1"}, {"Key": "a", "Value": "2"}]}
    assert error_of(s3.put_object_tagging, **place, Tagging=twice) == (400, "InvalidTag")
    assert error_of(s3.put_bucket_tagging, Bucket=bucket, Tagging=twice) == (400, "InvalidTag")
    for odd in ("a=1&a=2", "=1", "a=%zz"):
        assert error_of(s3.put_object, **place, Body=b"y", Tagging=odd) == (400, "InvalidArgument")
    assert s3.get_object(**place)["Body"].read() == b"x"


def test_the_largest_sets_fit(s3, s3_other, bucket):
    place = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**place, Body=b"x")
    largest = {f"{n:02}" + "\u4e2d" * 126: "\u4e2d" * 256 for n in range(50)}
    ten = dict(sorted(largest.items())[:10])
    s3.put_object_tagging(**place, Tagging={"TagSet": tag_set(ten)})
    assert tags_of(s3_other, **place) == ten
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tag_set(largest)})
    assert s3_other.get_bucket_tagging(Bucket=bucket)["TagSet"] == tag_set(largest)
    one_more = {**largest, "k": ""}
    refused = error_of(s3.put_bucket_tagging, Bucket=bucket, Tagging={"TagSet": tag_set(one_more)})
    assert refused == (400, "BadRequest")


def test_a_bucket_has_tags(s3, s3_other, make_bucket):
    bucket = make_bucket()
    none = (404, "NoSuchTagSet")
    assert error_of(s3.get_bucket_tagging, Bucket=bucket) == none
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tag_set({"team": "a", "cost": "1"})})
    assert s3_other.get_bucket_tagging(Bucket=bucket)["TagSet"] == tag_set({"team": "a", "cost": "1"})
    # The bucket is what it was.
    s3_other.put_object(Bucket=bucket, Key="k", Body=b"x")
    assert error_of(s3.delete_bucket, Bucket=bucket) == (409, "BucketNotEmpty")
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == tag_set({"team": "a", "cost": "1"})
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tag_set({"x": ""})})
    assert s3_other.get_bucket_tagging(Bucket=bucket)["TagSet"] == tag_set({"x": ""})
    s3_other.delete_bucket_tagging(Bucket=bucket)
    assert error_of(s3.get_bucket_tagging, Bucket=bucket) == none


def test_versions_and_missing_keys(s3, bucket):
    place = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**place, Body=b"x", Tagging="a=1")
    assert s3.get_object_tagging(**place, VersionId="null")["VersionId"] == "null"
    other = "AZ5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQK"
    new = {"Tagging": {"TagSet": tag_set({"b": "2"})}}
    for call, more in ((s3.get_object_tagging, {}), (s3.put_object_tagging, new), (s3.delete_object_tagging, {})):
        assert error_of(call, **place, **more, VersionId=other) == (404, "NoSuchVersion")
        assert error_of(call, Bucket=bucket, Key="none", **more) == (404, "NoSuchKey")
    assert tags_of(s3, **place) == {"a": "1"}
    s3.put_object_tagging(**place, **new, VersionId="null")
    assert tags_of(s3, **place) == {"b": "2"}


def test_a_read_only_key_reads_tags_and_changes_none(cluster, is_external, s3, bucket):
    if is_external:
        pytest.skip("makes a key by the admin API")
    place = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**place, Body=b"x", Tagging="a=1")
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tag_set({"b": "2"})})
    made = cluster.admin("key", "create", "--name", "tag-reader", "--role", "read-only", "--bucket", bucket)
    reader = s3_client(cluster.endpoints[0], Keys(made["access_key"], made["secret_key"]))
    assert tags_of(reader, **place) == {"a": "1"}
    assert reader.get_bucket_tagging(Bucket=bucket)["TagSet"] == tag_set({"b": "2"})
    new, denied = {"TagSet": tag_set({"c": "3"})}, (403, "AccessDenied")
    assert error_of(reader.put_object_tagging, **place, Tagging=new) == denied
    assert error_of(reader.delete_object_tagging, **place) == denied
    assert error_of(reader.put_bucket_tagging, Bucket=bucket, Tagging=new) == denied
    assert error_of(reader.delete_bucket_tagging, Bucket=bucket) == denied
    assert tags_of(s3, **place) == {"a": "1"}
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == tag_set({"b": "2"})


def test_a_change_of_tags_never_brings_an_older_body_back(s3, s3_other, bucket):
    """Each body is put once and names its turn; a change of tags meanwhile must not undo a later one."""
    place, turns = {"Bucket": bucket, "Key": "k"}, 40
    s3.put_object(**place, Body=b"0")

    def write():
        for turn in range(1, turns + 1):
            s3.put_object(**place, Body=str(turn).encode())
            assert int(s3_other.get_object(**place)["Body"].read()) == turn

    def tag(client, name):
        for turn in range(turns):
            client.put_object_tagging(**place, Tagging={"TagSet": tag_set({name: str(turn)})})

    with ThreadPoolExecutor(3) as pool:
        for done in [pool.submit(write), pool.submit(tag, s3, "a"), pool.submit(tag, s3_other, "b")]:
            done.result()
    assert s3.get_object(**place)["Body"].read() == str(turns).encode()
