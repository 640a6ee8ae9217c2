"""Rate limits of access keys and buckets, as clients meet them."""

import json
import time

import boto3
import pytest
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError
from harness.clients import error_of, s3_client
from harness.cluster import Keys
from harness.names import fresh_name
from harness.process import wait_until

SLOW_DOWN = (503, "SlowDown")
MIB = 1 << 20


@pytest.fixture(autouse=True)
def own_processes(is_external):
    if is_external:
        pytest.skip("needs the admin API")


class LimitedKey:
    """An access key of its own, with a client for each gateway that tries once."""

    def __init__(self, cluster):
        self.cluster = cluster
        made = cluster.admin("key", "create", "--role", "admin")
        self.keys = Keys(made["access_key"], made["secret_key"])
        self.clients = [self.client(endpoint, 1) for endpoint in cluster.endpoints]

    def client(self, endpoint, attempts):
        return s3_client(endpoint, self.keys, retries={"total_max_attempts": attempts, "mode": "standard"})

    def limit(self, *words):
        return self.cluster.admin("key", "limit", self.keys.access_key, *words)


@pytest.fixture
def key(cluster):
    made = LimitedKey(cluster)
    yield made
    cluster.admin("key", "delete", made.keys.access_key)


def is_told_to_slow_down(call, **request):
    try:
        call(**request)
    except ClientError as e:
        assert (e.response["ResponseMetadata"]["HTTPStatusCode"], e.response["Error"]["Code"]) == SLOW_DOWN
        return True
    return False


def is_limited(client, bucket):
    """Whether one of a few requests in a row is told to slow down."""
    return any(is_told_to_slow_down(client.list_objects_v2, Bucket=bucket) for _ in range(5))


def count(cluster, whose, effect):
    name = f'ringfort_rate_limited_total{{effect="{effect}",of="{whose}"}}'
    return sum(cluster.metrics(gateway)[name] for gateway in cluster.gateways)


def test_a_key_over_its_limit_is_told_to_slow_down_and_others_are_not(cluster, s3, key, bucket):
    before = count(cluster, "key", "refused")
    assert not is_limited(key.clients[0], bucket)
    assert key.limit("--requests", "1") == {"requests": 1, "bytes": None}
    for client in key.clients:
        wait_until(lambda: is_limited(client, bucket), "the limit at a gateway", 10)
    assert count(cluster, "key", "refused") >= before + 2
    assert not is_limited(s3, bucket)
    # What is refused does nothing.
    while not is_told_to_slow_down(key.clients[0].put_object, Bucket=bucket, Key="k", Body=b"x"):
        s3.delete_object(Bucket=bucket, Key="k")
    assert "Contents" not in s3.list_objects_v2(Bucket=bucket)
    assert key.limit("--none") == {"requests": None, "bytes": None}
    for client in key.clients:
        wait_until(lambda: not is_limited(client, bucket), "no limit at a gateway", 10)


def test_temporary_credentials_have_the_limit_of_the_key_behind_them(cluster, s3, key, bucket):
    made = {"aws_access_key_id": key.keys.access_key, "aws_secret_access_key": key.keys.secret_key}
    endpoint = {"endpoint_url": cluster.endpoints[0], "region_name": "us-east-1"}
    once = Config(retries={"total_max_attempts": 1, "mode": "standard"}, s3={"addressing_style": "path"})
    sts = boto3.client("sts", **endpoint, **made)
    # Requests to IAM count, too.
    of_another = {"aws_access_key_id": cluster.keys.access_key, "aws_secret_access_key": cluster.keys.secret_key}
    iam = boto3.client("iam", **endpoint, **of_another)
    trust = {"Effect": "Allow", "Principal": {"AWS": "root"}, "Action": "sts:AssumeRole"}
    allowed = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
    documents = [json.dumps({"Version": "2012-10-17", "Statement": statement}) for statement in (trust, allowed)]
    role = iam.create_role(RoleName=fresh_name(), AssumeRolePolicyDocument=documents[0])["Role"]
    named = {"RoleName": role["RoleName"], "PolicyName": "s3"}
    iam.put_role_policy(**named, PolicyDocument=documents[1])
    answers = [sts.get_session_token(), sts.assume_role(RoleArn=role["Arn"], RoleSessionName="limited")]
    sessions = []
    for answer in answers:
        it = answer["Credentials"]
        credentials = {
            "aws_access_key_id": it["AccessKeyId"],
            "aws_secret_access_key": it["SecretAccessKey"],
            "aws_session_token": it["SessionToken"],
        }
        sessions.append(boto3.client("s3", **endpoint, **credentials, config=once))
    try:
        assert not any(is_limited(session, bucket) for session in sessions)
        key.limit("--requests", "1")
        for session in sessions:
            wait_until(lambda: is_limited(session, bucket), "the key's limit for its session", 10)
        assert not is_limited(s3, bucket)
    finally:
        key.limit("--none")
        iam.delete_role_policy(**named)
        iam.delete_role(RoleName=role["RoleName"])


def test_sdks_wait_and_try_again(cluster, key, bucket):
    key.limit("--requests", "1")
    patient = key.client(cluster.endpoints[0], 10)
    tries = lambda: patient.put_object(Bucket=bucket, Key="k", Body=b"x")["ResponseMetadata"]["RetryAttempts"]  # noqa: E731
    wait_until(tries, "a request that was tried again", 30, pause_seconds=0)


def test_a_buckets_limit_is_for_all_its_clients(cluster, s3, key, bucket, make_bucket):
    other = make_bucket()
    limit = {"requests": 1, "bytes": None}
    assert cluster.admin("bucket", "limit", bucket, "--requests", "1") == limit
    assert cluster.admin("bucket", "info", bucket)["rate_limit"] == limit
    for client in key.clients:
        wait_until(lambda: is_limited(client, bucket), "the bucket's limit at a gateway", 10)
        assert not is_limited(client, other)
    cluster.admin("bucket", "limit", bucket, "--none")
    wait_until(lambda: not is_limited(s3, bucket), "no limit", 10)


def test_large_bodies_are_slowed_down_in_both_directions(cluster, key, bucket):
    client, body = key.clients[0], bytes(range(256)) * (5 * MIB // 256)
    assert key.limit("--bytes", "2MiB") == {"requests": None, "bytes": 2 * MIB}

    def is_slowed(call):
        before = count(cluster, "key", "slowed")
        began = time.monotonic()
        call()
        took = time.monotonic() - began
        is_slowed = count(cluster, "key", "slowed") > before
        # 5 MiB, of which as much as in one second may pass at once.
        assert not is_slowed or took >= 1.5
        return is_slowed

    upload = lambda: client.put_object(Bucket=bucket, Key="k", Body=body)  # noqa: E731
    wait_until(lambda: is_slowed(upload), "a slow upload", 30)
    read = []
    assert is_slowed(lambda: read.append(client.get_object(Bucket=bucket, Key="k")["Body"].read()))
    assert read == [body]


def test_a_limit_that_lets_nothing_through_is_refused(cluster, key, bucket):
    for words in (("--requests", "0"), ("--bytes", "1000")):
        for command in (("bucket", "limit", bucket), ("key", "limit", key.keys.access_key)):
            with pytest.raises(AssertionError, match="the limit must be at least"):
                cluster.admin(*command, *words)
    assert cluster.admin("bucket", "info", bucket)["rate_limit"] == {"requests": None, "bytes": None}


def test_denied_requests_do_not_count_even_if_the_objects_decide(cluster, s3, key, bucket):
    s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls={"Rules": [{"ObjectOwnership": "ObjectWriter"}]})
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetBucketCORS", "Resource": f"arn:aws:s3:::{bucket}"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    config = Config(signature_version=UNSIGNED, retries={"total_max_attempts": 1})
    anonymous, owner = boto3.client("s3", endpoint_url=cluster.endpoints[0], region_name="us-east-1", config=config), key.clients[0]
    delete = {"Bucket": bucket, "Delete": {"Objects": [{"Key": "missing"}]}}
    cluster.admin("bucket", "limit", bucket, "--requests", "1")
    for name in ("k", "missing") * 3:
        assert error_of(anonymous.get_object, Bucket=bucket, Key=name) == (403, "AccessDenied")
        assert anonymous.delete_objects(**delete)["Errors"][0]["Code"] == "AccessDenied"
    owner.get_object(Bucket=bucket, Key="k")
    wait_until(lambda: is_told_to_slow_down(owner.get_object, Bucket=bucket, Key="k"), "the owner's reads count", 60)
    wait_until(lambda: is_told_to_slow_down(owner.delete_objects, **delete), "the owner's deletions count", 60)
    cluster.admin("bucket", "limit", bucket, "--requests", "none")


def test_an_accounts_limit_covers_the_keys_that_it_creates(cluster):
    account, bucket = fresh_name(), fresh_name()

    def new_client():
        made = cluster.admin("key", "create", "--role", "admin", "--owner", account)
        return s3_client(cluster.endpoints[0], Keys(made["access_key"], made["secret_key"]), retries={"total_max_attempts": 1})

    cluster.admin("account", "create", account)
    older = new_client()
    older.create_bucket(Bucket=bucket)
    cluster.admin("account", "limit", account, "--requests", "1")
    for client in (older, new_client()):
        wait_until(lambda: is_limited(client, bucket), "the limit", 30)  # noqa: B023
    cluster.admin("account", "limit", account, "--none")
    wait_until(lambda: not is_limited(older, bucket), "the end of the limit", 30)
    older.delete_bucket(Bucket=bucket)
