"""The audit log's lines about changes: who made one, from where, and what it is."""

import json
import os
import shutil
import subprocess
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path

import boto3
import pytest
from harness.clients import error_of, s3_client
from harness.cluster import Keys, http_status
from harness.fetch import fetch
from harness.names import fresh_name
from harness.ports import free_ports
from harness.process import ManagedProcess, wait_until

READY_SECONDS = 60
# What lifecycle rules take for a day.
DAY = "3s"


class Server:
    """One `ringfort server` that logs in JSON."""

    def __init__(self):
        self.folder = Path(tempfile.mkdtemp(prefix="ringfort-audit-"))
        s3, admin = free_ports(2)
        self.endpoint, self.admin_endpoint = f"http://127.0.0.1:{s3}", f"http://127.0.0.1:{admin}"
        self.binary, self.data = os.environ["RINGFORT_BIN"], self.folder / "data"
        self.env = {k: v for k, v in os.environ.items() if not k.startswith(("AWS_", "RINGFORT_"))}
        argv = [
            self.binary, "server", "--data", self.data, "--partitions", "16", "--disk-reserve-mib", "1",
            "--listen", f"127.0.0.1:{s3}", "--admin-listen", f"127.0.0.1:{admin}",
            "--log-format", "json", "--lifecycle-day", DAY,
        ]  # fmt: skip
        self.process = ManagedProcess("server", argv, self.folder / "log", env=self.env)

    def start(self):
        self.process.start()
        ready = f"{self.endpoint}/health/ready"
        wait_until(lambda: http_status(ready) == 200, "the server ready", READY_SECONDS)
        key = json.loads((self.data / "root-key.json").read_text())
        self.keys = Keys(key["access_key"], key["secret_key"])
        return self

    def run(self, *words):
        argv = [self.binary, *words, "--json", "--data", str(self.data), "--admin-endpoint", self.admin_endpoint]
        done = subprocess.run(argv, capture_output=True, text=True, env=self.env)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def lines(self, message):
        """The audit log's lines of a kind, oldest first."""
        # The log keeps its order, so all earlier lines precede that of this request.
        marker = f"/log-marker/{fresh_name()}"
        http_status(self.endpoint + marker, 60)
        lines = [line for line in self.process.log_with(marker).splitlines() if "/log-marker/" not in line]
        lines = [json.loads(line) for line in lines if line.startswith("{")]
        return [it for it in lines if it["target"] == "ringfort::audit" and it["message"] == message]

    def changes(self, what):
        """What was changed about everything whose name contains this."""
        return [it for it in self.lines("change") if what in it["what"]]


@pytest.fixture(scope="module")
def server():
    if os.environ.get("RINGFORT_ENDPOINTS"):
        pytest.skip("needs a process of its own")
    made = Server()
    try:
        yield made.start()
    finally:
        made.process.terminate()
        shutil.rmtree(made.folder, ignore_errors=True)


@pytest.fixture(scope="module")
def client(server):
    return s3_client(server.endpoint, server.keys)


def test_changes_of_s3_requests_name_the_key_the_client_and_the_request(server, client):
    bucket = fresh_name()
    client.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    version = client.put_object(Bucket=bucket, Key="k", Body=b"x")["VersionId"]
    named = {"Bucket": bucket, "Key": "k"}
    until = datetime.now(UTC).replace(microsecond=0) + timedelta(days=9)
    short = until - timedelta(days=5)
    policy = {
        "Version": "2012-10-17",
        "Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"},
    }
    default = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 3}}}
    blocked = {"BlockPublicAcls": True, "IgnorePublicAcls": False, "BlockPublicPolicy": False, "RestrictPublicBuckets": True}
    document = json.dumps(policy, indent=1)
    answers = [
        client.put_bucket_policy(Bucket=bucket, Policy=document),
        client.delete_bucket_policy(Bucket=bucket),
        client.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=blocked),
        client.delete_public_access_block(Bucket=bucket),
        client.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=default),
        client.put_object_retention(**named, Retention={"Mode": "GOVERNANCE", "RetainUntilDate": until}),
        client.put_object_retention(**named, Retention={"Mode": "GOVERNANCE", "RetainUntilDate": short}, BypassGovernanceRetention=True),
        client.put_object_legal_hold(**named, LegalHold={"Status": "ON"}),
        client.put_object_legal_hold(**named, LegalHold={"Status": "OFF"}),
        client.delete_object(**named, VersionId=version, BypassGovernanceRetention=True),
    ]
    # What is refused changes nothing, and has no such line.
    assert error_of(client.put_bucket_policy, Bucket=bucket, Policy="{}") == (400, "MalformedPolicy")
    object_ = f"{bucket}/k?versionId={version}"
    iso = "%Y-%m-%dT%H:%M:%S"
    owed = [
        ("PutBucketPolicy", bucket, document),
        ("DeleteBucketPolicy", bucket, "none"),
        ("PutPublicAccessBlock", bucket, "BlockPublicAcls, RestrictPublicBuckets"),
        ("DeletePublicAccessBlock", bucket, "none"),
        ("PutObjectLockConfiguration", bucket, "GOVERNANCE for 3 days"),
        ("PutObjectRetention", object_, f"GOVERNANCE until {until.strftime(iso)}.000Z"),
        ("PutObjectRetention", object_, f"GOVERNANCE until {short.strftime(iso)}.000Z, bypassing governance"),
        ("PutObjectLegalHold", object_, "ON"),
        ("PutObjectLegalHold", object_, "OFF"),
        ("DeleteObject", object_, "none, bypassing governance"),
    ]
    changes = server.changes(bucket)
    assert [(it["action"], it["what"], it["value"]) for it in changes] == owed
    assert {(it["by"], it["account"], it["client"]) for it in changes} == {(server.keys.access_key, "root", "127.0.0.1")}
    ids = [answer["ResponseMetadata"]["RequestId"] for answer in answers]
    assert [it["request_id"] for it in changes] == ids
    requests = {it["request_id"]: it for it in server.lines("request")}
    assert [requests[it]["operation"] for it in ids] == [action for action, _, _ in owed]


def test_changes_of_the_admin_api_name_the_client(server, client):
    bucket, account = fresh_name(), fresh_name()
    client.create_bucket(Bucket=bucket)
    server.run("account", "create", account)
    key = server.run("key", "create", "--owner", account, "--role", "read-only")
    server.run("key", "limit", key["access_key"], "--requests", "5", "--bytes", "1MiB")
    server.run("bucket", "limit", bucket, "--requests", "7")
    server.run("bucket", "limit", bucket, "--none")
    server.run("bucket", "quota", bucket, "--bytes", "1kB", "--objects", "3")
    server.run("account", "quota", account, "--objects", "4")
    server.run("key", "delete", key["access_key"])
    names = (bucket, account, key["access_key"])
    changes = [it for it in server.lines("change") if it["what"] in names]
    assert [(it["action"], it["account"], it["what"], it["value"]) for it in changes] == [
        ("CreateAccessKey", account, key["access_key"], "read-only"),
        ("SetAccessKeyLimit", account, key["access_key"], "5 requests, 1048576 bytes"),
        ("SetBucketLimit", "root", bucket, "7 requests"),
        ("SetBucketLimit", "root", bucket, "none"),
        ("SetBucketQuota", "root", bucket, "3 objects, 1000 bytes"),
        ("SetAccountQuota", account, account, "4 objects"),
        ("DeleteAccessKey", account, key["access_key"], ""),
    ]
    assert {(it["by"], it["client"]) for it in changes} == {("admin token", "127.0.0.1")}
    first = server.changes(server.keys.access_key)
    assert [(it["by"], it["action"], it["value"]) for it in first] == [("first start", "CreateAccessKey", "admin")]
    assert key["secret_key"] not in server.process.log_path.read_text()


def test_changes_of_identities_have_the_same_form_through_iam_and_the_admin_api(server):
    keys = {"aws_access_key_id": server.keys.access_key, "aws_secret_access_key": server.keys.secret_key}
    iam, sts = (boto3.client(it, endpoint_url=server.endpoint, region_name="us-east-1", **keys) for it in ("iam", "sts"))
    user, group, name = fresh_name(), fresh_name(), fresh_name()
    anything = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": anything})
    trusted = {"Effect": "Allow", "Principal": {"AWS": "root"}, "Action": "sts:AssumeRole"}
    trust = json.dumps({"Version": "2012-10-17", "Statement": trusted})
    server.run("user", "create", user)
    iam.create_group(GroupName=group)
    server.run("group", "add", group, user)
    for _ in range(2):
        iam.remove_user_from_group(GroupName=group, UserName=user)
    server.run("policy", "attach", "AmazonS3FullAccess", "--group", group)
    iam.put_user_policy(UserName=user, PolicyName="own", PolicyDocument=document)
    key = iam.create_access_key(UserName=user)["AccessKey"]
    iam.update_access_key(UserName=user, AccessKeyId=key["AccessKeyId"], Status="Inactive")
    role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]
    assumed = sts.assume_role(RoleArn=role["Arn"], RoleSessionName="monday")
    session, arn = assumed["Credentials"], assumed["AssumedRoleUser"]["Arn"]
    assert error_of(iam.create_user, UserName=user) == (409, "EntityAlreadyExists")
    server.run("role", "delete", name)
    names = (user, group, name, session["AccessKeyId"])
    changes = [it for it in server.lines("change") if any(known in it["what"] for known in names)]
    of_key = f"{key['AccessKeyId']} user/{user}"
    token, admin = "admin token", server.keys.access_key
    assert [(it["by"], it["action"], it["what"], it["value"], it["code"]) for it in changes] == [
        (token, "CreateUser", f"user/{user}", "", ""),
        (admin, "CreateGroup", f"group/{group}", "", ""),
        (token, "AddUserToGroup", f"user/{user} group/{group}", "", ""),
        (admin, "RemoveUserFromGroup", f"user/{user} group/{group}", "", ""),
        (admin, "RemoveUserFromGroup", f"user/{user} group/{group}", "they were no member, so nothing has changed", ""),
        (token, "AttachGroupPolicy", f"group/{group} policy/AmazonS3FullAccess", "", ""),
        (admin, "PutUserPolicy", f"user/{user} policy/own", document, ""),
        (admin, "CreateAccessKey", of_key, "by-policy", ""),
        (admin, "UpdateAccessKey", of_key, "Inactive", ""),
        (admin, "CreateRole", f"role/{name}", trust, ""),
        (admin, "AssumeRole", session["AccessKeyId"], arn, ""),
        (admin, "CreateUser", f"user/{user}", "", "EntityAlreadyExists"),
        (token, "DeleteRole", f"role/{name}", "", ""),
    ]
    assert {(it["account"], it["client"]) for it in changes} == {("root", "127.0.0.1")}
    log = server.process.log_path.read_text()
    assert key["SecretAccessKey"] not in log and session["SecretAccessKey"] not in log


def test_each_deletion_by_a_lifecycle_rule_has_a_line(server, client):
    plain, versioned = fresh_name(), fresh_name()
    for bucket in (plain, versioned):
        client.create_bucket(Bucket=bucket)
    client.put_bucket_versioning(Bucket=versioned, VersioningConfiguration={"Status": "Enabled"})
    client.put_object(Bucket=plain, Key="logs/1", Body=b"x")
    client.put_object(Bucket=plain, Key="kept", Body=b"x")
    upload = client.create_multipart_upload(Bucket=plain, Key="logs/2")["UploadId"]
    older = client.put_object(Bucket=versioned, Key="logs/3", Body=b"x")["VersionId"]
    client.put_object(Bucket=versioned, Key="logs/3", Body=b"y")
    rule = {"Filter": {"Prefix": "logs/"}, "Status": "Enabled"}
    expires = {**rule, "ID": "old logs", "Expiration": {"Days": 1}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1}}
    replaced = {**rule, "ID": "older", "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}
    for bucket, of_bucket in ((plain, expires), (versioned, replaced)):
        client.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [of_bucket]})
    owed = {
        ("lifecycle rule old logs", "ExpireObject", f"{plain}/logs/1"),
        ("lifecycle rule old logs", "ExpireUpload", f"{plain}/logs/2?uploadId={upload}"),
        ("lifecycle rule older", "ExpireVersion", f"{versioned}/logs/3?versionId={older}"),
    }

    def noted():
        return [it for it in server.lines("change") if it["what"].startswith((f"{plain}/", f"{versioned}/"))]

    wait_until(lambda: len(noted()) >= len(owed), "a line for each deletion", 60)
    assert {(it["by"], it["action"], it["what"]) for it in noted()} == owed
    assert {(it["account"], it["client"]) for it in noted()} == {("root", "")}
    assert client.get_object(Bucket=plain, Key="kept")["Body"].read() == b"x"


def test_lines_name_what_a_request_touched(server, client):
    bucket = fresh_name()
    client.create_bucket(Bucket=bucket, ObjectOwnership="ObjectWriter")
    client.put_object(Bucket=bucket, Key="a b")
    client.copy_object(Bucket=bucket, Key="c", CopySource=f"/{bucket}/a b", ACL="public-read")
    client.put_object_acl(Bucket=bucket, Key="c", GrantRead='id="root"')
    client.put_bucket_acl(Bucket=bucket, ACL="public-read-write")
    client.delete_bucket_ownership_controls(Bucket=bucket)
    client.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "c"}, {"Key": "a b", "ETag": "other"}], "Quiet": True})
    impostor = s3_client(server.endpoint, Keys(server.keys.access_key, "wrong"))
    assert error_of(impostor.get_object, Bucket=bucket, Key="c") == (403, "SignatureDoesNotMatch")

    def requests():
        return {it["operation"]: it for it in server.lines("request") if it.get("bucket") == bucket}

    wait_until(lambda: "GetObject" in requests(), "the last request's line", READY_SECONDS)
    copy, refused = requests()["CopyObject"], requests()["GetObject"]
    assert (copy["key"], copy["source"], copy["acl"]) == ("c", f"{bucket}/a b", "public-read")
    assert (refused["access_key_id"], refused["claimed_key_id"]) == ("", server.keys.access_key)
    assert {it["key"]: it["code"] for it in server.lines("entry") if it["bucket"] == bucket} == {"c": "", "a b": "PreconditionFailed"}
    assert [(it["action"], it["value"]) for it in server.changes(bucket)] == [
        ("CreateBucket", "ObjectWriter, private"),
        ("PutObjectAcl", "read:id=root"),
        ("PutBucketAcl", "public-read-write"),
        ("DeleteBucketOwnershipControls", "none"),
    ]


def test_the_list_says_who_removed_a_bucket_and_what_a_suspended_delete_destroyed(server, client):
    bucket = fresh_name()
    client.create_bucket(Bucket=bucket)
    client.put_object(Bucket=bucket, Key="older")
    client.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for key in ("older", "kept"):
        client.put_object(Bucket=bucket, Key=key)
    client.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    client.put_object(Bucket=bucket, Key="only")
    client.delete_object(Bucket=bucket, Key="only")
    client.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in ("older", "kept", "never")]})
    assert {it["what"]: it["value"] for it in server.run("audit", "list", "--deleted", bucket)["entries"]} == {
        f"{bucket}/only": "deleted",
        f"{bucket}/older": "perhaps deleted",
        f"{bucket}/kept": "added a delete marker",
        f"{bucket}/never": "added a delete marker",
    }

    rule = {"ID": "all", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1000}}
    client.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    client.delete_bucket_lifecycle(Bucket=bucket)
    assert error_of(client.delete_bucket, Bucket=bucket) == (409, "BucketNotEmpty")
    listed = client.list_object_versions(Bucket=bucket)
    for it in listed["Versions"] + listed["DeleteMarkers"]:
        client.delete_object(Bucket=bucket, Key=it["Key"], VersionId=it["VersionId"])
    client.delete_bucket(Bucket=bucket)
    changes = [(it["action"], it["value"]) for it in server.changes(bucket)]
    assert changes[:2] == [("PutBucketVersioning", "Enabled"), ("PutBucketVersioning", "Suspended")]
    assert changes[2][0] == "PutBucketLifecycleConfiguration" and "<Days>1000</Days>" in changes[2][1]
    assert changes[3:] == [("DeleteBucketLifecycle", "none"), ("DeleteBucket", "")]
    [removal] = server.run("audit", "list", "--deleted", f"{bucket}/other")["entries"]
    assert (removal["action"], removal["by"]) == ("DeleteBucket", server.keys.access_key)


def test_the_list_names_no_later_holder_of_a_key_id_and_says_anonymous(server, client):
    bucket, keys = fresh_name(), Keys(fresh_name(), "s" * 20)
    client.create_bucket(Bucket=bucket)
    server.run("bucket", "feed", "enable", bucket)
    anyone = {"Effect": "Allow", "Principal": "*", "Action": "s3:DeleteObject", "Resource": f"arn:aws:s3:::{bucket}/open"}
    client.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": anyone}))
    for key in ("open", "signed"):
        client.put_object(Bucket=bucket, Key=key)
    secret = server.folder / "secret"
    secret.write_text(keys.secret_key)
    create = ("key", "create", "--access-key", keys.access_key, "--secret-key-file", str(secret), "--name")
    server.run(*create, "alice")
    s3_client(server.endpoint, keys).delete_object(Bucket=bucket, Key="signed")
    assert fetch("DELETE", f"{server.endpoint}/{bucket}/open", None, {})[0] == 204
    server.run("key", "delete", keys.access_key)
    server.run(*create, "carol")

    def deleters():
        entries = server.run("audit", "list", "--deleted", bucket)["entries"]
        return len(entries) == 2 and {(it["by"], it["user"], it["account"]) for it in entries}

    assert deleters() == {(keys.access_key, "alice", "root"), ("anonymous", "", "root")}
    server.process.terminate()
    server.start()
    assert wait_until(deleters, "both events in the feed", 60) == {(keys.access_key, "", "root"), ("anonymous", "", "root")}


def test_backups_and_wrong_admin_tokens_have_lines(server):
    assert http_status(f"{server.admin_endpoint}/admin/v1/keys", READY_SECONDS) == 401
    server.run("backup", "create", "--unsealed", "--output", str(server.folder / "backup"))
    owed = {("127.0.0.1", "/admin/v1/keys", 401), ("127.0.0.1", "/admin/v1/backup/registers", 200)}
    wait_until(lambda: owed <= {(it["client"], it["path"], it["status"]) for it in server.lines("admin")}, "both lines", READY_SECONDS)
