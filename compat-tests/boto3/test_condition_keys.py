"""Condition keys describe what a request really does, whatever else the client adds to it."""

import json
from datetime import datetime, timedelta, timezone

import pytest
from harness import forms
from harness.clients import error_of, iam_client, s3_client
from harness.fetch import fetch
from harness.names import fresh_name

DENIED = (403, "AccessDenied")


def put_policy(s3, bucket, effect, action, condition):
    resources = [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]
    statement = {"Effect": effect, "Principal": "*", "Action": action, "Resource": resources, "Condition": condition}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": statement}))


def test_a_policy_limits_retentions_and_legal_holds(s3, make_bucket):
    def retention(days):
        return {"Mode": "GOVERNANCE", "RetainUntilDate": datetime.now(timezone.utc) + timedelta(days=days)}

    bucket = make_bucket(ObjectLockEnabledForBucket=True)
    named = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**named)
    put_policy(s3, bucket, "Deny", "s3:PutObjectRetention", {"NumericGreaterThan": {"s3:object-lock-remaining-retention-days": 10}})
    assert error_of(s3.put_object_retention, **named, Retention=retention(11)) == DENIED
    assert error_of(s3.put_object, **named, **{f"ObjectLock{name}": value for name, value in retention(11).items()}) == DENIED
    s3.put_object_retention(**named, Retention=retention(9))
    s3.put_object_retention(**named, Retention={}, BypassGovernanceRetention=True)
    put_policy(s3, bucket, "Deny", "s3:PutObjectLegalHold", {"StringEquals": {"s3:object-lock-legal-hold": "ON"}})
    assert error_of(s3.put_object_legal_hold, **named, LegalHold={"Status": "ON"}) == DENIED
    s3.put_object_legal_hold(**named, LegalHold={"Status": "OFF"})


def test_a_prefix_counts_only_in_listings(cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="private")
    put_policy(s3, bucket, "Allow", ["s3:ListBucket", "s3:GetObject"], {"StringEquals": {"s3:prefix": "public"}})
    assert fetch("GET", f"{cluster.endpoints[0]}/{bucket}?prefix=public")[0] == 200
    assert fetch("GET", f"{cluster.endpoints[0]}/{bucket}/private?prefix=public")[0] == 403


def test_a_header_that_is_not_ascii_counts(s3, bucket):
    s3.put_object(Bucket=bucket, Key="k")
    put_policy(s3, bucket, "Deny", "s3:GetObject", {"StringLike": {"aws:UserAgent": "crawler*"}})
    url = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "k"})
    assert [fetch("GET", url, None, {"User-Agent": name.encode()})[0] for name in ("café", "crawler é")] == [200, 403]


def test_forms_have_a_signature_version_and_age(cluster, s3, bucket, is_external):
    if is_external:
        pytest.skip("needs a gateway that allows Signature Version 2")
    old = s3_client(cluster.endpoints[1], cluster.keys, signature_version="s3")
    for condition in ({"StringEquals": {"s3:signatureversion": "AWS"}}, {"NumericGreaterThanIfExists": {"s3:signatureAge": 900_000}}):
        put_policy(s3, bucket, "Deny", "s3:PutObject", condition)
        assert [forms.send(**client.generate_presigned_post(bucket, "k"))[0] for client in (s3, old)] == [204, 403]


def test_a_version_2_url_escapes_no_limit_on_its_age(cluster, s3, bucket, is_external):
    if is_external:
        pytest.skip("needs a gateway that allows Signature Version 2")
    old = s3_client(cluster.endpoints[1], cluster.keys, signature_version="s3")
    place = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**place)
    put_policy(s3, bucket, "Deny", "s3:GetObject", {"NumericGreaterThan": {"s3:signatureAge": 900_000}})
    assert [fetch("GET", client.generate_presigned_url("get_object", place))[0] for client in (s3, old)] == [200, 403]
    old.head_object(**place)


def test_an_account_matches_by_name_and_by_number(cluster, s3, bucket, is_external):
    if is_external:
        pytest.skip("needs the IAM API")
    number = iam_client(cluster.endpoints[0], cluster.keys).create_user(UserName=fresh_name())["User"]["Arn"].split(":")[4]
    for account in ("root", number):
        values = dict.fromkeys(("aws:PrincipalAccount", "aws:ResourceAccount", "s3:ResourceAccount"), account)
        values["aws:PrincipalArn"] = f"arn:aws:iam::{account}:user/root"
        put_policy(s3, bucket, "Deny", "s3:PutObject", {"StringEquals": values})
        assert error_of(s3.put_object, Bucket=bucket, Key="k") == DENIED
        put_policy(s3, bucket, "Deny", "s3:PutObject", {"StringNotEquals": {"aws:PrincipalAccount": account}})
        s3.put_object(Bucket=bucket, Key="k")
