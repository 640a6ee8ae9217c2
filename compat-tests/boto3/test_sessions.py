"""Temporary credentials: roles that are assumed, sessions on every gateway, and people whom an OpenID Connect provider knows."""

import json
import os
import shutil
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

import pytest
from botocore import UNSIGNED
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from harness.clients import client_of, error_of
from harness.cluster import REGION, Keys, http_status
from harness.names import fresh_name
from harness.oidc import EcKey, Provider, RsaKey, SharedSecret
from harness.ports import free_ports
from harness.process import ManagedProcess, wait_until

DENIED = (403, "AccessDenied")
READY_SECONDS = 60


def client(service, endpoint, keys=None, **config):
    """`keys`: those of `Keys`, or the credentials of an answer of STS."""
    if isinstance(keys, Keys):
        keys = {"AccessKeyId": keys.access_key, "SecretAccessKey": keys.secret_key}
    keys = keys or {}
    retries = {"max_attempts": 5, "mode": "standard"}
    config = {"retries": retries, "proxies": {}, "s3": {"addressing_style": "path"}, **config}
    if service == "s3":
        config.setdefault("signature_version", "s3v4")
    return client_of(
        service, endpoint_url=endpoint, region_name=REGION, config=Config(**config),
        aws_access_key_id=keys.get("AccessKeyId"), aws_secret_access_key=keys.get("SecretAccessKey"),
        aws_session_token=keys.get("SessionToken"),
    )  # fmt: skip


def policy(*statements):
    statements = [{"Effect": "Allow", **statement} for statement in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def trust(principal, action="sts:AssumeRole", **more):
    return policy({"Principal": principal, "Action": action, **more})


READ = policy({"Action": ["s3:GetObject", "s3:ListBucket", "s3:ListAllMyBuckets"], "Resource": "*"})


@pytest.fixture(scope="module")
def iam(cluster, is_external):
    if is_external:
        pytest.skip("needs the admin API")
    return client("iam", cluster.endpoints[0], cluster.keys)


@pytest.fixture
def make_role(iam):
    made = []

    def make(trusted, **policies):
        name = fresh_name()
        role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trusted)["Role"]
        made.append((name, list(policies)))
        for policy_name, document in policies.items():
            iam.put_role_policy(RoleName=name, PolicyName=policy_name, PolicyDocument=document)
        return role

    yield make
    for name, policies in made:
        try:
            for policy_name in policies:
                iam.delete_role_policy(RoleName=name, PolicyName=policy_name)
            iam.delete_role(RoleName=name)
        except iam.exceptions.NoSuchEntityException:
            pass


@pytest.fixture(scope="module")
def sts(cluster):
    return client("sts", cluster.endpoints[0], cluster.keys)


def session_arn(role, session="monday"):
    return f"arn:aws:sts::{role['Arn'].split(':')[4]}:assumed-role/{role['RoleName']}/{session}"


def assume(sts, role, **more):
    return sts.assume_role(RoleArn=role["Arn"], RoleSessionName="monday", **more)


def test_a_session_may_what_its_role_may_on_every_gateway(cluster, s3, sts, bucket, make_role):
    role = make_role(trust({"AWS": "root"}), read=READ)
    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    answer = assume(sts, role)
    assert answer["AssumedRoleUser"] == {"Arn": session_arn(role), "AssumedRoleId": f"{role['RoleId']}:monday"}
    left = answer["Credentials"]["Expiration"].timestamp() - time.time()
    assert 0 < left <= 3600 + 60
    for endpoint in cluster.endpoints:
        session = client("s3", endpoint, answer["Credentials"])
        assert session.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
        assert [entry["Key"] for entry in session.list_objects_v2(Bucket=bucket)["Contents"]] == ["a"]
        assert bucket in [entry["Name"] for entry in session.list_buckets()["Buckets"]]
        assert error_of(session.put_object, Bucket=bucket, Key="b", Body=b"y") == DENIED
        assert error_of(session.delete_object, Bucket=bucket, Key="a") == DENIED
        removed = session.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "a"}]})
        assert [entry["Code"] for entry in removed["Errors"]] == ["AccessDenied"]
        assert error_of(session.create_bucket, Bucket=fresh_name()) == DENIED
        assert error_of(session.delete_bucket_policy, Bucket=bucket) == DENIED
        url = session.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "a"})
        assert "X-Amz-Security-Token" in url
        assert urllib.request.urlopen(url, timeout=60).read() == b"x"


def test_a_session_posts_a_form(cluster, s3, sts, bucket, make_role):
    role = make_role(trust({"AWS": "root"}), write=policy({"Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{bucket}/in/*"}))
    session = client("s3", cluster.endpoints[1], assume(sts, role)["Credentials"])
    for key, status in (("in/a", 204), ("out", 403)):
        post = session.generate_presigned_post(bucket, key)
        parts = [*post["fields"].items(), ("file", "x")]
        body = "".join(f'--b\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in parts)
        request = urllib.request.Request(post["url"], (body + "--b--\r\n").encode(), {"Content-Type": "multipart/form-data; boundary=b"})
        try:
            assert urllib.request.urlopen(request, timeout=60).status == status
        except urllib.error.HTTPError as refused:
            assert refused.code == status, refused.read()
    assert s3.get_object(Bucket=bucket, Key="in/a")["Body"].read() == b"x"


def test_a_session_policy_leaves_no_more_than_it_allows(cluster, s3, sts, bucket, make_role):
    role = make_role(trust({"AWS": "root"}), read=READ)
    for key in ("open/a", "shut/a"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"x")
    narrow = policy({"Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}/open/*"})
    session = client("s3", cluster.endpoints[1], assume(sts, role, Policy=narrow)["Credentials"])
    assert session.get_object(Bucket=bucket, Key="open/a")["Body"].read() == b"x"
    assert error_of(session.get_object, Bucket=bucket, Key="shut/a") == DENIED
    # It adds nothing to what the role may.
    assert error_of(session.put_object, Bucket=bucket, Key="open/b", Body=b"y") == DENIED


def test_a_trust_policy_decides_who_may_assume_a_role(cluster, sts, make_role):
    elsewhere = cluster.admin("account", "create", fresh_name())["owner"]
    reader, stranger = (
        cluster.admin("key", "create", "--name", name, "--role", role, "--owner", owner)
        for name, role, owner in (("reader", "read-only", "root"), ("stranger", "admin", elsewhere))
    )
    clients = [client("sts", cluster.endpoints[1], Keys(key["access_key"], key["secret_key"])) for key in (reader, stranger)]
    own, foreign = clients
    named = make_role(trust({"AWS": "arn:aws:iam::root:user/reader"}))
    assert assume(own, named)["Credentials"]["SessionToken"]
    assert error_of(assume, foreign, named) == DENIED
    # What is left to the account, an administrator of it may.
    everyone = make_role(trust({"AWS": "root"}))
    assert assume(sts, everyone)["Credentials"]["SessionToken"]
    assert error_of(assume, own, everyone) == DENIED
    third_party = make_role(
        trust({"AWS": stranger["owner"]}, Condition={"StringEquals": {"sts:ExternalId": "77", "sts:RoleSessionName": "monday"}})
    )
    assert assume(foreign, third_party, ExternalId="77")["Credentials"]["SessionToken"]
    assert error_of(assume, foreign, third_party, ExternalId="88") == DENIED
    assert error_of(assume, foreign, third_party) == DENIED
    missing = {"Arn": "arn:aws:iam::root:role/" + fresh_name()}
    assert error_of(assume, sts, missing) == DENIED
    for key in (reader, stranger):
        cluster.admin("key", "delete", key["access_key"])


def test_a_role_for_people_of_a_provider_is_not_for_keys(sts, make_role):
    federated = make_role(trust({"Federated": "idp.example.com"}, "sts:AssumeRoleWithWebIdentity"))
    assert error_of(assume, sts, federated) == DENIED


def test_a_session_assumes_the_next_role_for_an_hour_at_most(cluster, sts, iam, make_role):
    first = make_role(trust({"AWS": "root"}), on=policy({"Action": "sts:AssumeRole", "Resource": "*"}))
    second = make_role(trust({"AWS": first["Arn"]}))
    iam.update_role(RoleName=second["RoleName"], MaxSessionDuration=7200)
    session = client("sts", cluster.endpoints[1], assume(sts, first)["Credentials"])
    assert assume(session, second, DurationSeconds=3600)["Credentials"]
    assert error_of(assume, session, second, DurationSeconds=3601) == (400, "ValidationError")


def test_an_account_without_access_keys_has_roles(cluster, sts, tmp_path):
    account, name = fresh_name(), fresh_name()
    files = {"trust": trust({"AWS": "root"}), "all": policy({"Action": "*", "Resource": "*"}), "wrong": "{"}
    for file, document in files.items():
        (tmp_path / file).write_text(document)
    create = ["role", "create", name, "--account", account, "--trust", tmp_path / "trust", "--policy", tmp_path / "all"]
    first = cluster.admin("account", "create", account)
    # Nothing is left of a role that lacks a policy: its name is free.
    with pytest.raises(AssertionError, match="exited 1"):
        cluster.admin(*create, "--policy", tmp_path / "wrong")
    (tmp_path / "deny").write_text(policy({"Effect": "Deny", "Action": "s3:PutObject", "Resource": "*"}))
    role = cluster.admin(*create, "--policy", tmp_path / "deny")
    assert [entry["name"] for entry in role["policies"]] == ["all", "deny"]
    cluster.admin("key", "delete", first["access_key"])
    for arn in (role["arn"], f"arn:aws:iam::{account}:role/{name}"):
        credentials = sts.assume_role(RoleArn=arn, RoleSessionName="monday")["Credentials"]
        session = client("s3", cluster.endpoints[1], credentials)
        bucket = fresh_name()
        session.create_bucket(Bucket=bucket)
        assert error_of(session.put_object, Bucket=bucket, Key="a", Body=b"x") == DENIED
        session.delete_bucket(Bucket=bucket)
    cluster.admin("role", "delete", name, "--account", account)


@pytest.mark.parametrize("name", [".", ".."])
def test_admin_commands_reach_accounts_and_roles_named_with_dots(cluster, tmp_path, name):
    (tmp_path / "trust").write_text(trust({"AWS": "root"}))
    (tmp_path / "all").write_text(policy({"Action": "*", "Resource": "*"}))
    cluster.admin("account", "create", name)
    role = cluster.admin("role", "create", name, "--account", name, "--trust", tmp_path / "trust", "--policy", tmp_path / "all")
    assert cluster.admin("role", "show", name, "--account", name)["arn"] == role["arn"]
    cluster.admin("role", "delete", name, "--account", name)


def test_bucket_policies_name_roles_and_sessions(cluster, s3, sts, bucket, make_role):
    role = make_role(trust({"AWS": "root"}))
    session = client("s3", cluster.endpoints[1], assume(sts, role)["Credentials"])
    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    assert error_of(session.get_object, Bucket=bucket, Key="a") == DENIED
    objects = {"Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    by_role = {"Principal": {"AWS": role["Arn"]}}
    by_session = {"Principal": {"AWS": session_arn(role)}}
    by_condition = {"Principal": "*", "Condition": {"StringLike": {"aws:userid": f"{role['RoleId']}:mon*", "aws:PrincipalArn": role["Arn"]}}}
    for allowed in (by_role, by_session, by_condition):
        s3.put_bucket_policy(Bucket=bucket, Policy=policy({**objects, **allowed}))
        assert session.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x", allowed
    other = {"Principal": {"AWS": session_arn(role, "tuesday")}}
    s3.put_bucket_policy(Bucket=bucket, Policy=policy({**objects, **other}))
    assert error_of(session.get_object, Bucket=bucket, Key="a") == DENIED


def test_everybody_learns_who_they_are(cluster, sts, make_role):
    identity = sts.get_caller_identity()
    role = make_role(trust({"AWS": "root"}))
    account = role["Arn"].split(":")[4]
    assert (identity["Account"], identity["UserId"]) == (account, cluster.keys.access_key)
    assert identity["Arn"].startswith(f"arn:aws:iam::{account}:user/")
    session = client("sts", cluster.endpoints[1], assume(sts, role)["Credentials"])
    identity = session.get_caller_identity()
    assert identity["Arn"] == session_arn(role)
    assert identity["UserId"] == f"{role['RoleId']}:monday"
    nobody = client("sts", cluster.endpoints[0], signature_version=UNSIGNED)
    assert error_of(nobody.get_caller_identity)[0] == 403


def test_a_key_gets_temporary_credentials_with_its_own_rights(cluster, s3, bucket):
    made = cluster.admin("key", "create", "--name", "worker", "--role", "read-write")
    keys = Keys(made["access_key"], made["secret_key"])
    credentials = client("sts", cluster.endpoints[0], keys).get_session_token()["Credentials"]
    session = client("s3", cluster.endpoints[1], credentials)
    session.put_object(Bucket=bucket, Key="a", Body=b"x")
    assert s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
    assert error_of(client("sts", cluster.endpoints[1], credentials).get_session_token) == DENIED
    # Its end is that of the key.
    cluster.admin("key", "delete", made["access_key"])
    assert error_of(session.get_object, Bucket=bucket, Key="a") == (403, "InvalidAccessKeyId")


def test_policies_mean_a_key_and_its_sessions_alike(cluster, s3, bucket):
    made = cluster.admin("key", "create", "--role", "read-write")
    key_id = made["access_key"]
    sts = client("sts", cluster.endpoints[0], Keys(key_id, made["secret_key"]))
    credentials = sts.get_session_token()["Credentials"]
    session = client("s3", cluster.endpoints[1], credentials)
    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    assert session.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
    for meant in (
        {"Principal": {"AWS": f"arn:aws:iam::root:user/{key_id}"}},
        {"Principal": "*", "Condition": {"StringEquals": {"aws:username": key_id}}},
        {"Principal": "*", "Condition": {"StringEquals": {"aws:userid": key_id}}},
        {"Principal": "*", "Condition": {"ArnLike": {"aws:PrincipalArn": f"arn:aws:iam::*:user/{key_id}"}}},
    ):
        denial = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*", **meant}
        s3.put_bucket_policy(Bucket=bucket, Policy=policy(denial))
        assert error_of(session.get_object, Bucket=bucket, Key="a") == DENIED, meant
    identities = [one.get_caller_identity() for one in (sts, client("sts", cluster.endpoints[1], credentials))]
    own, of_session = ({name: one[name] for name in ("Account", "Arn", "UserId")} for one in identities)
    assert of_session == own
    cluster.admin("key", "delete", key_id)


def test_a_session_of_a_key_makes_nothing_that_outlasts_it(cluster, sts, make_role):
    credentials = sts.get_session_token(DurationSeconds=900)["Credentials"]
    session = client("iam", cluster.endpoints[1], credentials)
    assert error_of(session.create_user, UserName=fresh_name()) == DENIED
    assert error_of(session.list_users) == DENIED
    # What sessions of a role may do is up to its policies.
    role = make_role(trust({"AWS": "root"}), on=policy({"Action": "iam:ListRoles", "Resource": "*"}))
    session = client("iam", cluster.endpoints[1], assume(sts, role)["Credentials"])
    assert role["RoleName"] in [entry["RoleName"] for entry in session.list_roles()["Roles"]]
    assert error_of(session.list_users) == DENIED


def test_a_key_made_anew_has_none_of_the_old_sessions(cluster, bucket, tmp_path):
    key_id, secret = fresh_name(), tmp_path / "secret"
    sessions = []
    for number in range(2):
        secret.write_text(f"secret-{number}")
        cluster.admin("key", "create", "--access-key", key_id, "--secret-key-file", secret)
        sts = client("sts", cluster.endpoints[0], Keys(key_id, f"secret-{number}"))
        sessions.append(client("s3", cluster.endpoints[1], sts.get_session_token()["Credentials"]))
        if number == 0:
            assert sessions[0].list_objects_v2(Bucket=bucket)["KeyCount"] == 0
            cluster.admin("key", "delete", key_id)
    assert sessions[1].list_objects_v2(Bucket=bucket)["KeyCount"] == 0
    assert error_of(sessions[0].list_objects_v2, Bucket=bucket) == (403, "SignatureDoesNotMatch")
    cluster.admin("key", "delete", key_id)


def test_only_whole_credentials_count(cluster, sts, bucket, make_role):
    role = make_role(trust({"AWS": "root"}), read=READ)
    good, other = (assume(sts, role)["Credentials"] for _ in range(2))
    token = good["SessionToken"]

    def refusal(**changed):
        return error_of(client("s3", cluster.endpoints[1], {**good, **changed}).list_objects_v2, Bucket=bucket)

    assert refusal(SessionToken=other["SessionToken"]) == (400, "InvalidToken")
    assert refusal(SessionToken=token[:-2] + ("AA" if token[-2:] != "AA" else "BB")) == (400, "InvalidToken")
    assert refusal(SessionToken="made up") == (400, "InvalidToken")
    assert refusal(SessionToken=None) == (403, "InvalidAccessKeyId")
    assert refusal(SecretAccessKey=other["SecretAccessKey"]) == (403, "SignatureDoesNotMatch")
    assert refusal(AccessKeyId=cluster.keys.access_key) == (400, "InvalidToken")


def test_sessions_end_with_their_role_and_follow_its_policies(cluster, s3, sts, iam, bucket, make_role):
    role = make_role(trust({"AWS": "root"}), read=READ)
    name = role["RoleName"]
    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    sessions = [client("s3", endpoint, assume(sts, role)["Credentials"]) for endpoint in cluster.endpoints]
    assert all(session.get_object(Bucket=bucket, Key="a") for session in sessions)
    # Each change counts on every gateway once it is answered.
    iam.delete_role_policy(RoleName=name, PolicyName="read")
    assert [error_of(session.get_object, Bucket=bucket, Key="a") for session in sessions] == [DENIED] * len(sessions)
    iam.put_role_policy(RoleName=name, PolicyName="read", PolicyDocument=READ)
    assert all(session.get_object(Bucket=bucket, Key="a") for session in sessions)
    assert error_of(iam.delete_role, RoleName=name) == (409, "DeleteConflict")
    cluster.admin("role", "delete", name)
    gone = (403, "InvalidAccessKeyId")
    assert [error_of(session.get_object, Bucket=bucket, Key="a") for session in sessions] == [gone] * len(sessions)
    # Another one of the same name is another one.
    iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust({"AWS": "root"}))
    assert error_of(sessions[0].get_object, Bucket=bucket, Key="a") == gone


@pytest.mark.parametrize("deleted", ["key", "user"])
def test_a_role_session_ends_with_whoever_started_it(cluster, iam, make_role, deleted):
    user = iam.create_user(UserName=fresh_name())["User"]
    key = iam.create_access_key(UserName=user["UserName"])["AccessKey"]
    credentials = assume(client("sts", cluster.endpoints[0], key), make_role(trust({"AWS": user["Arn"]})))["Credentials"]
    session = client("sts", cluster.endpoints[1], credentials)
    session.get_caller_identity()
    cluster.admin(deleted, "delete", key["AccessKeyId" if deleted == "key" else "UserName"])
    assert error_of(session.get_caller_identity) == (403, "InvalidClientTokenId")


def test_roles_are_managed_as_iam_does_it(cluster, iam, make_role):
    role = make_role(trust({"AWS": "root"}), read=READ)
    name = role["RoleName"]
    found = iam.get_role(RoleName=name)["Role"]
    assert found["Arn"].endswith(f":role/{name}") and found["MaxSessionDuration"] == 3600
    assert found["AssumeRolePolicyDocument"] == json.loads(trust({"AWS": "root"}))
    assert iam.list_role_policies(RoleName=name)["PolicyNames"] == ["read"]
    assert iam.get_role_policy(RoleName=name, PolicyName="read")["PolicyDocument"] == json.loads(READ)
    managed = {"RoleName": name, "PolicyArn": "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"}
    iam.attach_role_policy(**managed)
    assert [entry["PolicyArn"] for entry in iam.list_attached_role_policies(RoleName=name)["AttachedPolicies"]] == [managed["PolicyArn"]]
    iam.detach_role_policy(**managed)
    pages = iam.get_paginator("list_roles").paginate(PaginationConfig={"PageSize": 1})
    assert name in [entry["RoleName"] for page in pages for entry in page["Roles"]]
    assert error_of(iam.create_role, RoleName=name, AssumeRolePolicyDocument=trust("*")) == (409, "EntityAlreadyExists")
    assert error_of(iam.get_role, RoleName=fresh_name()) == (404, "NoSuchEntity")
    malformed = (400, "MalformedPolicyDocument")
    assert error_of(iam.update_assume_role_policy, RoleName=name, PolicyDocument=READ) == malformed
    assert error_of(iam.put_role_policy, RoleName=name, PolicyName="x", PolicyDocument="{") == malformed
    iam.update_assume_role_policy(RoleName=name, PolicyDocument=trust({"AWS": "nobody"}))
    iam.update_role(RoleName=name, MaxSessionDuration=7200, Description="for tests")
    shown = cluster.admin("role", "show", name)
    assert (shown["session_max_s"], shown["description"]) == (7200, "for tests")
    reader = cluster.admin("key", "create", "--role", "read-write")
    plain = client("iam", cluster.endpoints[1], Keys(reader["access_key"], reader["secret_key"]))
    assert error_of(plain.list_roles) == DENIED
    assert error_of(plain.delete_role, RoleName=name) == DENIED
    cluster.admin("key", "delete", reader["access_key"])


class FederatedServer:
    """One `ringfort server` that trusts a provider of this test."""

    def __init__(self):
        self.provider = Provider()
        self.folder = Path(tempfile.mkdtemp(prefix="ringfort-oidc-"))
        s3, admin = free_ports(2)
        self.endpoint = f"http://127.0.0.1:{s3}"
        env = {k: v for k, v in os.environ.items() if not k.startswith(("AWS_", "RINGFORT_"))}
        argv = [
            os.environ["RINGFORT_BIN"], "server", "--data", self.folder / "data", "--partitions", "16", "--disk-reserve-mib", "1",
            "--listen", f"127.0.0.1:{s3}", "--admin-listen", f"127.0.0.1:{admin}",
            "--oidc-issuer", self.provider.url, "--oidc-audience", "other", "--oidc-audience", "store",
        ]  # fmt: skip
        self.process = ManagedProcess("server", argv, self.folder / "log", env=env)

    def start(self):
        self.process.start()
        wait_until(self.is_ready, "the server ready", READY_SECONDS)
        key = json.loads((self.folder / "data" / "root-key.json").read_text())
        self.keys = Keys(key["access_key"], key["secret_key"])

    def is_ready(self):
        assert self.process.is_alive, self.process.log_tail()
        return http_status(f"{self.endpoint}/health/ready") == 200

    def issued(self, credentials):
        """What the audit log says of them."""
        what = f'what="{credentials["AccessKeyId"]}"'
        (line,) = [line for line in self.process.log_with(what).splitlines() if what in line]
        return line

    def stop(self):
        self.process.terminate()
        self.provider.stop()
        shutil.rmtree(self.folder, ignore_errors=True)


@pytest.fixture(scope="module")
def federated():
    if os.environ.get("RINGFORT_ENDPOINTS"):
        pytest.skip("needs a process of its own")
    server = FederatedServer()
    try:
        server.start()
        yield server
    finally:
        server.stop()


def test_people_whom_a_provider_knows_get_credentials(federated):
    provider, (first, second) = federated.provider, (EcKey("first"), RsaKey("second"))
    provider.keys = [first]
    iam = client("iam", federated.endpoint, federated.keys)
    principal = {"Federated": f"arn:aws:iam::root:oidc-provider/{provider.name}"}
    only = {"StringEquals": {f"{provider.name}:aud": "store"}, "ForAnyValue:StringEquals": {f"{provider.name}:groups": "staff"}}
    role = iam.create_role(
        RoleName="staff", AssumeRolePolicyDocument=trust(principal, "sts:AssumeRoleWithWebIdentity", Condition=only)
    )["Role"]
    own = policy({"Action": "s3:*", "Resource": ["arn:aws:s3:::home", "arn:aws:s3:::home/*"]})
    iam.put_role_policy(RoleName="staff", PolicyName="home", PolicyDocument=own)
    nobody = client("sts", federated.endpoint, signature_version=UNSIGNED, retries={"max_attempts": 1, "mode": "standard"})

    def log_in(token):
        return nobody.assume_role_with_web_identity(RoleArn=role["Arn"], RoleSessionName="ann", WebIdentityToken=token)

    answer = log_in(provider.token(first, groups=["people", "staff"]))
    assert (answer["SubjectFromWebIdentityToken"], answer["Audience"]) == ("ann", "store")
    session = client("s3", federated.endpoint, answer["Credentials"])
    session.create_bucket(Bucket="home")
    session.put_object(Bucket="home", Key="a", Body=b"x")
    assert error_of(session.create_bucket, Bucket="other") == DENIED
    line = federated.issued(answer["Credentials"])
    for known in (provider.name, "ann", "staff", answer["ResponseMetadata"]["RequestId"]):
        assert known in line
    assert error_of(log_in, provider.token(first, groups=["people"])) == DENIED
    asked = provider.asked

    def invalid(token):
        assert error_of(log_in, token) == (400, "InvalidIdentityToken")

    now = int(time.time())
    invalid(provider.token(first, groups="staff", aud="shop"))
    invalid(provider.token(first, groups="staff", iss="http://127.0.0.1:1/realm"))
    invalid(provider.token(first, groups="staff", nbf=now + 3600))
    assert error_of(log_in, provider.token(first, groups="staff", exp=now - 5)) == (400, "ExpiredTokenException")
    good = provider.token(first, groups="staff")
    head, body, signature = good.split(".")
    invalid(f"{head}.{body}.{signature[:-4]}AAAA")
    unsigned = provider.token(first, {"alg": "none"}, groups="staff").rpartition(".")[0]
    invalid(unsigned + ".")
    public = json.dumps(first.public).encode()
    invalid(provider.token(SharedSecret("first", public), groups="staff"))
    invalid(provider.token(EcKey("first"), groups="staff"))
    invalid(provider.token(first, groups="staff", more="a" * 14_900))
    assert provider.asked == asked, "no token of a known key makes the gateway ask"

    # The provider exchanges its keys: the new one counts at once, the old one no longer.
    provider.keys = [second]
    assert log_in(provider.token(second, groups="staff"))["Credentials"]
    assert provider.asked == asked + 1
    invalid(provider.token(first, groups="staff"))
    # Whoever makes key ids up cannot have it asked each time.
    for number in range(20):
        invalid(provider.token(second, {"kid": f"made-up-{number}"}, groups="staff"))
    assert provider.asked < asked + 20


def test_who_signs_for_somebody_else_lends_no_attributes(federated):
    # The key that the test before has left: the gateway may not ask for another one so soon.
    provider, key = federated.provider, RsaKey("second")
    provider.keys = [key]
    iam = client("iam", federated.endpoint, federated.keys)
    principal = {"Federated": provider.name}
    account = client("sts", federated.endpoint, federated.keys).get_caller_identity()["Account"]
    statuses = []
    for name, condition in (("signers", {"StringLike": {"aws:PrincipalArn": "*"}}), ("everyones", {})):
        document = trust(principal, "sts:AssumeRoleWithWebIdentity", Condition=condition)
        iam.create_role(RoleName=name, AssumeRolePolicyDocument=document)
        form = {
            "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": f"arn:aws:iam::{account}:role/{name}",
            "RoleSessionName": "ann", "WebIdentityToken": provider.token(key),
        }  # fmt: skip
        kind = {"Content-Type": "application/x-www-form-urlencoded"}
        request = AWSRequest("POST", f"{federated.endpoint}/", kind, urllib.parse.urlencode(form))
        SigV4Auth(Credentials(federated.keys.access_key, federated.keys.secret_key), "sts", REGION).add_auth(request)
        request = urllib.request.Request(request.url, request.data.encode(), dict(request.headers))
        try:
            statuses.append(urllib.request.urlopen(request, timeout=60).status)
        except urllib.error.HTTPError as refused:
            statuses.append(refused.code)
    assert statuses == [403, 200]


def test_the_log_says_who_is_behind_a_session(federated):
    credentials = client("sts", federated.endpoint, federated.keys).get_session_token()["Credentials"]
    assert federated.keys.access_key in federated.issued(credentials)
