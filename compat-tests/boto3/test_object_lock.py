"""Object lock as S3 has it, and the calls that backup tools make: Veeam, rclone, restic and pgBackRest."""

import base64
import hashlib
from datetime import datetime, timedelta, timezone

import pytest
from harness.clients import error_of, s3_client
from harness.names import fresh_name
from harness.process import wait_until

DENIED = (403, "AccessDenied")
LARGE = 300 * 1024  # in chunks, not beside the key's value
FAR = datetime(2040, 1, 1, tzinfo=timezone.utc)


@pytest.fixture
def bucket(s3):
    name = fresh_name()
    s3.create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
    return name


def in_days(days):
    return datetime.now(timezone.utc).replace(microsecond=0) + timedelta(days=days)


def rule(mode, **period):
    return {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": mode, **period}}}


def configure(s3, bucket, lock):
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=lock)


def test_a_bucket_with_object_lock_keeps_it_and_its_versions(s3, s3_other, bucket):
    assert s3_other.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    lock = s3_other.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"]
    assert lock == {"ObjectLockEnabled": "Enabled"}
    suspended = {"Status": "Suspended"}
    refused = error_of(s3.put_bucket_versioning, Bucket=bucket, VersioningConfiguration=suspended)
    assert refused == (409, "InvalidBucketState")
    for lock in (rule("GOVERNANCE", Days=3), rule("COMPLIANCE", Years=1), {"ObjectLockEnabled": "Enabled"}):
        configure(s3, bucket, lock)
        assert s3_other.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"] == lock


def test_a_bucket_without_object_lock_knows_no_locks(s3):
    bucket = fresh_name()
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    retention = {"Mode": "GOVERNANCE", "RetainUntilDate": FAR}
    for call, more in (
        (s3.get_object_retention, {}),
        (s3.get_object_legal_hold, {}),
        (s3.put_object_retention, {"Retention": retention}),
        (s3.put_object_legal_hold, {"LegalHold": {"Status": "ON"}}),
        (s3.put_object, {"ObjectLockLegalHoldStatus": "ON"}),
        (s3.put_object, {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": FAR}),
    ):
        assert error_of(call, Bucket=bucket, Key="k", **more) == (400, "InvalidRequest")
    bypass = {"BypassGovernanceRetention": True}
    assert error_of(s3.delete_object, Bucket=bucket, Key="k", **bypass) == (400, "InvalidArgument")
    assert "Errors" not in s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "other"}]}, **bypass)
    # It can be had later, where there are versions.
    lock = {"ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled"}}
    assert error_of(s3.put_object_lock_configuration, Bucket=bucket, **lock) == (409, "InvalidBucketState")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object_lock_configuration(Bucket=bucket, **lock)
    s3.put_object_legal_hold(Bucket=bucket, Key="k", LegalHold={"Status": "ON"})
    assert error_of(s3.delete_object, Bucket=bucket, Key="k", VersionId="null") == DENIED
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"x"


def test_new_versions_have_the_default_retention(s3, s3_other, bucket):
    before = s3.put_object(Bucket=bucket, Key="k", Body=b"0")["VersionId"]
    configure(s3, bucket, rule("COMPLIANCE", Days=10))
    s3_other.put_object(Bucket=bucket, Key="k", Body=b"1")
    s3.copy_object(Bucket=bucket, Key="copy", CopySource={"Bucket": bucket, "Key": "k"})
    upload = {"Bucket": bucket, "Key": "multi"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    for key in ("k", "copy", "multi"):
        head = s3_other.head_object(Bucket=bucket, Key=key)
        assert head["ObjectLockMode"] == "COMPLIANCE"
        kept = head["ObjectLockRetainUntilDate"] - head["LastModified"]
        assert timedelta(days=10) <= kept < timedelta(days=10, seconds=2)
    # What was there before has none; what names its own has that.
    assert error_of(s3.get_object_retention, Bucket=bucket, Key="k", VersionId=before) == (
        404,
        "NoSuchObjectLockConfiguration",
    )
    own = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": in_days(2)}
    s3.put_object(Bucket=bucket, Key="own", Body=b"x", **own)
    head = s3.head_object(Bucket=bucket, Key="own")
    assert {name: head[name] for name in own} == own


def test_a_legal_hold_counts_whatever_the_retention(s3, s3_other, bucket):
    version = s3.put_object(Bucket=bucket, Key="k", Body=b"x" * LARGE)["VersionId"]
    named = {"Bucket": bucket, "Key": "k", "VersionId": version}
    assert error_of(s3.get_object_legal_hold, **named) == (404, "NoSuchObjectLockConfiguration")
    s3.put_object(Bucket=bucket, Key="k", Body=b"newer")
    for status in ("ON", "OFF"):
        # Of the older version, which is in its row by now.
        s3.put_object_legal_hold(**named, LegalHold={"Status": status})
        assert s3_other.get_object_legal_hold(**named)["LegalHold"] == {"Status": status}
        assert s3_other.head_object(**named)["ObjectLockLegalHoldStatus"] == status
        if status == "ON":
            assert error_of(s3.delete_object, **named) == DENIED
            assert error_of(s3.delete_object, **named, BypassGovernanceRetention=True) == DENIED
            assert s3.get_object(**named)["Body"].read() == b"x" * LARGE
    s3.delete_object(**named)
    assert error_of(s3.get_object, **named) == (404, "NoSuchVersion")
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"newer"


def test_only_administrators_end_governance_early(cluster, s3, bucket):
    until = in_days(5)
    locked = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": until}
    versions = [s3.put_object(Bucket=bucket, Key="k", Body=b"x", **locked)["VersionId"] for _ in range(3)]
    writer = s3_client(cluster.endpoints[0], cluster.alt_keys())
    bypass = {"BypassGovernanceRetention": True}
    shorter = {"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": in_days(1)}}
    for version in versions:
        named = {"Bucket": bucket, "Key": "k", "VersionId": version}
        assert error_of(writer.delete_object, **named, **bypass) == DENIED
        assert error_of(writer.put_object_retention, **named, **shorter, **bypass) == DENIED
        assert error_of(s3.put_object_retention, **named, **shorter) == DENIED
        assert s3.get_object_retention(**named)["Retention"]["RetainUntilDate"] == until
    # Whoever may write may make it longer.
    longer = {"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": in_days(9)}}
    writer.put_object_retention(Bucket=bucket, Key="k", **longer)
    s3.put_object_retention(Bucket=bucket, Key="k", **shorter, **bypass)
    s3.put_object_retention(Bucket=bucket, Key="k", VersionId=versions[0], Retention={}, **bypass)
    s3.delete_object(Bucket=bucket, Key="k", VersionId=versions[0])
    s3.delete_object(Bucket=bucket, Key="k", VersionId=versions[1], **bypass)
    objects = {"Objects": [{"Key": "k", "VersionId": versions[2]}]}
    assert s3.delete_objects(Bucket=bucket, Delete=objects)["Errors"][0]["Code"] == "AccessDenied"
    assert "Errors" not in s3.delete_objects(Bucket=bucket, Delete=objects, **bypass)
    s3.delete_bucket(Bucket=bucket)


def test_a_version_can_go_when_its_time_has_come(s3, s3_other, bucket):
    until = datetime.now(timezone.utc).replace(microsecond=0) + timedelta(seconds=5)
    locked = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until}
    versions = [s3.put_object(Bucket=bucket, Key="k", Body=b"x", **locked)["VersionId"] for _ in range(2)]
    for version in versions:
        assert error_of(s3.delete_object, Bucket=bucket, Key="k", VersionId=version) == DENIED

    def is_removed(version):
        try:
            s3_other.delete_object(Bucket=bucket, Key="k", VersionId=version)
        except s3.exceptions.ClientError as e:
            assert e.response["Error"]["Code"] == "AccessDenied"
            return False
        assert datetime.now(timezone.utc) >= until
        return True

    for version in versions:
        wait_until(lambda version=version: is_removed(version), "the retention to end", 60, 0.2)
    s3.delete_bucket(Bucket=bucket)


def test_veeam(s3, bucket):
    """Looks at the bucket, puts with a checksum and a date, and extends what is needed longer."""
    assert s3.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"]["ObjectLockEnabled"] == "Enabled"
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    body = b"block" * 1000
    md5 = base64.b64encode(hashlib.md5(body).digest()).decode()
    key = "Veeam/Archive/backup/1f0c/blocks/0/0.blk"
    locked = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": in_days(30)}
    version = s3.put_object(Bucket=bucket, Key=key, Body=body, ContentMD5=md5, **locked)["VersionId"]
    named = {"Bucket": bucket, "Key": key, "VersionId": version}
    longer = {"Mode": "COMPLIANCE", "RetainUntilDate": in_days(40)}
    s3.put_object_retention(**named, Retention=longer)
    assert s3.get_object_retention(**named)["Retention"] == longer
    shorter = {"Mode": "COMPLIANCE", "RetainUntilDate": in_days(35)}
    assert error_of(s3.put_object_retention, **named, Retention=shorter) == DENIED
    assert error_of(s3.delete_object, **named, BypassGovernanceRetention=True) == DENIED
    # A deletion without a version hides the block, and its version stays.
    s3.delete_object(Bucket=bucket, Key=key)
    assert s3.get_object(**named)["Body"].read() == body


def test_rclone_restic_and_pgbackrest(s3, bucket):
    """They put with the headers of a lock, in one piece and in parts, or rely on the default retention."""
    locked = {
        "ObjectLockMode": "GOVERNANCE",
        "ObjectLockRetainUntilDate": in_days(7),
        "ObjectLockLegalHoldStatus": "OFF",
    }
    s3.put_object(Bucket=bucket, Key="restic/data/ab/abcd", Body=b"pack", **locked)
    upload = {"Bucket": bucket, "Key": "rclone/large"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, **locked)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    source = {"Bucket": bucket, "Key": "rclone/large"}
    s3.copy_object(Bucket=bucket, Key="rclone/moved", CopySource=source, **locked)
    for key in ("restic/data/ab/abcd", "rclone/large", "rclone/moved"):
        head = s3.head_object(Bucket=bucket, Key=key)
        assert {name: head[name] for name in locked} == locked
        assert error_of(s3.delete_object, Bucket=bucket, Key=key, VersionId=head["VersionId"]) == DENIED
    configure(s3, bucket, rule("COMPLIANCE", Days=1))
    # pgBackRest replaces its small files and removes old ones without a version: both only put something in front.
    first = s3.put_object(Bucket=bucket, Key="archive/archive.info", Body=b"1")["VersionId"]
    s3.put_object(Bucket=bucket, Key="archive/archive.info", Body=b"2")
    objects = {"Objects": [{"Key": "archive/archive.info"}], "Quiet": True}
    assert "Errors" not in s3.delete_objects(Bucket=bucket, Delete=objects)
    assert s3.get_object(Bucket=bucket, Key="archive/archive.info", VersionId=first)["Body"].read() == b"1"
