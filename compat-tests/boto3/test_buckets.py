"""CreateBucket, HeadBucket, DeleteBucket, GetBucketLocation, ListBuckets with its paging; what is not offered."""

import threading

import pytest
from harness.names import fresh_name
from harness.clients import error_of, s3_client


def test_create_head_list_delete(s3):
    name = fresh_name()
    answer = s3.create_bucket(Bucket=name)
    assert answer["Location"] == f"/{name}"
    head = s3.head_bucket(Bucket=name)
    assert answer["BucketArn"] == head["BucketArn"] == f"arn:aws:s3:::{name}"
    for answer in (head, s3.list_objects(Bucket=name), s3.list_objects_v2(Bucket=name)):
        assert answer["ResponseMetadata"]["HTTPHeaders"]["x-amz-bucket-region"] == "us-east-1"
    assert name in [b["Name"] for b in s3.list_buckets()["Buckets"]]
    s3.delete_bucket(Bucket=name)
    assert error_of(s3.head_bucket, Bucket=name)[0] == 404
    assert error_of(s3.delete_bucket, Bucket=name) == (404, "NoSuchBucket")
    assert name not in [b["Name"] for b in s3.list_buckets()["Buckets"]]


def test_create_again_by_its_owner_is_200_in_us_east_1(s3, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    s3.create_bucket(Bucket=bucket)
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"x"


def test_location(s3, bucket):
    assert s3.get_bucket_location(Bucket=bucket)["LocationConstraint"] is None


def test_a_wrong_location_constraint_is_refused(s3):
    status, code = error_of(
        s3.create_bucket, Bucket=fresh_name(), CreateBucketConfiguration={"LocationConstraint": "eu-nowhere-9"}
    )
    assert status == 400 and code in ("InvalidLocationConstraint", "IllegalLocationConstraintException")


def test_tags_of_a_new_bucket(s3, make_bucket):
    name, tags = fresh_name(), [{"Key": "a", "Value": "b"}]
    twice = {"Tags": tags + tags}
    assert error_of(s3.create_bucket, Bucket=name, CreateBucketConfiguration=twice) == (400, "InvalidTag")
    assert error_of(s3.head_bucket, Bucket=name)[0] == 404
    bucket = make_bucket(CreateBucketConfiguration={"Tags": tags})
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == tags
    # It has its tags already, but a client that asks for some does not know that.
    again = error_of(s3.create_bucket, Bucket=bucket, CreateBucketConfiguration={"Tags": tags})
    assert again == (409, "BucketAlreadyOwnedByYou")
    s3.create_bucket(Bucket=bucket, CreateBucketConfiguration={"Tags": []})
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == tags


def test_delete_needs_an_empty_bucket(s3, make_bucket):
    bucket = make_bucket()
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    assert error_of(s3.delete_bucket, Bucket=bucket) == (409, "BucketNotEmpty")
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"x"
    s3.delete_object(Bucket=bucket, Key="k")
    s3.delete_bucket(Bucket=bucket)


def test_an_open_upload_does_not_hold_the_bucket(s3, make_bucket):
    bucket = make_bucket()
    s3.create_multipart_upload(Bucket=bucket, Key="k")
    s3.delete_bucket(Bucket=bucket)


def test_the_same_name_again_is_a_new_empty_bucket(s3, make_bucket):
    bucket = make_bucket()
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    s3.delete_object(Bucket=bucket, Key="k")
    upload = s3.create_multipart_upload(Bucket=bucket, Key="u")["UploadId"]
    s3.delete_bucket(Bucket=bucket)
    s3.create_bucket(Bucket=bucket)
    assert "Contents" not in s3.list_objects_v2(Bucket=bucket)
    assert error_of(s3.list_parts, Bucket=bucket, Key="u", UploadId=upload) == (404, "NoSuchUpload")


def test_delete_under_concurrent_writes_loses_no_acknowledged_object(s3, s3_other, make_bucket):
    """Either the bucket stays and every acknowledged object is in it, or it went and no write was acknowledged since."""
    for _ in range(10):
        bucket = make_bucket()
        acknowledged, stop = [], threading.Event()

        def write():
            i = 0
            while not stop.is_set() and i < 200:
                try:
                    s3_other.put_object(Bucket=bucket, Key=f"k{i}", Body=b"x")
                    acknowledged.append(f"k{i}")
                except s3_other.exceptions.ClientError:
                    pass
                i += 1

        writer = threading.Thread(target=write)
        writer.start()
        try:
            s3.delete_bucket(Bucket=bucket)
            removed = True
        except s3.exceptions.ClientError as e:
            told = e.response["ResponseMetadata"]
            # After a 503, which may have happened, the SDK's next try finds no bucket any more.
            removed = told["HTTPStatusCode"] == 404 and told["RetryAttempts"] > 0
            assert removed or told["HTTPStatusCode"] in (409, 503), e
        stop.set()
        writer.join()
        if removed:
            assert acknowledged == []
        else:
            there = {o["Key"] for o in s3.list_objects_v2(Bucket=bucket).get("Contents", [])}
            assert set(acknowledged) <= there


def test_list_buckets_pages_and_filters(s3):
    stem = fresh_name()
    names = [f"{stem}-{i}" for i in range(5)]
    for name in names:
        s3.create_bucket(Bucket=name)
    try:
        seen, token, pages = [], {}, 0
        while True:
            page = s3.list_buckets(Prefix=stem, MaxBuckets=2, **token)
            assert page["Prefix"] == stem
            seen += [b["Name"] for b in page["Buckets"]]
            pages += 1
            if "ContinuationToken" not in page:
                break
            assert len(page["Buckets"]) == 2
            token = {"ContinuationToken": page["ContinuationToken"]}
        assert seen == names and pages == 3
        whole = s3.list_buckets(Prefix=stem)
        assert [(b["Name"], b["BucketRegion"]) for b in whole["Buckets"]] == [(name, "us-east-1") for name in names]
        assert all(b["CreationDate"] for b in whole["Buckets"]) and whole["Owner"]["ID"]
    finally:
        for name in names:
            s3.delete_bucket(Bucket=name)


def test_max_buckets_ends_at_10000(s3):
    """botocore itself refuses what is below 1."""
    assert error_of(s3.list_buckets, MaxBuckets=10001) == (400, "InvalidArgument")


def test_a_made_up_token_of_list_buckets_is_refused(s3):
    assert error_of(s3.list_buckets, MaxBuckets=1, ContinuationToken="garbage") == (400, "InvalidArgument")


def test_a_second_key_sees_what_its_rights_allow(cluster, s3, bucket):
    keys = cluster.alt_keys()
    if keys is None:
        pytest.skip("no second key")
    other = s3_client(cluster.endpoints[1], keys)
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    assert other.get_object(Bucket=bucket, Key="k")["Body"].read() == b"x"
    other.put_object(Bucket=bucket, Key="k2", Body=b"y")
    assert s3.get_object(Bucket=bucket, Key="k2")["Body"].read() == b"y"


# Configuration that is not offered yet: said so, never stored in silence.
NOT_OFFERED = [
    ("put_bucket_accelerate_configuration", {"AccelerateConfiguration": {"Status": "Enabled"}}),
    ("put_bucket_request_payment", {"RequestPaymentConfiguration": {"Payer": "Requester"}}),
    ("put_bucket_logging", {"BucketLoggingStatus": {"LoggingEnabled": {"TargetBucket": "b", "TargetPrefix": ""}}}),
    ("restore_object", {"Key": "k", "RestoreRequest": {"Days": 1}}),
    ("get_object_torrent", {"Key": "k"}),
]


@pytest.mark.parametrize("call,args", NOT_OFFERED, ids=[c for c, _ in NOT_OFFERED])
def test_what_is_not_offered_says_so(s3, bucket, call, args):
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    status, code = error_of(getattr(s3, call), Bucket=bucket, **args)
    assert status in (501, 400, 403, 404, 405) and code
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"x"
