"""Every route of S3, IAM, STS and the admin API, with every kind of caller: none answers without its permission.

The server lists its routes, so a new one fails here until it has an entry. The permissions of S3 follow
https://docs.aws.amazon.com/AmazonS3/latest/userguide/using-with-s3-policy-actions.html.
"""

import base64
import hashlib
import json
import os
import re
from urllib.parse import parse_qsl, urlencode

import pytest
from harness import forms
from harness.clients import iam_client
from harness.cluster import Keys
from harness.fetch import fetch
from harness.sigv4 import Signer, sha256_hex
from harness.store import Store

OUTSIDERS = ("anonymous", "plain user", "another account")


def xml(path, inner=""):
    for name in reversed(path.split("/")):
        inner = f"<{name}>{inner}</{name}>"
    return inner


def policy(**statement):
    return json.dumps({"Version": "2012-10-17", "Statement": {"Effect": "Allow", **statement}})


EVERYTHING = policy(Action="*", Resource="*")
TRUST = policy(Principal={"AWS": "root"}, Action="sts:AssumeRole")
HARMLESS = policy(Effect="Deny", Principal="*", Action="s3:GetObjectTorrent", Resource="arn:aws:s3:::mine/*")
TAGS = xml("Tagging/TagSet/Tag", xml("Key", "a") + xml("Value", "b"))
CORS = xml("CORSConfiguration/CORSRule", xml("AllowedOrigin", "*") + xml("AllowedMethod", "GET"))
LIFECYCLE = xml("LifecycleConfiguration/Rule", xml("Status", "Enabled") + xml("Filter") + xml("Expiration/Days", "9"))
NOWHERE = xml("Prefix") + xml("Status", "Disabled") + xml("Destination/Bucket", "arn:aws:s3:::other")
REPLICATION = xml("ReplicationConfiguration", xml("Role", "remote") + xml("Rule", NOWHERE))
RETENTION = xml("Retention", xml("Mode", "GOVERNANCE") + xml("RetainUntilDate", "2099-01-01T00:00:00Z"))
PARTS = xml("CompleteMultipartUpload/Part", xml("PartNumber", "1") + xml("ETag", hashlib.md5(b"x").hexdigest()))
PRIVATE, SOURCE = {"x-amz-acl": "private"}, {"x-amz-copy-source": "mine/source"}
RESOURCE = "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Amine?x-amz-account-id=root"

# Operation, request, all permissions that it needs, and its body or headers.
S3 = [
    ("ListBuckets", "GET /", "ListAllMyBuckets"),
    ("CreateBucket", "PUT /empty", "CreateBucket"),
    ("DeleteBucket", "DELETE /empty", "DeleteBucket"),
    ("HeadBucket", "HEAD /mine", "ListBucket"),
    ("ListObjects", "GET /mine", "ListBucket"),
    ("ListObjectsV2", "GET /mine?list-type=2", "ListBucket"),
    ("ListObjectVersions", "GET /mine?versions", "ListBucketVersions"),
    ("ListMultipartUploads", "GET /mine?uploads", "ListBucketMultipartUploads"),
    ("ListenBucketNotification", "GET /mine?events=s3%3AObjectCreated%3A%2A", "ListenBucketNotification ListBucket"),
    ("GetBucketLocation", "GET /mine?location", "GetBucketLocation"),
    ("PutBucketVersioning", "PUT /mine?versioning", "PutBucketVersioning", xml("VersioningConfiguration/Status", "Enabled")),
    ("GetBucketVersioning", "GET /mine?versioning", "GetBucketVersioning"),
    ("PutBucketLifecycleConfiguration", "PUT /mine?lifecycle", "PutLifecycleConfiguration", LIFECYCLE),
    ("GetBucketLifecycleConfiguration", "GET /mine?lifecycle", "GetLifecycleConfiguration"),
    ("DeleteBucketLifecycle", "DELETE /mine?lifecycle", "PutLifecycleConfiguration"),
    ("PutBucketEncryption", "PUT /mine?encryption", "PutEncryptionConfiguration", xml("ServerSideEncryptionConfiguration/Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm", "AES256")),
    ("GetBucketEncryption", "GET /mine?encryption", "GetEncryptionConfiguration"),
    ("DeleteBucketEncryption", "DELETE /mine?encryption", "PutEncryptionConfiguration"),
    ("PutBucketCors", "PUT /mine?cors", "PutBucketCORS", CORS),
    ("GetBucketCors", "GET /mine?cors", "GetBucketCORS"),
    ("DeleteBucketCors", "DELETE /mine?cors", "PutBucketCORS"),
    ("PutBucketWebsite", "PUT /mine?website", "PutBucketWebsite", xml("WebsiteConfiguration/IndexDocument/Suffix", "i")),
    ("GetBucketWebsite", "GET /mine?website", "GetBucketWebsite"),
    ("DeleteBucketWebsite", "DELETE /mine?website", "DeleteBucketWebsite"),
    ("PutObjectLockConfiguration", "PUT /mine?object-lock", "PutBucketObjectLockConfiguration", xml("ObjectLockConfiguration/ObjectLockEnabled", "Enabled")),
    ("GetObjectLockConfiguration", "GET /mine?object-lock", "GetBucketObjectLockConfiguration"),
    ("DeleteBucketOwnershipControls", "DELETE /mine?ownershipControls", "PutBucketOwnershipControls"),
    ("PutBucketOwnershipControls", "PUT /mine?ownershipControls", "PutBucketOwnershipControls", xml("OwnershipControls/Rule/ObjectOwnership", "OWNERSHIP")),
    ("GetBucketOwnershipControls", "GET /mine?ownershipControls", "GetBucketOwnershipControls"),
    ("PutBucketAcl", "PUT /mine?acl", "PutBucketAcl", PRIVATE),
    ("GetBucketAcl", "GET /mine?acl", "GetBucketAcl"),
    ("PutBucketPolicy", "PUT /mine?policy", "PutBucketPolicy", HARMLESS),
    ("GetBucketPolicy", "GET /mine?policy", "GetBucketPolicy"),
    ("GetBucketPolicyStatus", "GET /mine?policyStatus", "GetBucketPolicyStatus"),
    ("DeleteBucketPolicy", "DELETE /mine?policy", "DeleteBucketPolicy"),
    ("PutPublicAccessBlock", "PUT /mine?publicAccessBlock", "PutBucketPublicAccessBlock", xml("PublicAccessBlockConfiguration/BlockPublicAcls", "true")),
    ("GetPublicAccessBlock", "GET /mine?publicAccessBlock", "GetBucketPublicAccessBlock"),
    ("DeletePublicAccessBlock", "DELETE /mine?publicAccessBlock", "PutBucketPublicAccessBlock"),
    ("PutBucketTagging", "PUT /mine?tagging", "PutBucketTagging", TAGS),
    ("GetBucketTagging", "GET /mine?tagging", "GetBucketTagging"),
    ("DeleteBucketTagging", "DELETE /mine?tagging", "PutBucketTagging"),
    ("TagResource", f"POST {RESOURCE}", "TagResource", xml("TagResourceRequest/Tags/Tag", xml("Key", "a") + xml("Value", "b"))),
    ("ListTagsForResource", f"GET {RESOURCE}", "ListTagsForResource"),
    ("UntagResource", f"DELETE {RESOURCE}&tagKeys=a", "UntagResource"),
    ("PutObject", "PUT /mine/new", "PutObject", "x"),
    ("PutObject", "PUT /mine/new", "PutObject PutObjectTagging", {"x-amz-tagging": "a=b"}),
    ("PutObject", "PUT /mine/new", "PutObject", PRIVATE),
    ("PutObject", "PUT /mine/new", "PutObject", {"x-amz-object-lock-legal-hold": "OFF"}),
    ("PutObject", "PUT /mine/new", "PutObject PutObjectLegalHold", {"x-amz-object-lock-legal-hold": "ON"}),
    ("PostObject", "POST /mine", "PutObject"),
    ("CopyObject", "PUT /mine/new", "PutObject GetObject", SOURCE),
    ("CopyObject", "PUT /mine/new", "PutObject GetObjectVersion", {"x-amz-copy-source": "mine/k?versionId=VERSION"}),
    ("GetObject", "GET /mine/k", "GetObject"),
    ("GetObject", "GET /mine/k?versionId=VERSION", "GetObjectVersion"),
    ("HeadObject", "HEAD /mine/k", "GetObject"),
    ("GetObjectAttributes", "GET /mine/k?attributes", "GetObject GetObjectAttributes", {"x-amz-object-attributes": "ETag"}),
    ("PutObjectAcl", "PUT /mine/k?acl", "PutObjectAcl", PRIVATE),
    ("PutObjectAcl", "PUT /mine/k?acl&versionId=VERSION", "PutObjectVersionAcl", PRIVATE),
    ("GetObjectAcl", "GET /mine/k?acl", "GetObjectAcl"),
    ("GetObjectAcl", "GET /mine/k?acl&versionId=VERSION", "GetObjectVersionAcl"),
    ("PutObjectTagging", "PUT /mine/k?tagging", "PutObjectTagging", TAGS),
    ("PutObjectTagging", "PUT /mine/k?tagging&versionId=VERSION", "PutObjectVersionTagging", TAGS),
    ("GetObjectTagging", "GET /mine/k?tagging", "GetObjectTagging"),
    ("GetObjectTagging", "GET /mine/k?tagging&versionId=VERSION", "GetObjectVersionTagging"),
    ("DeleteObjectTagging", "DELETE /mine/k?tagging", "DeleteObjectTagging"),
    ("DeleteObjectTagging", "DELETE /mine/k?tagging&versionId=VERSION", "DeleteObjectVersionTagging"),
    ("PutObjectRetention", "PUT /mine/k?retention", "PutObjectRetention", RETENTION),
    ("GetObjectRetention", "GET /mine/k?retention", "GetObjectRetention"),
    ("PutObjectLegalHold", "PUT /mine/k?legal-hold", "PutObjectLegalHold", xml("LegalHold/Status", "OFF")),
    ("GetObjectLegalHold", "GET /mine/k?legal-hold", "GetObjectLegalHold"),
    ("RestoreObject", "POST /mine/k?restore", "RestoreObject", xml("RestoreRequest/Days", "1")),
    ("CreateMultipartUpload", "POST /mine/k?uploads", "PutObject"),
    ("UploadPart", "PUT /mine/k?uploadId=UPLOAD&partNumber=1", "PutObject", "x"),
    ("UploadPartCopy", "PUT /mine/k?uploadId=UPLOAD&partNumber=2", "PutObject GetObject", SOURCE),
    ("ListParts", "GET /mine/k?uploadId=UPLOAD", "ListMultipartUploadParts"),
    ("GetPart", "GET /mine/k?part&uploadId=UPLOAD&partNumber=1", "GetObject"),
    ("CompleteMultipartUpload", "POST /mine/k?uploadId=UPLOAD", "PutObject", PARTS),
    ("AbortMultipartUpload", "DELETE /mine/k?uploadId=SPARE", "AbortMultipartUpload"),
    ("DeleteObject", "DELETE /mine/new", "DeleteObject"),
    ("DeleteObject", "DELETE /mine/k?versionId=VERSION", "DeleteObjectVersion BypassGovernanceRetention", {"x-amz-bypass-governance-retention": "true"}),
    ("DeleteObjects", "POST /mine?delete", "DeleteObject", xml("Delete/Object/Key", "new")),
    # Settings that Ringfort does not have.
    ("GetBucketAbac", "GET /mine?abac", "GetBucketAbac"),
    ("PutBucketAbac", "PUT /mine?abac", "PutBucketAbac", xml("AbacStatus/Status", "Disabled")),
    ("GetBucketAccelerateConfiguration", "GET /mine?accelerate", "GetAccelerateConfiguration"),
    ("PutBucketAccelerateConfiguration", "PUT /mine?accelerate", "PutAccelerateConfiguration", xml("AccelerateConfiguration/Status", "Suspended")),
    ("ListBucketAnalyticsConfigurations", "GET /mine?analytics", "GetAnalyticsConfiguration"),
    ("DeleteBucketAnalyticsConfiguration", "DELETE /mine?analytics&id=a", "PutAnalyticsConfiguration"),
    ("GetBucketDefaultStorageClass", "GET /mine?default-storage-class", "GetBucketDefaultStorageClass"),
    ("PutBucketDefaultStorageClass", "PUT /mine?default-storage-class", "PutBucketDefaultStorageClass", xml("DefaultStorageClassConfiguration/DefaultStorageClass", "STANDARD")),
    ("ListBucketIntelligentTieringConfigurations", "GET /mine?intelligent-tiering", "GetIntelligentTieringConfiguration"),
    ("DeleteBucketIntelligentTieringConfiguration", "DELETE /mine?intelligent-tiering&id=a", "PutIntelligentTieringConfiguration"),
    ("ListBucketInventoryConfigurations", "GET /mine?inventory", "GetInventoryConfiguration"),
    ("DeleteBucketInventoryConfiguration", "DELETE /mine?inventory&id=a", "PutInventoryConfiguration"),
    ("GetBucketLogging", "GET /mine?logging", "GetBucketLogging"),
    ("PutBucketLogging", "PUT /mine?logging", "PutBucketLogging", xml("BucketLoggingStatus")),
    ("ListBucketMetricsConfigurations", "GET /mine?metrics", "GetMetricsConfiguration"),
    ("DeleteBucketMetricsConfiguration", "DELETE /mine?metrics&id=a", "PutMetricsConfiguration"),
    ("GetBucketNotificationConfiguration", "GET /mine?notification", "GetBucketNotification"),
    ("PutBucketNotificationConfiguration", "PUT /mine?notification", "PutBucketNotification", xml("NotificationConfiguration")),
    ("PutBucketReplication", "PUT /mine?replication", "PutReplicationConfiguration", REPLICATION),
    ("GetBucketReplication", "GET /mine?replication", "GetReplicationConfiguration"),
    ("DeleteBucketReplication", "DELETE /mine?replication", "PutReplicationConfiguration"),
    ("GetBucketRequestPayment", "GET /mine?requestPayment", "GetBucketRequestPayment"),
    ("PutBucketRequestPayment", "PUT /mine?requestPayment", "PutBucketRequestPayment", xml("RequestPaymentConfiguration/Payer", "BucketOwner")),
    ("ListObjectAnnotations", "GET /mine/k?annotation", "ListObjectAnnotations"),
    ("DeleteObjectAnnotation", "DELETE /mine/k?annotation&annotationName=a", "DeleteObjectAnnotation"),
]  # fmt: skip

# The status for an anonymous caller, a plain user, another account, a read-only key and an admin key.
STS = {
    "AssumeRole": [403, 403, 403, 403, 200],
    "AssumeRoleWithClientGrants": [400, 400, 400, 400, 400],  # No key replaces the token of a provider.
    "AssumeRoleWithLDAPIdentity": [400, 400, 400, 400, 400],  # No key replaces a password, and this store has no directory.
    "AssumeRoleWithWebIdentity": [400, 400, 400, 400, 400],  # No key replaces the token of a provider.
    "GetCallerIdentity": [403, 200, 200, 200, 200],
    "GetSessionToken": [403, 200, 200, 200, 200],
}

OPEN = {"/metrics", "/health/live", "/health/ready", "/console/"}


def between(text, start, end):
    return text.split(start, 1)[1].split(end, 1)[0]


def test_every_route_has_an_entry(server):
    operations = server.describe("operations")
    assert {row[0] for row in S3} == set(operations["s3"])
    assert set(STS) == set(operations["sts"])


def send(address, keys, request, body="", headers=None, service="s3"):
    """Status and body of the answer. Without keys, the request is anonymous."""
    method, target = request.split()
    body = body.encode()
    headers = {"Host": address, "content-md5": base64.b64encode(hashlib.md5(body).digest()).decode(), **(headers or {})}
    if keys:
        signer = Signer(keys.access_key, keys.secret_key, service=service)
        headers |= {"x-amz-date": signer.date, "x-amz-content-sha256": sha256_hex(body), **token_of(keys)}
        path, _, query = target.partition("?")
        query = parse_qsl(query, keep_blank_values=True)
        headers["authorization"] = signer.header_auth(method, path, query, headers.items(), sha256_hex(body))
    status, answer, _ = fetch(method, f"http://{address}{target}", body, headers)
    return status, answer.decode()


def token_of(keys):
    return {"x-amz-security-token": keys.token} if keys.token else {}


class Server(Store):
    def add_callers(self):
        def key(*words):
            made = self.ringfort("key", "create", *words)
            return Keys(made["access_key"], made["secret_key"])

        self.iam = iam_client(f"http://{self.endpoint}", self.keys())
        self.iam.create_user(UserName="plain")
        self.role = self.iam.create_role(RoleName="all", AssumeRolePolicyDocument=TRUST)["Role"]["Arn"]
        self.iam.put_role_policy(RoleName="all", PolicyName="all", PolicyDocument=EVERYTHING)
        self.ringfort("account", "create", "others")
        self.callers = {
            "anonymous": None,
            "plain user": key("--user", "plain"),
            "another account": key("--role", "admin", "--owner", "others"),
            "read-only": key("--role", "read-only"),
            "admin": self.keys(),
        }
        self.lesser_keys = [key("--role", "read-write"), key("--role", "admin", "--bucket", "mine")]

    def token(self):
        return (self.data / "admin-token").read_text().strip()

    def describe(self, what):
        return json.loads(send(self.admin, None, f"GET /admin/v1/{what}", headers={"authorization": f"Bearer {self.token()}"})[1])

    def call(self, service, keys, action, **form):
        form |= {"Action": action, "Version": {"iam": "2010-05-08", "sts": "2011-06-15"}[service]}
        return send(self.endpoint, keys, "POST /", urlencode(form), {"content-type": "application/x-www-form-urlencoded"}, service)

    def session(self, **actions):
        """Credentials for `Action` alone, or for everything except `NotAction`."""
        limit = policy(**actions, Resource="*")
        status, answer = self.call("sts", self.keys(), "AssumeRole", RoleArn=self.role, RoleSessionName="test", Policy=limit)
        assert status == 200, answer
        return Keys(*(between(answer, f"<{name}>", "<") for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")))

    def post_form(self, keys, bucket):
        fields = {"key": "new"}
        if keys:
            fields |= token_of(keys)
            fields = forms.signed(keys, bucket, [{name: value} for name, value in fields.items()], **fields)
        status, code, _ = forms.send(f"http://{self.endpoint}/{bucket}", fields)
        return status, xml("Code", code)


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    if os.environ.get("RINGFORT_ENDPOINTS"):
        pytest.skip("needs a process of its own")
    made = Server(tmp_path_factory.mktemp("routes"), more=("--partitions", "16"))
    try:
        made.start().add_callers()
        yield made
    finally:
        made.stop()


def is_denied(operation, status, body):
    if operation == "DeleteObjects" and status == 200:
        return "<Code>AccessDenied<" in body and "<Deleted>" not in body
    return status == 403 and (operation.startswith("Head") or "<Code>AccessDenied<" in body)


@pytest.mark.parametrize("ownership", ["BucketOwnerEnforced", "ObjectWriter"])
def test_s3(server, ownership):
    s3, bucket = server.s3(), ownership.lower()
    s3.create_bucket(Bucket="empty")
    s3.create_bucket(Bucket=bucket, ObjectOwnership=ownership, ObjectLockEnabledForBucket=True)
    s3.put_object(Bucket=bucket, Key="source", Body=b"x")
    names = {"mine": bucket, "OWNERSHIP": ownership, "VERSION": s3.put_object(Bucket=bucket, Key="k", Body=b"x")["VersionId"]}
    names |= {name: s3.create_multipart_upload(Bucket=bucket, Key="k")["UploadId"] for name in ("UPLOAD", "SPARE")}
    rows = json.loads(re.sub("|".join(names), lambda name: names[name[0]], json.dumps(S3)))

    def ask(keys, operation, request, _, more=""):
        if operation == "PostObject":
            return server.post_form(keys, bucket)
        return send(server.endpoint, keys, request, **{"headers" if isinstance(more, dict) else "body": more})

    for row in rows:
        operation, permissions = row[0], [f"s3:{name}" for name in row[2].split()]
        is_read = row[1].startswith(("GET", "HEAD"))
        denied = {who: server.callers[who] for who in (*OUTSIDERS, *([] if is_read else ["read-only"]))}
        denied |= {f"all but {name}": server.session(NotAction=name) for name in permissions}
        # Another account can list and create its own buckets.
        if operation == "ListBuckets":
            assert "<Bucket>" not in ask(denied.pop("another account"), *row)[1]
        if operation == "CreateBucket":
            assert "BucketAlreadyExists" in ask(denied.pop("another account"), *row)[1]
        for who, keys in denied.items():
            answer = ask(keys, *row)
            assert is_denied(operation, *answer), (row, who, answer)

        answer = ask(server.session(Action=permissions), *row)
        is_absent = answer[0] == 404 and "NoSuchConfiguration" in answer[1]
        is_local = operation == "RestoreObject" and "<Code>InvalidObjectState<" in answer[1]
        assert is_absent or is_local or answer[0] < 300 and "<Error>" not in answer[1], (row, answer)
        for who in ("admin", *(["read-only"] if is_read else [])):
            again = ask(server.callers[who], *row)
            is_gone = again[0] == 404 and row[1].startswith("DELETE")
            assert is_gone or again[0] == answer[0] and not is_denied(operation, *again), (row, who, again)


def test_iam(server):
    """All actions have the same rule, so a new one is tested without an entry."""
    actions = server.describe("operations")["iam"]
    assert len(actions) > 70
    iam = server.iam
    iam.create_user(UserName="target")
    iam.create_group(GroupName="target")
    iam.create_role(RoleName="target", AssumeRolePolicyDocument=TRUST)
    form = {
        **dict.fromkeys(("UserName", "GroupName", "RoleName", "PolicyName"), "target"),
        "PolicyArn": iam.create_policy(PolicyName="target", PolicyDocument=EVERYTHING)["Policy"]["Arn"],
        "AccessKeyId": iam.create_access_key(UserName="target")["AccessKey"]["AccessKeyId"],
        "PolicyDocument": EVERYTHING, "AssumeRolePolicyDocument": TRUST, "VersionId": "v1", "Status": "Inactive",
        "Tags.member.1.Key": "a", "Tags.member.1.Value": "b", "TagKeys.member.1": "a",
        "Description": "text", "OpenIDConnectProviderArn": "arn:aws:iam::root:oidc-provider/none",
    }  # fmt: skip
    creations = ["CreateUser", "CreateGroup", "CreateRole", "CreatePolicy"]
    reads = [action for action in actions if action.startswith(("Get", "List"))]

    def ask(keys, action):
        status, body = server.call("iam", keys, action, **form)
        return status, re.sub("<RequestId>.*</RequestId>", "", body)

    before = [ask(server.keys(), action) for action in reads]
    for action in sorted(actions, key=creations.__contains__):
        assert ask(None, action)[0] == 403, action
        without = server.session(NotAction=f"iam:{action}")
        for keys in (server.callers["plain user"], server.callers["read-only"], *server.lesser_keys, without):
            assert is_denied(action, *ask(keys, action)), action
        # Another account acts on its own users, groups, roles and policies.
        status, body = ask(server.callers["another account"], action)
        assert action in creations or status == 404 or action in reads and "target" not in body, (action, body)
    assert [ask(server.keys(), action) for action in reads] == before

    # The admin gets past the permission check. Changes go to missing entities, so that they do not depend on each other.
    assert {status for status, _ in before} == {200, 404}
    form = {name: value.replace("target", "missing") for name, value in form.items()}
    for action in sorted(actions, key=creations.__contains__):
        assert ask(server.keys(), action)[0] in (200, 404), action


@pytest.mark.parametrize("action", STS)
def test_sts(server, action):
    form = {"RoleArn": server.role, "RoleSessionName": "test", "WebIdentityToken": "a.b.c", "LDAPUsername": "a", "LDAPPassword": "b"}
    assert [server.call("sts", keys, action, **form)[0] for keys in server.callers.values()] == STS[action]


def test_admin_api(server):
    """The admin token opens every route, and no S3 signature does. The admin server's own tests cover the rights of users."""
    token, paths = server.token(), server.describe("openapi.json")["paths"]
    routes = [f"{method.upper()} {path}" for path in paths for method, about in paths[path].items() if about["x-also"] != "anybody"]
    assert len(routes) > 50
    for route in routes:
        request = re.sub("{.*?}", "none", route.replace("{bucket}", "_"))
        for who, keys in server.callers.items():
            assert send(server.admin, keys, request)[0] == 401, (route, who)
        for wrong in (f"Bearer {server.keys().secret_key}", f"Bearer {token[:-1]}", f"Basic {token}"):
            assert send(server.admin, None, request, headers={"authorization": wrong})[0] == 401, route
        status, body = send(server.admin, None, request, headers={"authorization": f"Bearer {token}"})
        assert status not in (401, 405) and status < 500 and "NoSuchRoute" not in body, (route, body)
    for path in OPEN:
        assert send(server.admin, None, f"GET {path}")[0] == 200
