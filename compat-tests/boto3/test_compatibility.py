"""docs/reference/compatibility.md says what becomes of every operation in AWS's model of S3. It is written from the answers met here.

RINGFORT_WRITE_COMPATIBILITY=1 writes the page; without it, this test fails when the page is outdated.
"""

import os
from datetime import datetime, timedelta, timezone
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from harness.names import fresh_name

PAGE = Path(__file__).parents[2] / "docs" / "reference" / "compatibility.md"
HEAD = """# Compatibility

Every operation of S3's API, and whether Ringfort supports it. `compat-tests/boto3/test_compatibility.py` calls each of them and
writes this page. [S3 behaviour](s3.md) has the details and the differences from AWS.
[Differences from MinIO](minio.md) covers `mc` and MinIO's admin API.

| Operation | Supported |
|---|---|
"""
REFERENCE = "https://docs.aws.amazon.com/AmazonS3/latest/API/API_{}.html"

NOTHING_TO_READ = "partly: shows that there is none"
NOTHING_TO_DELETE = "partly: there is never anything to delete"
SHOWS_FIXED = "partly: shows the value that always applies"
TAKES_FIXED = "partly: accepts only the value that always applies"
ID = {"Id": "x"}
DESTINATION = {"Bucket": "arn:aws:s3:::other"}

# Settings: what AWS's names for them end in, a value that changes something, and one that changes nothing.
SETTINGS = [
    ("BucketAbac", {"AbacStatus": {"Status": "Enabled"}}, {"AbacStatus": {"Status": "Disabled"}}),
    (
        "BucketAccelerateConfiguration",
        {"AccelerateConfiguration": {"Status": "Enabled"}},
        {"AccelerateConfiguration": {"Status": "Suspended"}},
    ),
    ("BucketCors", {"CORSConfiguration": {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]}}, None),
    (
        "BucketDefaultStorageClass",
        {"DefaultStorageClassConfiguration": {"DefaultStorageClass": "INTELLIGENT_TIERING"}},
        {"DefaultStorageClassConfiguration": {"DefaultStorageClass": "STANDARD"}},
    ),
    (
        "BucketEncryption",
        {"ServerSideEncryptionConfiguration": {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}},
        None,
    ),
    (
        "BucketLogging",
        {"BucketLoggingStatus": {"LoggingEnabled": {"TargetBucket": "other", "TargetPrefix": "x"}}},
        {"BucketLoggingStatus": {}},
    ),
    ("BucketNotificationConfiguration", {"NotificationConfiguration": {}}, None),
    (
        "BucketOwnershipControls",
        {"OwnershipControls": {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}},
        {"OwnershipControls": {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}},
    ),
    (
        "BucketPolicy",
        {
            "Policy": '{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*",'
            '"Action":"s3:GetObjectTorrent","Resource":"arn:aws:s3:::BUCKET/*"}]}'
        },
        None,
    ),
    (
        "BucketRequestPayment",
        {"RequestPaymentConfiguration": {"Payer": "Requester"}},
        {"RequestPaymentConfiguration": {"Payer": "BucketOwner"}},
    ),
    ("BucketWebsite", {"WebsiteConfiguration": {"IndexDocument": {"Suffix": "index.html"}}}, None),
    (
        "PublicAccessBlock",
        {"PublicAccessBlockConfiguration": {"BlockPublicAcls": False}},
        {
            "PublicAccessBlockConfiguration": {
                "BlockPublicAcls": True,
                "IgnorePublicAcls": True,
                "BlockPublicPolicy": True,
                "RestrictPublicBuckets": True,
            }
        },
    ),
]

# Settings of which a bucket has several: the answer to a list shows whether there can be any.
LISTED = ("Analytics", "IntelligentTiering", "Inventory", "Metrics")


class Answers:
    """What the operations were answered with."""

    def __init__(self, s3):
        self.s3 = s3
        self.model = s3.meta.service_model
        self.supported = {}

    def call(self, operation, **params):
        """The answer, or its status and code."""
        try:
            return self.s3._make_api_call(operation, params), None
        except ClientError as error:
            answer = error.response
            return None, (answer["ResponseMetadata"]["HTTPStatusCode"], answer["Error"]["Code"])

    def yes(self, operation, **params):
        """An operation that does what it is asked."""
        answer, refusal = self.call(operation, **params)
        assert refusal is None, f"{operation}: {refusal}"
        self.supported.setdefault(operation, "yes")
        return answer

    def without(self, operation, what, **params):
        """What an operation that is supported refuses."""
        _, refusal = self.call(operation, **params)
        if refusal:
            assert refusal[0] == 501, f"{operation}: {refusal}"
            self.supported[operation] = f"partly: without {what}"

    def setting(self, name, bucket, value, same):
        value = {key: it.replace("BUCKET", bucket) if isinstance(it, str) else it for key, it in value.items()}
        answer = self.call("Put" + name, Bucket=bucket, **value)[1]
        is_there = answer is None
        assert is_there or answer[0] == 501, f"Put{name}: {answer}"
        keeps_same = not is_there and same and self.call("Put" + name, Bucket=bucket, **same)[1] is None
        self.supported["Put" + name] = "yes" if is_there else TAKES_FIXED if keeps_same else "no"
        read = SHOWS_FIXED if keeps_same else NOTHING_TO_READ
        for verb, partly in (("Get", read), ("Delete", NOTHING_TO_DELETE)):
            if verb + name in self.model.operation_names:
                status = (self.call(verb + name, Bucket=bucket)[1] or (200,))[0]
                self.supported[verb + name] = "yes" if is_there else "no" if status == 501 else partly

    def rest(self, bucket):
        """Everything else is refused as not supported, or says that there is nothing of the kind."""
        for operation in self.model.operation_names:
            model = self.model.operation_model(operation)
            if operation in self.supported or model.deprecated:
                continue
            answer = self.call(operation, **(made_up(model.input_shape, bucket) if model.input_shape else {}))[1]
            nothing = NOTHING_TO_DELETE if operation.startswith("Delete") else NOTHING_TO_READ
            said = {501: "no", 404: nothing}.get(answer and answer[0])
            assert said, f"{operation} is answered with {answer}: call it here as it is meant"
            self.supported[operation] = said


def made_up(shape, bucket, name=None):
    """A value that has all that the model asks for."""
    if shape.type_name == "structure":
        wanted = list(shape.members)[:1] if shape.is_tagged_union else shape.required_members
        return {name: made_up(shape.members[name], bucket, name) for name in wanted}
    if shape.type_name in ("list", "map"):
        return [made_up(shape.member, bucket)] if shape.type_name == "list" else {}
    if shape.type_name == "string":
        return bucket if name == "Bucket" else (shape.enum or ["x" * shape.metadata.get("min", 1)])[0]
    made = {"timestamp": datetime(2030, 1, 1, tzinfo=timezone.utc), "blob": b"x", "boolean": True}
    return made.get(shape.type_name, 1)


def use_objects(it, bucket):
    named = {"Bucket": bucket, "Key": "k"}
    it.yes("PutObject", **named, Body=b"body")
    for operation in ("HeadObject", "GetObject", "GetObjectAcl"):
        it.yes(operation, **named)
    it.yes("GetObjectAttributes", **named, ObjectAttributes=["ETag"])
    # It needs a tier: see faults/test_tiering.py.
    assert it.call("RestoreObject", **named, RestoreRequest={"Days": 1})[1] == (403, "InvalidObjectState")
    it.without("RestoreObject", "queries", **named, RestoreRequest={"Type": "SELECT"})
    source = {"Bucket": bucket, "Key": "copy", "CopySource": f"{bucket}/k"}
    it.yes("CopyObject", **source)
    tags = {"TagSet": [{"Key": "a", "Value": "b"}]}
    it.yes("PutObjectTagging", **named, Tagging=tags)
    it.yes("GetObjectTagging", **named)
    it.yes("DeleteObjectTagging", **named)
    for operation in ("ListObjects", "ListObjectsV2", "ListObjectVersions"):
        it.yes(operation, Bucket=bucket)


def use_uploads(it, bucket):
    named = {"Bucket": bucket, "Key": "parts"}
    upload = {**named, "UploadId": it.yes("CreateMultipartUpload", **named)["UploadId"]}
    part = it.yes("UploadPart", **upload, PartNumber=1, Body=b"x")
    it.yes("UploadPartCopy", **upload, PartNumber=2, CopySource=f"{bucket}/k")
    it.yes("ListParts", **upload)
    it.yes("GetPart", **upload, PartNumber=1)
    it.yes("ListMultipartUploads", Bucket=bucket)
    it.yes("CompleteMultipartUpload", **upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
    other = it.yes("CreateMultipartUpload", **named)
    it.yes("AbortMultipartUpload", **named, UploadId=other["UploadId"])


def use_acls(it, bucket):
    """ACLs count where objects belong to those who write them."""
    name, grant = fresh_name(), {"ACL": "public-read"}
    refusal = it.call("CreateBucket", Bucket=name, ObjectOwnership="ObjectWriter")[1]
    if refusal is None:
        it.call("PutPublicAccessBlock", Bucket=name, PublicAccessBlockConfiguration={"BlockPublicAcls": False})
        it.yes("PutObject", Bucket=name, Key="k", Body=b"x")
    for operation, key in (("PutBucketAcl", {}), ("PutObjectAcl", {"Key": "k"})):
        it.yes(operation, Bucket=bucket, **key, ACL="private")
        if refusal or it.call(operation, Bucket=name, **key, **grant)[1]:
            it.supported[operation] = "partly: accepts only ACLs that change nothing"


def use_locks(it):
    bucket = fresh_name()
    it.yes("CreateBucket", Bucket=bucket, ObjectLockEnabledForBucket=True)
    it.yes("PutObjectLockConfiguration", Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    it.yes("GetObjectLockConfiguration", Bucket=bucket)
    named = {"Bucket": bucket, "Key": "k"}
    it.yes("PutObject", **named, Body=b"x")
    soon = datetime.now(timezone.utc) + timedelta(minutes=1)
    it.yes("PutObjectRetention", **named, Retention={"Mode": "GOVERNANCE", "RetainUntilDate": soon})
    it.yes("GetObjectRetention", **named)
    it.without("PutObjectRetention", "event holds", **named, Retention={"EventHold": "ON"})
    it.yes("PutObjectLegalHold", **named, LegalHold={"Status": "OFF"})
    it.yes("GetObjectLegalHold", **named)
    # An enabled rule needs a remote: see faults/test_replication.py.
    rule = {"Prefix": "", "Status": "Disabled", "Destination": DESTINATION}
    it.setting("BucketReplication", bucket, {"ReplicationConfiguration": {"Role": "remote", "Rules": [rule]}}, None)


def use_bucket(it, bucket):
    it.yes("ListBuckets")
    # Its request cannot be told from that one, and there are no directory buckets.
    it.supported["ListDirectoryBuckets"] = "no"
    # Clients send it to a host of its own: that of Object Lambda.
    it.supported["WriteGetObjectResponse"] = "no"
    for operation in ("HeadBucket", "GetBucketLocation", "GetBucketAcl", "GetBucketVersioning", "GetBucketPolicyStatus"):
        it.yes(operation, Bucket=bucket)
    it.yes("PutBucketVersioning", Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    it.yes("PutBucketTagging", Bucket=bucket, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    it.yes("GetBucketTagging", Bucket=bucket)
    it.yes("DeleteBucketTagging", Bucket=bucket)
    rule = {"ID": "r", "Filter": {"Prefix": "x"}, "Status": "Enabled"}
    expires = {"Rules": [{**rule, "Expiration": {"Days": 1}}]}
    moves = {"Rules": [{**rule, "Transitions": [{"Days": 30, "StorageClass": "GLACIER"}]}]}
    it.yes("PutBucketLifecycleConfiguration", Bucket=bucket, LifecycleConfiguration=expires)
    it.yes("GetBucketLifecycleConfiguration", Bucket=bucket)
    it.yes("PutBucketLifecycleConfiguration", Bucket=bucket, LifecycleConfiguration=moves)
    it.yes("DeleteBucketLifecycle", Bucket=bucket)


def use_lists(it, bucket):
    for name in LISTED:
        one, many = f"Bucket{name}Configuration", f"ListBucket{name}Configurations"
        params = made_up(it.model.operation_model("Put" + one).input_shape, bucket)
        is_there = it.call("Put" + one, **params)[1] is None
        it.supported["Put" + one] = "yes" if is_there else "no"
        reads = ((many, NOTHING_TO_READ), ("Get" + one, NOTHING_TO_READ))
        for operation, partly in (*reads, ("Delete" + one, NOTHING_TO_DELETE)):
            params = {"Bucket": bucket} if operation == many else {"Bucket": bucket, **ID}
            status = (it.call(operation, **params)[1] or (200,))[0]
            it.supported[operation] = "yes" if is_there else "no" if status == 501 else partly


def delete_all(it, bucket, another):
    it.yes("DeleteObject", Bucket=bucket, Key="copy")
    it.yes("DeleteObjects", Bucket=bucket, Delete={"Objects": [{"Key": "k"}]})
    it.yes("DeleteBucket", Bucket=another)


def test_the_page_says_what_becomes_of_every_operation(s3, make_bucket, is_external):
    if is_external:
        pytest.skip("the page is about the server of this repository")
    it, bucket, another = Answers(s3), make_bucket(), make_bucket()
    use_bucket(it, bucket)
    use_objects(it, bucket)
    use_uploads(it, bucket)
    use_acls(it, bucket)
    use_locks(it)
    # Of settings that stand in each other's way, each has its own bucket.
    for name, value, same in SETTINGS:
        it.setting(name, make_bucket(), value, same)
    bridge = {"EventBridgeConfiguration": {}}
    it.without("PutBucketNotificationConfiguration", "EventBridge", Bucket=bucket, NotificationConfiguration=bridge)
    use_lists(it, bucket)
    delete_all(it, bucket, another)
    it.rest(bucket)
    rows = (f"| [{name}]({REFERENCE.format(name)}) | {said} |\n" for name, said in sorted(it.supported.items()))
    page = HEAD + "".join(rows)
    if os.environ.get("RINGFORT_WRITE_COMPATIBILITY"):
        PAGE.write_text(page)
    assert page == PAGE.read_text(), "docs/reference/compatibility.md is outdated: run this test with RINGFORT_WRITE_COMPATIBILITY=1"
