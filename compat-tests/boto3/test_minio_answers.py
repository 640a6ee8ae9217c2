"""What MinIO's SDKs send and parse. The long tests in sdks/minio compare all of it with a real MinIO."""

import json
import urllib.request

import pytest
from botocore.exceptions import ClientError
from harness.clients import error_of, s3_client
from minio import Minio
from minio.versioningconfig import VersioningConfig


@pytest.fixture
def sdk(cluster):
    return Minio(cluster.endpoints[0].removeprefix("http://"), cluster.keys.access_key, cluster.keys.secret_key, secure=False)


@pytest.fixture
def disguised(cluster):
    return s3_client(cluster.endpoints[0], cluster.keys, user_agent="MinIO (linux; x64) minio-js/8.0.7")


def test_only_minios_clients_get_its_answers(s3, disguised, bucket):
    named, default = {"Bucket": bucket}, {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 9}}
    s3.put_bucket_lifecycle_configuration(**named, LifecycleConfiguration={"Rules": [rule]})
    s3.put_bucket_encryption(**named, ServerSideEncryptionConfiguration={"Rules": [default]})
    etag = s3.put_object(**named, Key="a")["ETag"]

    def answers(client):
        with pytest.raises(ClientError) as missing:
            client.head_object(**named, Key="missing")
        return [
            client.put_bucket_tagging(**named, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})["ResponseMetadata"]["HTTPStatusCode"],
            client.delete_bucket_replication(**named)["ResponseMetadata"]["HTTPStatusCode"],
            client.get_bucket_lifecycle_configuration(**named)["Rules"][0]["Filter"],
            client.get_bucket_encryption(**named)["ServerSideEncryptionConfiguration"]["Rules"][0],
            client.copy_object(**named, Key="b", CopySource=f"{bucket}/a")["ResponseMetadata"]["HTTPHeaders"].get("etag"),
            missing.value.response["ResponseMetadata"]["HTTPHeaders"].get("x-minio-error-code"),
        ]

    assert answers(s3) == [204, 204, {}, default | {"BucketKeyEnabled": False}, None, None]
    assert answers(disguised) == [200, 200, {"Prefix": ""}, default, etag, "NoSuchKey"]


def test_a_block_on_customer_keys_is_no_default_encryption(s3, disguised, bucket):
    rule = {"BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]}}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    assert error_of(disguised.get_bucket_encryption, Bucket=bucket) == (404, "ServerSideEncryptionConfigurationNotFoundError")


def test_options_of_versioning_may_be_named_if_they_are_off(sdk, bucket):
    for wanted in {"mfa_delete": "Enabled"}, {"excluded_prefixes": ["false"]}:
        with pytest.raises(Exception, match="NotImplemented"):
            sdk.set_bucket_versioning(bucket, VersioningConfig("Enabled", **wanted))
    sdk.set_bucket_versioning(bucket, VersioningConfig("Enabled", "Disabled"))
    assert sdk.get_bucket_versioning(bucket).status == "Enabled"


def test_a_listener_gets_only_the_metadata_that_it_may_read(cluster, s3, bucket):
    allowed = {"s3:ListenBucketNotification": bucket, "s3:ListBucket": bucket, "s3:GetObject": f"{bucket}/public"}
    rules = [{"Effect": "Allow", "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::{it}"} for action, it in allowed.items()]
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": rules}))
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"{cluster.endpoints[0]}/{bucket}?events=s3:ObjectCreated:*") as lines:
        for key in "public", "private":
            s3.put_object(Bucket=bucket, Key=key, Metadata={"colour": "red"})
        seen = {}
        while len(seen) < 2:
            # minio-java hands each line to the program, so none may be without an event.
            described = json.loads(lines.readline())["Records"][0]["s3"]["object"]
            seen[described["key"]] = described.get("userMetadata", {}).get("X-Amz-Meta-Colour")
    assert seen == {"public": "red", "private": None}


def test_a_listing_has_the_metadata_of_large_objects(s3, sdk, bucket):
    s3.put_object(Bucket=bucket, Key="large", Body=bytes(2 << 20), Metadata={"colour": "red"})
    assert [it.metadata.get("X-Amz-Meta-Colour") for it in sdk.list_objects(bucket, include_user_meta=True)] == ["red"]
