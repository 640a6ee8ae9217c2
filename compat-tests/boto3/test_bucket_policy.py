"""Bucket policies, requests without a signature, and the public access block."""

import json

import pytest
from botocore import UNSIGNED
from harness.clients import error_of, iam_client, s3_client
from harness.cluster import Keys
from harness.fetch import fetch

DENIED = (403, "AccessDenied")


def statement(bucket, actions, effect="Allow", principal="*", resource="/*", **more):
    return {
        "Sid": "one",
        "Effect": effect,
        "Principal": principal,
        "Action": actions,
        "Resource": f"arn:aws:s3:::{bucket}{resource}",
        **more,
    }


def put_policy(client, bucket, *statements):
    document = json.dumps({"Version": "2012-10-17", "Statement": statements})
    client.put_bucket_policy(Bucket=bucket, Policy=document)
    return document


@pytest.fixture(scope="module")
def nobody(cluster):
    return s3_client(cluster.endpoints[1], cluster.keys, signature_version=UNSIGNED)


@pytest.fixture(scope="module")
def guest_key(cluster, is_external):
    if is_external:
        pytest.skip("needs the admin API")
    cluster.admin("account", "create", "guests")
    return cluster.admin("key", "create", "--name", "visitor", "--role", "read-write", "--owner", "guests")


@pytest.fixture(scope="module")
def guest(cluster, guest_key):
    """A key of another account, through the other gateway."""
    return s3_client(cluster.endpoints[1], Keys(guest_key["access_key"], guest_key["secret_key"]))


def test_a_policy_lets_everybody_read(s3, nobody, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    assert error_of(nobody.get_object, Bucket=bucket, Key="a") == DENIED
    assert not s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
    document = put_policy(s3, bucket, statement(bucket, "s3:GetObject"))
    # It holds on the other gateway as soon as it is answered.
    assert nobody.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
    assert s3.get_bucket_policy(Bucket=bucket)["Policy"] == document
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
    for call, more in (
        (nobody.put_object, {"Key": "a", "Body": b"y"}), (nobody.delete_object, {"Key": "a"}), (nobody.list_objects_v2, {}),
        (nobody.get_object_tagging, {"Key": "a"}), (nobody.create_multipart_upload, {"Key": "a"}), (nobody.delete_bucket, {}),
    ):  # fmt: skip
        assert error_of(call, Bucket=bucket, **more) == DENIED
    # Who may not list the bucket does not learn what is not there.
    assert error_of(nobody.get_object, Bucket=bucket, Key="none") == DENIED
    s3.delete_bucket_policy(Bucket=bucket)
    assert error_of(nobody.get_object, Bucket=bucket, Key="a") == DENIED
    assert error_of(s3.get_bucket_policy, Bucket=bucket) == (404, "NoSuchBucketPolicy")
    assert s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"


def test_everybody_may_upload_where_a_policy_says_so(s3, nobody, bucket):
    put_policy(s3, bucket, statement(bucket, ["s3:PutObject", "s3:AbortMultipartUpload"], resource="/in/*"))
    nobody.put_object(Bucket=bucket, Key="in/a", Body=b"x" * 300_000)
    assert error_of(nobody.create_multipart_upload, Bucket=bucket, Key="in/b") == DENIED
    assert error_of(nobody.put_object, Bucket=bucket, Key="out", Body=b"x") == DENIED
    assert error_of(nobody.put_object, Bucket=bucket, Key="in/a", Body=b"x", Tagging="a=b") == DENIED
    assert error_of(nobody.list_buckets) == DENIED
    assert error_of(nobody.create_bucket, Bucket=bucket + "-2") == DENIED


def test_another_account_may_what_the_owner_allows(s3, guest, make_bucket):
    bucket, own = make_bucket(), make_bucket()
    for key in ("open/a", "shut/a"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"x")
    assert error_of(guest.get_object, Bucket=bucket, Key="open/a") == DENIED
    visitor = {"AWS": "arn:aws:iam::guests:user/visitor"}
    put_policy(
        s3, bucket, statement(bucket, "s3:GetObject", principal=visitor),
        statement(bucket, "s3:*", "Deny", {"AWS": "guests"}, "/shut/*"),
        statement(bucket, "s3:DeleteObject", principal={"AWS": "guests"}),
        statement(bucket, "s3:ListBucket", principal=visitor, resource="", Condition={"StringLike": {"s3:prefix": "open/*"}}),
    )  # fmt: skip
    put_policy(s3, own, statement(own, "s3:PutObject", principal=visitor))
    assert guest.get_object(Bucket=bucket, Key="open/a")["Body"].read() == b"x"
    assert error_of(guest.get_object, Bucket=bucket, Key="shut/a") == DENIED
    assert error_of(guest.get_object, Bucket=bucket, Key="open/none") == (404, "NoSuchKey")
    assert error_of(guest.get_object, Bucket=bucket, Key="none") == DENIED
    assert len(guest.list_objects_v2(Bucket=bucket, Prefix="open/")["Contents"]) == 1
    assert error_of(guest.list_objects_v2, Bucket=bucket) == DENIED
    # A copy needs both its source and its target.
    guest.copy_object(Bucket=own, Key="copy", CopySource={"Bucket": bucket, "Key": "open/a"})
    assert error_of(guest.copy_object, Bucket=own, Key="copy", CopySource={"Bucket": bucket, "Key": "shut/a"}) == DENIED
    assert error_of(guest.copy_object, Bucket=bucket, Key="copy", CopySource={"Bucket": bucket, "Key": "open/a"}) == DENIED
    # Each entry is decided by itself.
    entries = {"Objects": [{"Key": "open/a"}, {"Key": "shut/a"}]}
    answer = guest.delete_objects(Bucket=bucket, Delete=entries)
    assert [entry["Key"] for entry in answer["Deleted"]] == ["open/a"]
    assert [(entry["Key"], entry["Code"]) for entry in answer["Errors"]] == [("shut/a", "AccessDenied")]


def test_another_account_hands_its_uploads_to_the_owner(s3, guest, bucket):
    named = {"Bucket": bucket, "Key": "k"}
    put_policy(s3, bucket, statement(bucket, "s3:PutObject"))
    guest.put_object(**named, ACL="bucket-owner-full-control")
    guest.put_object(**named, GrantFullControl="id=root")
    assert error_of(guest.put_object, **named, ACL="public-read") == DENIED
    assert error_of(guest.put_object_acl, **named, ACL="bucket-owner-full-control") == DENIED
    put_policy(s3, bucket, statement(bucket, "s3:PutObject*"))
    assert error_of(guest.put_object, **named, ACL="private") == (400, "AccessControlListNotSupported")
    put_policy(s3, bucket, statement(bucket, "s3:GetObject"))
    assert error_of(guest.put_object, **named, ACL="bucket-owner-full-control") == DENIED


def test_a_user_without_policies_hands_its_uploads_to_the_owner(cluster, s3, bucket):
    iam = iam_client(cluster.endpoints[0], cluster.keys)
    iam.create_user(UserName=bucket)
    key = iam.create_access_key(UserName=bucket)["AccessKey"]
    user = s3_client(cluster.endpoints[0], Keys(key["AccessKeyId"], key["SecretAccessKey"]))
    put_policy(s3, bucket, {**statement(bucket, "s3:PutObject"), "Principal": {"AWS": iam.get_user(UserName=bucket)["User"]["Arn"]}})
    user.put_object(Bucket=bucket, Key="k", ACL="bucket-owner-full-control")
    assert error_of(user.put_object, Bucket=bucket, Key="k", ACL="public-read") == DENIED
    iam.delete_access_key(UserName=bucket, AccessKeyId=key["AccessKeyId"])
    iam.delete_user(UserName=bucket)


def test_tags_decide(s3, guest, bucket):
    for key, level in (("a", "public"), ("b", "private")):
        s3.put_object(Bucket=bucket, Key=key, Body=b"x", Tagging=f"level={level}")
    there = {"StringEquals": {"s3:ExistingObjectTag/level": "public"}}
    new = {"StringEquals": {"s3:RequestObjectTag/level": "public"}}
    put_policy(s3, bucket, statement(bucket, "s3:GetObject", Condition=there),
               statement(bucket, ["s3:PutObject", "s3:PutObjectTagging"], Condition=new))  # fmt: skip
    assert guest.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
    assert error_of(guest.get_object, Bucket=bucket, Key="b") == DENIED
    guest.put_object(Bucket=bucket, Key="c", Body=b"x", Tagging="level=public")
    assert error_of(guest.put_object, Bucket=bucket, Key="d", Body=b"x", Tagging="level=private") == DENIED
    tags = [{"TagSet": [{"Key": "level", "Value": value}]} for value in ("public", "private")]
    guest.put_object_tagging(Bucket=bucket, Key="b", Tagging=tags[0])
    assert error_of(guest.put_object_tagging, Bucket=bucket, Key="b", Tagging=tags[1]) == DENIED


def test_tags_of_objects_have_a_case(s3, guest, bucket):
    clean = {"StringEquals": {"s3:ExistingObjectTag/Scan": "clean"}}
    put_policy(s3, bucket, statement(bucket, ["s3:GetObject", "s3:GetObjectTagging"], Condition=clean))
    for key, tag in (("a", "Scan"), ("b", "scan")):
        s3.put_object(Bucket=bucket, Key=key, Body=b"x", Tagging=f"{tag}=clean")
    for read in (guest.get_object, guest.get_object_tagging, guest.get_object_attributes):
        more = {"ObjectAttributes": ["ETag"]} if read == guest.get_object_attributes else {}
        assert error_of(read, Bucket=bucket, Key="b", **more) == DENIED
    assert guest.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
    assert guest.get_object_tagging(Bucket=bucket, Key="a")["TagSet"] == [{"Key": "Scan", "Value": "clean"}]
    assert error_of(guest.copy_object, Bucket=bucket, Key="c", CopySource={"Bucket": bucket, "Key": "b"}) == DENIED
    assert error_of(guest.get_object, Bucket=bucket, Key="none") == DENIED


def test_nobody_else_says_who_may_use_a_bucket(cluster, s3, nobody, bucket, guest_key):
    stranger = cluster.admin("key", "create", "--role", "admin", "--owner", guest_key["owner"])
    stranger = s3_client(cluster.endpoints[1], Keys(stranger["access_key"], stranger["secret_key"]))
    everything = statement(bucket, "s3:*", resource="*")
    put_policy(s3, bucket, everything)
    block = {"PublicAccessBlockConfiguration": {"RestrictPublicBuckets": True}}
    rules = {"OwnershipControls": {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}}
    for other in (nobody, stranger):
        other.put_object(Bucket=bucket, Key="a", Body=b"x")
        for call, more in (
            (other.get_bucket_policy, {}), (other.delete_bucket_policy, {}), (other.put_public_access_block, block),
            (other.delete_public_access_block, {}), (other.put_bucket_ownership_controls, rules),
            (other.put_bucket_policy, {"Policy": json.dumps({"Statement": everything})}),
        ):  # fmt: skip
            assert error_of(call, Bucket=bucket, **more) == DENIED, call


def test_an_owner_is_bound_by_its_policy_and_can_undo_it(s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    put_policy(s3, bucket, statement(bucket, "s3:*", "Deny", resource="*"))
    assert error_of(s3.get_object, Bucket=bucket, Key="a") == DENIED
    assert error_of(s3.list_objects_v2, Bucket=bucket) == DENIED
    assert "Deny" in s3.get_bucket_policy(Bucket=bucket)["Policy"]
    s3.delete_bucket_policy(Bucket=bucket)
    assert s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"


def test_a_wrong_policy_changes_nothing(s3, nobody, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    put_policy(s3, bucket, statement(bucket, "s3:GetObject"))
    for wrong, place in (
        ('{"Version": "2012-10-17",\n "Statement": []}', "line 2, column 15"),
        (json.dumps({"Statement": statement(bucket, "s3:GetObjct")}), "s3:GetObjct"),
        (json.dumps({"Statement": statement("another", "s3:*")}), "not a resource of this bucket"),
        (json.dumps({"Statement": statement(bucket, "s3:*"), "Id": "x" * 20_480}), "20480 bytes"),
    ):
        with pytest.raises(s3.exceptions.ClientError) as refused:
            s3.put_bucket_policy(Bucket=bucket, Policy=wrong)
        error = refused.value.response["Error"]
        assert error["Code"] == "MalformedPolicy" and place in error["Message"]
    assert nobody.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"


def test_the_public_access_block_goes_before_policies(s3, nobody, guest, bucket):
    names = ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")

    def block(*on):
        block = {name: name in on for name in names}
        s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=block)
        assert s3.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"] == block

    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    block("BlockPublicPolicy")
    public = statement(bucket, "s3:GetObject")
    with pytest.raises(s3.exceptions.ClientError) as refused:
        put_policy(s3, bucket, public)
    assert refused.value.response["Error"]["Code"] == "AccessDenied"
    put_policy(s3, bucket, statement(bucket, "s3:GetObject", principal={"AWS": "guests"}))
    s3.delete_public_access_block(Bucket=bucket)
    assert error_of(s3.get_public_access_block, Bucket=bucket) == (404, "NoSuchPublicAccessBlockConfiguration")
    put_policy(s3, bucket, public)
    assert nobody.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
    block("RestrictPublicBuckets")
    for other in (nobody, guest):
        assert error_of(other.get_object, Bucket=bucket, Key="a") == DENIED
    assert s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"


def test_an_explanation_names_what_it_cannot_know(cluster, s3, bucket):
    tag, tls = "s3:existingobjecttag/class", "aws:securetransport"
    put_policy(
        s3, bucket, statement(bucket, "s3:GetObject", "Deny", Condition={"StringEquals": {tag: "secret"}}),
        statement(bucket, "s3:GetObject", "Deny", Condition={"Bool": {tls: "false"}}),
    )  # fmt: skip

    def explain(*conditions):
        asked = ("--action", "s3:GetObject", "--access-key", cluster.keys.access_key)
        told = cluster.admin("policy", "explain", f"{bucket}/a", *asked, *(f"--condition={it}" for it in conditions))
        return told["is_allowed"], told["depends_on"]

    assert explain() == (False, [tls])
    assert explain(f"{tls}=true") == (True, [tag])
    assert explain(f"{tls}=true", f"{tag}=open") == (True, [])
    assert explain(f"{tag}=secret") == (False, [])


def test_a_decision_is_explained(cluster, s3, guest_key, bucket):
    put_policy(
        s3, bucket, statement(bucket, "s3:GetObject", Condition={"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}),
        statement(bucket, "s3:*", "Deny", {"AWS": "guests"}, "/shut/*"),
    )  # fmt: skip

    def explain(key, *more):
        told = cluster.admin("policy", "explain", f"{bucket}/{key}", "--action", "s3:GetObject", *more)
        return told["is_allowed"], told["reason"], [one["applies"] for one in told["statements"]]

    inside = ("--condition", "aws:SourceIp=10.1.2.3")
    is_allowed, reason, applies = explain("a", *inside)
    assert is_allowed and reason.startswith("statement 1 ") and applies == [True, False]
    assert explain("a")[:2] == (False, "nothing allows it")
    is_allowed, reason, applies = explain("shut/a", "--access-key", guest_key["access_key"], *inside)
    assert not is_allowed and reason.startswith("statement 2 ") and applies == [True, True]
    own = explain("a", "--access-key", cluster.keys.access_key)
    assert own[:2] == (True, "the access key's own rights allow it")
    s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls={"Rules": [{"ObjectOwnership": "ObjectWriter"}]})
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
    told = cluster.admin("policy", "explain", bucket, "--action", "s3:ListBucket")
    assert (told["is_allowed"], told["reason"]) == (True, "an access list allows it")
    assert explain("a")[1] == "nothing allows it; the object's ACL was not read, and can change this"


def test_a_proxy_that_is_not_trusted_opens_no_local_bucket(cluster, is_external, s3, bucket):
    if is_external:
        pytest.skip("needs a local gateway that trusts no proxy")
    s3.put_object(Bucket=bucket, Key="doc", Body=b"internal")
    put_policy(s3, bucket, statement(bucket, "s3:GetObject", Condition={"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}))
    url = f"{cluster.endpoints[0]}/{bucket}/doc"
    assert fetch("GET", url)[:2] == (200, b"internal")
    for header in ({"X-Forwarded-For": "203.0.113.9"}, {"Forwarded": "for=127.0.0.1"}, {"X-Real-IP": "203.0.113.9"}):
        assert fetch("GET", url, headers=header)[0] == 403, header
    assert "--trusted-proxy" in cluster.gateways[0].log_with("whose client is unknown")
