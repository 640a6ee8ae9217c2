"""Buckets with versions."""

import concurrent.futures
import random
from urllib.parse import unquote

import pytest
from harness.clients import error_of, s3_client
from harness.names import fresh_name

LARGE = 300 * 1024  # in chunks, not beside the key's value
# Formed as the ids of versions are, and none of them.
UNKNOWN = "AZ5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQK"


def set_versioning(s3, bucket, status):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


@pytest.fixture
def bucket(s3, make_bucket):
    name = make_bucket()
    set_versioning(s3, name, "Enabled")
    return name


def versions(s3, bucket, **kwargs):
    """(key, version id, is latest, is marker), as listed, over all pages."""
    found, markers = [], {}
    while True:
        page = s3.list_object_versions(Bucket=bucket, **kwargs, **markers)
        shown = [(v["Key"], v["VersionId"], v["IsLatest"], False) for v in page.get("Versions", [])]
        shown += [(v["Key"], v["VersionId"], v["IsLatest"], True) for v in page.get("DeleteMarkers", [])]
        found += shown
        if not page["IsTruncated"]:
            return found
        assert shown or page.get("CommonPrefixes"), "a page that shows nothing"
        # boto3 decodes names only where it has asked for the encoding itself.
        decoded = unquote if "EncodingType" in kwargs else str
        markers = {"KeyMarker": decoded(page["NextKeyMarker"])}
        if "NextVersionIdMarker" in page:
            markers["VersionIdMarker"] = page["NextVersionIdMarker"]


def body(s3, bucket, key, **kwargs):
    return s3.get_object(Bucket=bucket, Key=key, **kwargs)["Body"].read()


def test_the_status_is_what_was_set(s3, s3_other):
    bucket = fresh_name()
    s3.create_bucket(Bucket=bucket)
    assert "Status" not in s3.get_bucket_versioning(Bucket=bucket)
    for status in ("Enabled", "Suspended", "Suspended", "Enabled"):
        set_versioning(s3, bucket, status)
        assert s3_other.get_bucket_versioning(Bucket=bucket)["Status"] == status
    config = {"Status": "Enabled", "MFADelete": "Enabled"}
    refused = error_of(s3.put_bucket_versioning, Bucket=bucket, VersioningConfiguration=config)
    assert refused == (501, "NotImplemented")


def test_every_write_is_a_version_and_can_be_read(s3, s3_other, bucket):
    bodies = [b"1", b"2" * LARGE, b"", b"4"]
    ids = [s3.put_object(Bucket=bucket, Key="k", Body=b)["VersionId"] for b in bodies]
    assert len(set(ids)) == 4
    got = s3_other.get_object(Bucket=bucket, Key="k")
    assert (got["Body"].read(), got["VersionId"]) == (b"4", ids[3])
    for version, wanted in zip(ids, bodies):
        assert body(s3_other, bucket, "k", VersionId=version) == wanted
        head = s3.head_object(Bucket=bucket, Key="k", VersionId=version)
        assert (head["ContentLength"], head["VersionId"]) == (len(wanted), version)
    assert body(s3, bucket, "k", VersionId=ids[1], Range="bytes=5-9") == b"22222"
    shown = versions(s3, bucket)
    assert shown == [("k", version, version == ids[3], False) for version in reversed(ids)]
    assert [o["Key"] for o in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["k"]


def test_a_delete_marker_hides_the_object_until_it_is_removed(s3, bucket):
    first = s3.put_object(Bucket=bucket, Key="k", Body=b"x")["VersionId"]
    deleted = s3.delete_object(Bucket=bucket, Key="k")
    marker = deleted["VersionId"]
    assert deleted["DeleteMarker"] is True
    assert error_of(s3.get_object, Bucket=bucket, Key="k") == (404, "NoSuchKey")
    with pytest.raises(s3.exceptions.ClientError) as refused:
        s3.get_object(Bucket=bucket, Key="k")
    headers = refused.value.response["ResponseMetadata"]["HTTPHeaders"]
    assert (headers["x-amz-delete-marker"], headers["x-amz-version-id"]) == ("true", marker)
    assert error_of(s3.get_object, Bucket=bucket, Key="k", VersionId=marker) == (405, "MethodNotAllowed")
    # A marker can have no tags, and S3 says so even where it is not named.
    for call, method in [(s3.get_object_tagging, "GET"), (s3.delete_object_tagging, "DELETE")]:
        with pytest.raises(s3.exceptions.ClientError) as refused:
            call(Bucket=bucket, Key="k")
        error = refused.value.response["Error"]
        assert (error["Code"], error["Method"], error["ResourceType"]) == ("MethodNotAllowed", method, "DeleteMarker")
    assert body(s3, bucket, "k", VersionId=first) == b"x"
    assert "Contents" not in s3.list_objects_v2(Bucket=bucket)
    assert versions(s3, bucket) == [("k", first, False, False), ("k", marker, True, True)]
    removed = s3.delete_object(Bucket=bucket, Key="k", VersionId=marker)
    assert (removed["VersionId"], removed["DeleteMarker"]) == (marker, True)
    assert body(s3, bucket, "k") == b"x"
    # Over nothing, too.
    assert s3.delete_object(Bucket=bucket, Key="never")["DeleteMarker"] is True


def test_removing_the_newest_makes_the_one_before_current(s3, s3_other, bucket):
    bodies = [b"a", b"b" * LARGE, b"c", b"d" * 1000]
    ids = [s3.put_object(Bucket=bucket, Key="k", Body=b)["VersionId"] for b in bodies]
    s3.delete_object(Bucket=bucket, Key="k", VersionId=ids[2])
    assert body(s3, bucket, "k") == bodies[3]
    s3.delete_object(Bucket=bucket, Key="k", VersionId=ids[3])
    got = s3_other.get_object(Bucket=bucket, Key="k")
    assert (got["Body"].read(), got["VersionId"]) == (bodies[1], ids[1])
    assert versions(s3, bucket) == [("k", ids[1], True, False), ("k", ids[0], False, False)]
    # Removing what is gone is a success, and changes nothing.
    for version in (ids[3], UNKNOWN):
        assert s3.delete_object(Bucket=bucket, Key="k", VersionId=version)["VersionId"] == version
        assert error_of(s3.get_object, Bucket=bucket, Key="k", VersionId=version) == (404, "NoSuchVersion")
    # Nobody gave out this id.
    foreign = {"Key": "k", "VersionId": "v" * 32}
    assert error_of(s3.get_object, Bucket=bucket, **foreign) == (400, "InvalidArgument")
    assert error_of(s3.delete_object, Bucket=bucket, **foreign) == (400, "InvalidArgument")
    refused = s3.delete_objects(Bucket=bucket, Delete={"Objects": [foreign]})["Errors"]
    assert [(error["VersionId"], error["Code"]) for error in refused] == [("v" * 32, "NoSuchVersion")]
    assert error_of(s3.delete_bucket, Bucket=bucket) == (409, "BucketNotEmpty")
    s3.delete_object(Bucket=bucket, Key="k", VersionId=ids[1])
    assert body(s3, bucket, "k") == b"a"
    s3.delete_object(Bucket=bucket, Key="k", VersionId=ids[0])
    assert error_of(s3.get_object, Bucket=bucket, Key="k") == (404, "NoSuchKey")
    assert versions(s3, bucket) == []
    # What follows has nothing of what was before.
    last = s3.put_object(Bucket=bucket, Key="k", Body=b"e")["VersionId"]
    assert versions(s3, bucket) == [("k", last, True, False)]
    s3.delete_object(Bucket=bucket, Key="k", VersionId=last)
    s3.delete_bucket(Bucket=bucket)


def test_objects_from_before_are_null_versions_and_one_at_a_time(s3):
    bucket = fresh_name()
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="k", Body=b"old")
    set_versioning(s3, bucket, "Enabled")
    assert s3.get_object(Bucket=bucket, Key="k")["VersionId"] == "null"
    second = s3.put_object(Bucket=bucket, Key="k", Body=b"new")["VersionId"]
    assert body(s3, bucket, "k", VersionId="null") == b"old"
    set_versioning(s3, bucket, "Suspended")
    assert "VersionId" not in s3.put_object(Bucket=bucket, Key="k", Body=b"null again")
    assert body(s3, bucket, "k", VersionId="null") == b"null again"
    assert versions(s3, bucket) == [("k", "null", True, False), ("k", second, False, False)]
    s3.put_object(Bucket=bucket, Key="k", Body=b"in its place")
    assert versions(s3, bucket) == [("k", "null", True, False), ("k", second, False, False)]
    # A marker is a null version, too, and takes the place of the other.
    assert s3.delete_object(Bucket=bucket, Key="k")["VersionId"] == "null"
    assert versions(s3, bucket) == [("k", second, False, False), ("k", "null", True, True)]
    s3.delete_object(Bucket=bucket, Key="k", VersionId="null")
    assert body(s3, bucket, "k") == b"new"
    assert error_of(s3.get_object, Bucket=bucket, Key="k", VersionId="null") == (404, "NoSuchVersion")


def test_conditions_are_judged_on_the_newest_version(s3, bucket):
    etag = s3.put_object(Bucket=bucket, Key="k", Body=b"1", IfNoneMatch="*")["ETag"]
    put = s3.put_object
    assert error_of(put, Bucket=bucket, Key="k", Body=b"2", IfNoneMatch="*") == (412, "PreconditionFailed")
    put(Bucket=bucket, Key="k", Body=b"2", IfMatch=etag)
    assert error_of(put, Bucket=bucket, Key="k", Body=b"3", IfMatch=etag) == (412, "PreconditionFailed")
    s3.delete_object(Bucket=bucket, Key="k")
    put(Bucket=bucket, Key="k", Body=b"4", IfNoneMatch="*")
    assert len(versions(s3, bucket)) == 4
    first = versions(s3, bucket)[-2][1]
    got = s3.get_object(Bucket=bucket, Key="k", VersionId=first, IfMatch=etag)
    assert got["ETag"] == etag
    assert error_of(s3.get_object, Bucket=bucket, Key="k", IfMatch=etag) == (412, "PreconditionFailed")



def test_a_retried_removal_finds_its_own_success(cluster, bucket):
    client = s3_client(cluster.endpoints[0], cluster.keys)

    def as_one_call(request, **_):
        del request.headers["amz-sdk-invocation-id"]
        request.headers["amz-sdk-invocation-id"] = "one-removal"

    client.meta.events.register_last("before-send.s3.DeleteObject", as_one_call)
    put = client.put_object(Bucket=bucket, Key="k", Body=b"1")
    version = {"Bucket": bucket, "Key": "k", "VersionId": put["VersionId"]}
    client.delete_object(**version, IfMatch=put["ETag"])
    client.delete_object(**version, IfMatch=put["ETag"])
    client.meta.events.unregister("before-send.s3.DeleteObject", as_one_call)
    assert error_of(client.delete_object, **version, IfMatch=put["ETag"]) == (404, "NoSuchVersion")


def test_a_delete_marker_is_no_object_to_delete(s3, bucket):
    key = {"Bucket": bucket, "Key": "k"}
    assert error_of(s3.delete_object, **key, IfMatch="*") == (404, "NoSuchKey")
    s3.put_object(**key, Body=b"1")
    marker = s3.delete_object(**key, IfMatch="*")["VersionId"]
    assert error_of(s3.delete_object, **key, IfMatch="*") == (412, "PreconditionFailed")
    assert error_of(s3.delete_object, **key, IfMatch="*", VersionId=marker) == (412, "PreconditionFailed")
    assert s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k", "ETag": "*"}]})["Errors"][0]["Code"] == "PreconditionFailed"
    assert error_of(s3.put_object, **key, IfMatch="*") == (404, "NoSuchKey")
    assert [it["VersionId"] for it in s3.list_object_versions(Bucket=bucket)["DeleteMarkers"]] == [marker]


def test_copies_and_uploads_make_versions(s3, bucket):
    first = s3.put_object(Bucket=bucket, Key="k", Body=b"1", Metadata={"m": "1"})["VersionId"]
    s3.put_object(Bucket=bucket, Key="k", Body=b"2")
    source = {"Bucket": bucket, "Key": "k", "VersionId": first}
    copied = s3.copy_object(Bucket=bucket, Key="k", CopySource=source)
    assert copied["CopySourceVersionId"] == first and copied["VersionId"] != first
    got = s3.get_object(Bucket=bucket, Key="k")
    assert (got["Body"].read(), got["VersionId"], got["Metadata"]) == (b"1", copied["VersionId"], {"m": "1"})
    upload = s3.create_multipart_upload(Bucket=bucket, Key="k")["UploadId"]
    part = s3.upload_part(Bucket=bucket, Key="k", UploadId=upload, PartNumber=1, Body=b"p" * LARGE)["ETag"]
    parts = {"Parts": [{"PartNumber": 1, "ETag": part}]}
    done = s3.complete_multipart_upload(Bucket=bucket, Key="k", UploadId=upload, MultipartUpload=parts)
    assert versions(s3, bucket)[0] == ("k", done["VersionId"], True, False)
    s3.put_object(Bucket=bucket, Key="k", Body=b"5")
    assert body(s3, bucket, "k", VersionId=done["VersionId"]) == b"p" * LARGE
    assert len(versions(s3, bucket)) == 5


def test_a_bulk_deletion_names_markers_and_versions(s3, bucket):
    ids = [s3.put_object(Bucket=bucket, Key="k", Body=b"%d" % n)["VersionId"] for n in range(20)]
    other = s3.put_object(Bucket=bucket, Key="other", Body=b"")["VersionId"]
    done = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "other"}]})["Deleted"]
    assert done[0]["DeleteMarker"] is True and done[0]["DeleteMarkerVersionId"] not in (other, None)
    marker = done[0]["DeleteMarkerVersionId"]
    named = [{"Key": "k", "VersionId": v} for v in reversed(ids[1:])] + [{"Key": "other", "VersionId": marker}]
    answer = s3.delete_objects(Bucket=bucket, Delete={"Objects": named})
    assert "Errors" not in answer and len(answer["Deleted"]) == len(named)
    assert answer["Deleted"][-1]["DeleteMarkerVersionId"] == marker
    assert versions(s3, bucket) == [("k", ids[0], True, False), ("other", other, True, False)]
    assert body(s3, bucket, "k") == b"0"


def test_pages_of_every_size_show_every_version_once(s3, bucket):
    keys = ["a", "a/1", "a/2", "a\x01", "b é+", "c/1", "d"]
    wanted = []
    for key in keys:
        for n in range(4):
            wanted.append((key, s3.put_object(Bucket=bucket, Key=key, Body=b"%d" % n)["VersionId"]))
    everything = versions(s3, bucket, EncodingType="url")
    assert len(everything) == len(wanted)
    for size in (1, 2, 3, 5, 7, 1000):
        assert versions(s3, bucket, MaxKeys=size, EncodingType="url") == everything
    assert [v[0] for v in versions(s3, bucket, Prefix="a/", MaxKeys=3)] == ["a/1"] * 4 + ["a/2"] * 4
    page = s3.list_object_versions(Bucket=bucket, Delimiter="/", EncodingType="url")
    assert [p["Prefix"] for p in page["CommonPrefixes"]] == ["a/", "c/"]
    assert len(page["Versions"]) == 4 * 4
    # Without the versions, the keys are what they were.
    shown = s3.list_objects_v2(Bucket=bucket, MaxKeys=1000, EncodingType="url")["Contents"]
    assert len(shown) == len(keys)
    refuse = s3.list_object_versions
    assert error_of(refuse, Bucket=bucket, KeyMarker="a", VersionIdMarker="zz") == (400, "InvalidArgument")


def test_writers_and_removers_at_once_lose_and_invent_nothing(s3, s3_other, bucket):
    """Every acknowledged version that nobody removed is there once, and none that was removed."""
    clients, removed, retries = (s3, s3_other), set(), []

    def work(worker):
        chance, client, made = random.Random(worker), clients[worker % 2], []
        for n in range(25):
            if made and chance.random() < 0.4:
                version = made.pop(chance.randrange(len(made)))
                client.delete_object(Bucket=bucket, Key="k", VersionId=version)
                removed.add(version)
            else:
                sent = b"%d %d" % (worker, n) * chance.choice((1, 10, 20_000))
                answer = client.put_object(Bucket=bucket, Key="k", Body=sent)
                retries.append(answer["ResponseMetadata"]["RetryAttempts"])
                made.append(answer["VersionId"])
        return made

    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        kept = {version for made in pool.map(work, range(6)) for version in made}
    shown = versions(s3, bucket)
    assert len(shown) == len({v[1] for v in shown})
    # A try without an answer that eight other writes have followed is not recognised again: it may have made a version, too.
    others = {v[1] for v in shown} - kept
    assert kept <= {v[1] for v in shown} and not others & removed and len(others) <= sum(retries), (others, retries)
    assert [v[2] for v in shown] == [True] + [False] * (len(shown) - 1)
    for version in kept:
        assert body(s3, bucket, "k", VersionId=version)
