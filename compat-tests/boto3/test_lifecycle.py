"""Lifecycle rules as clients set, read and meet them. What they delete is tested on simulated clusters (tests/system/tests/simulated/lifecycle.rs)."""

import re
from datetime import datetime, timedelta, timezone

from harness.clients import error_of


def rule(**fields):
    return {"ID": "r", "Filter": {"Prefix": ""}, "Status": "Enabled", "Expiration": {"Days": 1}, **fields}


def set_rules(s3, bucket, *rules, **more):
    return s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": list(rules)}, **more)


def error_of_or_none(call):
    try:
        call()
    except Exception as error:
        answer = getattr(error, "response", None)
        return answer and (answer["ResponseMetadata"]["HTTPStatusCode"], answer["Error"]["Code"])


def test_rules_are_read_as_they_were_set(s3, bucket):
    rules = [
        rule(ID="a", Filter={"And": {"Prefix": "x/", "Tags": [{"Key": "k", "Value": "v"}], "ObjectSizeGreaterThan": 5}}),
        rule(ID="b", Filter={"Prefix": "y/"}, Status="Disabled", NoncurrentVersionExpiration={"NoncurrentDays": 3}),
        rule(ID="c", Filter={"Prefix": ""}, AbortIncompleteMultipartUpload={"DaysAfterInitiation": 7}),
    ]
    answer = set_rules(s3, bucket, *rules, TransitionDefaultMinimumObjectSize="varies_by_storage_class")
    assert answer["TransitionDefaultMinimumObjectSize"] == "varies_by_storage_class"
    shown = s3.get_bucket_lifecycle_configuration(Bucket=bucket)
    assert shown["Rules"] == rules
    assert shown["TransitionDefaultMinimumObjectSize"] == "varies_by_storage_class"
    s3.delete_bucket_lifecycle(Bucket=bucket)
    assert error_of(s3.get_bucket_lifecycle_configuration, Bucket=bucket) == (404, "NoSuchLifecycleConfiguration")


def test_what_cannot_be_a_rule_changes_nothing(s3, bucket):
    set_rules(s3, bucket, rule())
    for odd, owed in [
        (rule(ID="i" * 256), (400, "InvalidArgument")),
        (rule(Status="enabled"), (400, "MalformedXML")),
        (rule(Expiration={"Days": 0}), (400, "InvalidArgument")),
        (rule(Expiration={"Date": datetime(2026, 1, 1, 5, tzinfo=timezone.utc)}), (400, "InvalidArgument")),
        (rule(Transitions=[{"Days": 30, "StorageClass": "STANDARD"}]), (400, "MalformedXML")),
    ]:
        assert error_of_or_none(lambda: set_rules(s3, bucket, odd)) == owed
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == [rule()]


def test_an_answer_says_when_the_object_expires(s3, bucket):
    set_rules(s3, bucket, rule(ID="soon", Filter={"Prefix": "soon/"}))
    began = datetime.now(timezone.utc)
    answers = [
        s3.put_object(Bucket=bucket, Key="soon/k", Body=b"x"),
        s3.head_object(Bucket=bucket, Key="soon/k"),
        s3.get_object(Bucket=bucket, Key="soon/k"),
        s3.copy_object(Bucket=bucket, Key="soon/copy", CopySource=f"{bucket}/soon/k"),
    ]
    upload = s3.create_multipart_upload(Bucket=bucket, Key="soon/parts")
    named = {"Bucket": bucket, "Key": "soon/parts", "UploadId": upload["UploadId"]}
    part = s3.upload_part(**named, PartNumber=1, Body=b"x")
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    answers.append(s3.complete_multipart_upload(**named, MultipartUpload=parts))
    for answer in answers:
        date, name = re.fullmatch(r'expiry-date="(.+) GMT", rule-id="(.+)"', answer["Expiration"]).groups()
        expires = datetime.strptime(date, "%a, %d %b %Y %H:%M:%S").replace(tzinfo=timezone.utc)
        assert (expires.hour, expires.minute, expires.second, name) == (0, 0, 0, "soon")
        assert timedelta(days=1) <= expires - began <= timedelta(days=2)
    assert "Expiration" not in s3.put_object(Bucket=bucket, Key="later", Body=b"x")
