"""Every imported identity sends the same requests to a real MinIO and to Ringfort. With -s, it lists what only Ringfort denies."""

import json
from collections import defaultdict
from datetime import UTC, datetime

from botocore import UNSIGNED
from botocore.exceptions import ClientError
from harness import peers
from harness.clients import s3_client
from harness.cluster import Keys
from harness.store import Store

SECRET = "a secret, with ü"
OBJECTS = [("docs", "home/homes/file"), ("docs", "secret/app-logs"), ("app-logs", "file"), ("public", "file"), ("public", "secret/file")]
BUCKETS = sorted({bucket for bucket, _ in OBJECTS})
TAGS = {"TagSet": [{"Key": "class", "Value": "open"}]}
RETENTION = {"Mode": "GOVERNANCE", "RetainUntilDate": datetime(2100, 1, 1, tzinfo=UTC)}
PERSON = "ann@example.com"


def statement(effect, actions, resources, element="Resource", **conditions):
    return {
        "Effect": effect,
        "Action": [{"*": "*", "ALL": "s3:*"}.get(action, f"s3:{action}") for action in actions.split()],
        element: [f"arn:aws:s3:::{resource}" for resource in resources.split()],
        **({"Condition": conditions} if conditions else {}),
    }


def allow(*args, **conditions):
    return [statement("Allow", *args, **conditions)]


def all_but(*args, **conditions):
    return [*allow("ALL", "*"), statement("Deny", *args, **conditions)]


# Each belongs to a user of the same name. MinIO cannot export a policy with NotAction.
POLICIES = {
    "objects": allow("ALL", "docs/*"),
    "bucket": allow("ALL", "docs"),
    "suffix": allow("ALL", "*-logs/* *ocs"),
    "elsewhere": allow("ALL", "docs/*", "NotResource"),
    "wildcards": allow("GetObject* PutObject* List*", "*"),
    "versions": allow("GetObjectVersion DeleteObjectVersion GetObjectVersionTagging ListBucketVersions", "*"),
    "creator": allow("CreateBucket PutObjectRetention DeleteObject", "*"),
    "homes": allow("ALL", "docs/home/${aws:userid}/*") + allow("ListBucket", "docs", StringLike={"s3:prefix": "home/${aws:username}/*"}),
    "claims": allow("ALL", "docs/${jwt:sub}*"),
    "tagged": allow("GetObject", "*", StringEquals={"s3:ExistingObjectTag/class": "open"}),
    "tagged-all": allow("ALL", "*", StringEquals={"s3:ExistingObjectTag/class": "open"}),
    "referred": allow("ALL", "*", StringNotEquals={"aws:Referer": ""}),
    "paged": allow("ListBucket", "*", NumericNotEquals={"s3:max-keys": "5"}),
    "local": allow("ALL", "*", IpAddress={"aws:SourceIp": "127.0.0.0/8"}),
    "no-docs": all_but("GetObject DeleteObject ListBucket", "docs/*"),
    "no-versions": all_but("GetObjectVersion DeleteObjectVersion", "docs/*"),
    "no-tags": all_but("GetObjectTagging PutObjectTagging DeleteObjectTagging", "*"),
    "no-policy": all_but("GetBucketPolicy PutBucketPolicy", "docs"),
    "no-star": all_but("*", "docs/secret/*"),
    "no-others": all_but("ALL", "docs/home/*", "NotResource"),
    "no-current": all_but("GetObject DeleteObject", "*", StringEquals={"s3:versionid": ""}),
    "no-plain": all_but("PutObject", "*", Null={"s3:x-amz-server-side-encryption": True}),
    "no-id": all_but("ALL", "docs*", StringEquals={"aws:userid": "no-id"}),
}
BUILT_IN = ["consoleAdmin", "diagnostics", "readonly", "readwrite", "writeonly"]
# The parent, and the account's own policy.
SERVICE_ACCOUNTS = {
    "inherits": ("no-docs", None),
    "narrowed": ("readwrite", allow("GetObject ListBucket PutObject", "docs/*")),
    "widened": ("readonly", allow("ALL", "*")),
    "lister": ("versions", allow("ListBucket", "*")),
    "at-home": ("homes", None),
    "switched-off": ("readwrite", None),
    "of-disabled": ("disabled", None),
    "of-suspended": ("suspended", None),
    "of-root": (peers.Peer.access_key, None),
    "of-root-narrowed": (peers.Peer.access_key, all_but("DeleteObject", "*")),
}


def document(statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def add_identities(minio):
    def file(statements):
        (minio.folder / "policy.json").write_text(document(statements))
        return "policy.json"

    for name, statements in POLICIES.items():
        minio.mc("admin", "policy", "create", "peer", name, file(statements))
    users = {name: name for name in [*POLICIES, *BUILT_IN]} | dict.fromkeys([PERSON, "disabled", "suspended", "READONLY"], "readwrite")
    for name, policy in (users | {"nobody": None}).items():
        minio.mc("admin", "user", "add", "peer", name, SECRET)
        if policy:
            minio.mc("admin", "policy", "attach", "peer", policy, "--user", name)
    for name, (parent, own) in SERVICE_ACCOUNTS.items():
        policy = ["--policy", file(own)] if own else []
        minio.mc("admin", "user", "svcacct", "add", "peer", parent, "--access-key", name, "--secret-key", SECRET, *policy)
    for command in (
        f"group add peer staff {PERSON}",
        "policy attach peer no-versions --group staff",
        "group add peer former suspended",
        "group disable peer former",
        "user disable peer disabled",
        "user svcacct disable peer switched-off",
    ):
        minio.mc("admin", *command.split())
    return [*users, "nobody", *SERVICE_ACCOUNTS]


def add_objects(s3):
    for bucket in BUCKETS:
        s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    public = [*allow("GetObject PutObject ListBucket", "public public/*"), statement("Deny", "GetObject", "public/secret/*")]
    s3.put_bucket_policy(Bucket="public", Policy=document([{**it, "Principal": "*"} for it in public]))
    return {(bucket, key): s3.put_object(Bucket=bucket, Key=key, Body=b"x", Tagging="class=open")["VersionId"] for bucket, key in OBJECTS}


def requests(versions):
    """Kind, operation and arguments. None changes the answer to another."""
    yield "list_buckets", "list_buckets", {}
    for bucket in BUCKETS:
        for kind, more in {
            **{f"get_bucket_{name}": {} for name in ("acl", "cors", "location", "policy", "versioning")},
            **{f"list_{name}": {} for name in ("objects_v2", "object_versions", "multipart_uploads")},
            "list_objects_v2 home": {"Prefix": "home/homes/"},
            "head_bucket": {},
            "create_bucket": {},
            "create_bucket locked": {"ObjectLockEnabledForBucket": True},
            "delete_bucket": {},
            "delete_bucket_lifecycle": {},
            "put_bucket_tagging": {"Tagging": TAGS},
            "put_bucket_acl": {"ACL": "private"},
        }.items():
            yield kind, kind.split()[0], {"Bucket": bucket, **more}
    for (bucket, key), version_id in versions.items():
        version, new = {"VersionId": version_id}, {"Key": f"{key}.new"}
        for kind, more in {
            "get_object": {},
            "get_object version": version,
            "get_object_acl": {},
            "get_object_attributes version": version | {"ObjectAttributes": ["ETag"]},
            "get_object_tagging version": version,
            "put_object_tagging version": version | {"Tagging": TAGS},
            "put_object_legal_hold": {"LegalHold": {"Status": "OFF"}},
            "put_object_retention version": version | {"Retention": RETENTION},
            "put_object_acl": {"ACL": "private"},
            "put_object": new,
            "put_object tagged": new | {"Tagging": "a=b", "ACL": "private"},
            "copy_object": new | {"CopySource": f"{bucket}/{key}"},
            "copy_object version": new | {"CopySource": f"{bucket}/{key}?versionId={version_id}"},
            "delete_object": new,
            "delete_object version": new | {"VersionId": "null"},
            "list_parts": new,
            "abort_multipart_upload": new,
        }.items():
            yield kind, kind.split()[0], {"Bucket": bucket, "Key": key, **more}
        yield "delete_objects version", "delete_objects", {"Bucket": bucket, "Delete": {"Objects": [new | {"VersionId": "null"}]}}


def is_allowed(s3, operation, arguments):
    try:
        if operation in ("list_parts", "abort_multipart_upload"):
            arguments = arguments | {"UploadId": s3.create_multipart_upload(**arguments)["UploadId"]}
        answer = getattr(s3, operation)(**arguments)
        if "Body" in answer:
            answer["Body"].read()
    except ClientError as error:
        status = error.response["ResponseMetadata"]["HTTPStatusCode"]
        assert status in (400, 403, 404, 409), (operation, error)
        return status != 403
    return all(error["Code"] != "AccessDenied" for error in answer.get("Errors", []))


def test_no_imported_identity_gains_a_right(tmp_path, monkeypatch, request):
    store = Store(tmp_path)
    request.addfinalizer(store.process.kill)
    gained, lost, allowed = defaultdict(set), defaultdict(set), 0
    with peers.minio(tmp_path / "minio") as minio:
        identities = [*add_identities(minio), "anonymous"]
        asked = list(requests(add_objects(minio.client())))
        monkeypatch.setenv("RINGFORT_SOURCE_SECRET_KEY", minio.secret_key)
        source = (minio.endpoint, "--source-access-key", minio.access_key)
        report = store.start().ringfort("import", "start", *source, "--finish", "--allow-hidden-keys", codes=(4,), timeout_seconds=300)
        for name in identities:
            config = {"signature_version": UNSIGNED} if name == "anonymous" else {}
            clients = [s3_client(endpoint, Keys(name, SECRET), **config) for endpoint in (minio.endpoint, f"http://{store.endpoint}")]
            for kind, operation, arguments in asked:
                there, here = (is_allowed(s3, operation, arguments) for s3 in clients)
                allowed += here
                if here and there and operation == "list_buckets":
                    shown = [[it["Name"] for it in s3.list_buckets()["Buckets"]] for s3 in clients]
                    assert set(shown[1]) <= set(shown[0]), name
                if here != there:
                    (gained if here else lost)[kind].add(name)

    print(*(f"{item['severity']}: {item['message']}" for item in report["items"]), sep="\n")
    print(f"{len(identities)} identities, {len({it[0] for it in asked})} kinds, {len(identities) * len(asked)} requests, {allowed} allowed")
    print(*(f"denied only here: {kind}: {', '.join(sorted(names))}" for kind, names in lost.items()), sep="\n")
    assert not gained, dict(gained)
    for kind in ("get_object", "get_object version", "put_object", "delete_object", "list_objects_v2 home"):
        assert not lost[kind], kind
