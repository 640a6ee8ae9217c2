"""MinIO's admin API through minio-py's MinioAdmin, and who may call it."""

import json
from contextlib import closing
from http.client import HTTPConnection

import pytest
from harness.clients import error_of, iam_client, s3_client
from harness.cluster import Keys
from harness.store import Store
from minio import MinioAdmin
from minio.credentials import StaticProvider
from minio.crypto import encrypt
from minio.error import MinioAdminException
from minio.minioadmin import _COMMAND

SECRET = "a secret, with ü"
READ = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::docs/*"]}]}


@pytest.fixture
def store(tmp_path, request):
    store = Store(tmp_path, more=("--partitions", "16"))
    request.addfinalizer(store.process.kill)
    s3 = store.start().s3()
    s3.create_bucket(Bucket="docs")
    s3.put_object(Bucket="docs", Key="file", Body=b"text")
    return store


def admin(store, keys, **more):
    credentials = StaticProvider(keys.access_key, keys.secret_key, keys.token)
    return MinioAdmin(endpoint=store.endpoint, credentials=credentials, secure=False, **more)


def keys_from(store, *words):
    created = store.ringfort(*words)
    return Keys(created["access_key"], created["secret_key"])


def status_of(call):
    try:
        call()
    except MinioAdminException as error:
        return int(error._code)
    return 200


def reads(store, name, secret=SECRET):
    s3 = s3_client(f"http://{store.endpoint}", Keys(name, secret))
    try:
        return s3.get_object(Bucket="docs", Key="file")["Body"].read() == b"text"
    except s3.exceptions.ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403
        return False


def calls(client):
    """One call of each route that this client has."""
    return {
        "add-user": lambda: client.user_add("ann", "stolen-secret"),
        "remove-user": lambda: client.user_remove("ann"),
        "set-user-status": lambda: client.user_disable("ann"),
        "list-users": client.user_list,
        "user-info": lambda: client.user_info("ann"),
        "add to group": lambda: client.group_add("team", ["ann"]),
        "remove from group": lambda: client.group_remove("team", ["ann"]),
        "set-group-status": lambda: client.group_disable("team"),
        "groups": client.group_list,
        "group": lambda: client.group_info("team"),
        "add-canned-policy": lambda: client.policy_add("read", policy=READ),
        "remove-canned-policy": lambda: client.policy_remove("read"),
        "list-canned-policies": client.policy_list,
        "info-canned-policy": lambda: client.policy_info("read"),
        "attach": lambda: client.attach_policy(["readwrite"], user="ann"),
        "detach": lambda: client.detach_policy(["read"], group="team"),
        "set": lambda: client.policy_set("readwrite", user="ann"),
        "entities": lambda: client.get_policy_entities(["ann"], [], []),
        "add-service-account": client.add_service_account,
        "update-service-account": lambda: client.update_service_account(access_key="app", secret_key="stolen-secret"),
        "delete-service-account": lambda: client.delete_service_account("app"),
        "info-service-account": lambda: client.get_service_account("app"),
        "list-service-accounts": lambda: client.list_service_account("ann"),
        "set-bucket-quota": lambda: client.bucket_quota_set("docs", 1),
        "get-bucket-quota": lambda: client.bucket_quota_get("docs"),
        "info": client.info,
        "datausageinfo": client.get_data_usage_info,
        "accountinfo": client.account_info,
    }


def add_ann(store):
    root = admin(store, store.keys())
    root.user_add("ann", SECRET)
    root.policy_add("read", policy=READ)
    root.group_add("team", ["ann"])
    root.attach_policy(["read"], group="team")
    admin(store, Keys("ann", SECRET)).add_service_account(access_key="app", secret_key=SECRET, name="app")
    return root


def test_a_user_gets_a_policy(store):
    root = admin(store, store.keys())
    root.user_add("ann", SECRET)
    assert not reads(store, "ann")
    root.attach_policy(["readonly"], user="ann")
    assert reads(store, "ann")


def test_each_kind_is_created_and_removed(store):
    root = add_ann(store)
    assert reads(store, "ann") and reads(store, "app")
    assert json.loads(root.user_list())["ann"]["memberOf"] == ["team"]
    assert json.loads(root.policy_info("read")) == READ
    assert json.loads(root.get_service_account("app"))["name"] == "app"
    assert json.loads(admin(store, store.keys(), region="eu-north-1").group_list()) == ["team"]
    root.delete_service_account("app")
    assert not reads(store, "app")
    root.group_remove("team", ["ann"])
    assert not reads(store, "ann")
    root.group_remove("team")
    root.policy_set("read,writeonly", user="ann")
    assert reads(store, "ann")
    root.policy_set("writeonly", user="ann")
    assert not reads(store, "ann")
    root.policy_remove("read")
    root.user_remove("ann")
    assert (json.loads(root.user_list()), json.loads(root.group_list())) == ({}, [])
    assert "read" not in json.loads(root.policy_list())
    assert SECRET not in store.process.log_with("MinioAddUser")


def test_no_route_answers_without_its_right(store):
    root = add_ann(store)
    store.ringfort("user", "create", "plain")
    root.attach_policy(["readwrite"], user="plain")
    strangers = {
        "a user with all of S3": keys_from(store, "key", "create", "--user", "plain"),
        "a read-write key": keys_from(store, "key", "create", "--role", "read-write"),
        "an admin key for one bucket": keys_from(store, "key", "create", "--role", "admin", "--bucket", "docs"),
        "a wrong secret": Keys(store.keys().access_key, "wrong-secret"),
        "an unknown key": Keys("nobody", SECRET),
    }
    for who, keys in strangers.items():
        answers = {name: status_of(call) for name, call in calls(admin(store, keys)).items()}
        assert answers == dict.fromkeys(answers, 403), who
    assert reads(store, "ann") and reads(store, "app")


def test_another_account_reaches_nothing(store):
    add_ann(store)
    tenant = admin(store, keys_from(store, "account", "create", "tenant"))
    own = {"list-users", "groups", "list-canned-policies", "add-canned-policy", "remove-canned-policy", "entities", "info"}
    own |= {"add-service-account", "list-service-accounts", "datausageinfo", "accountinfo"}
    assert {name for name, call in calls(tenant).items() if status_of(call) == 200} == own
    assert json.loads(tenant.user_list()) == {}
    assert json.loads(tenant.info())["buckets"]["count"] == 0
    assert "docs" not in tenant.get_data_usage_info() + tenant.account_info()
    tenant.user_add("bob", SECRET)
    tenant.attach_policy(["consoleAdmin"], user="bob")
    assert reads(store, "ann") and reads(store, "app") and not reads(store, "bob")


def test_an_operators_quota_stays(store):
    root = admin(store, store.keys())
    root.bucket_quota_set("docs", 5)
    assert error_of(store.s3().put_object, Bucket="docs", Key="large", Body=b"x" * 100) == (403, "QuotaExceeded")
    root.bucket_quota_set("docs", 1000)
    store.ringfort("bucket", "quota", "docs", "--bytes", "1000")
    assert status_of(lambda: root.bucket_quota_clear("docs")) == 403
    admin(store, keys_from(store, "operator", "add", "olga")).bucket_quota_set("docs", 2000)
    assert json.loads(root.bucket_quota_get("docs"))["size"] == 2000


def add_uploader(store):
    """`ann` may read, write and list `docs`, but not `hidden`."""
    root = admin(store, store.keys())
    store.s3().create_bucket(Bucket="hidden")
    statement = READ["Statement"][0] | {"Action": ["s3:GetObject", "s3:PutObject", "s3:ListBucket"]}
    root.policy_add("docs", policy=READ | {"Statement": [statement]})
    root.user_add("ann", SECRET)
    root.attach_policy(["docs"], user="ann")
    return root, s3_client(f"http://{store.endpoint}", Keys("ann", SECRET))


def test_a_user_sees_its_buckets_and_gets_more_by_any_route(store):
    root, ann = add_uploader(store)
    assert [it["Name"] for it in ann.list_buckets()["Buckets"]] == ["docs"]
    assert "ContinuationToken" not in ann.list_buckets(MaxBuckets=1)
    assert ann.list_buckets(Prefix="hid")["Buckets"] == []
    own = json.loads(admin(store, Keys("ann", SECRET)).account_info())
    assert [(it["name"], it["objects"], it["size"]) for it in own["Buckets"]] == [("docs", 1, 4)]
    assert json.loads(root.get_data_usage_info())["bucketsUsageInfo"]["docs"]["objectsCount"] == 1

    upload = {"Bucket": "docs", "Key": "parts"}
    upload["UploadId"] = ann.create_multipart_upload(**upload)["UploadId"]
    iam = iam_client(f"http://{store.endpoint}", store.keys())
    link = {"UserName": "ann", "PolicyArn": "arn:aws:iam::aws:policy/AmazonS3FullAccess"}
    iam.attach_user_policy(**link)
    ann.list_parts(**upload)
    store.ringfort("policy", "attach", "readonly", "--user", "ann")
    iam.detach_user_policy(**link)
    assert error_of(ann.list_parts, **upload) == error_of(ann.abort_multipart_upload, **upload) == (403, "AccessDenied")


def test_self_service_reaches_only_ones_own_keys(store):
    root, _ = add_uploader(store)
    root.user_add("bob", SECRET)
    iam = iam_client(f"http://{store.endpoint}", Keys("ann", SECRET), parameter_validation=False)
    ann = admin(store, Keys("ann", SECRET))
    made = iam.create_access_key()["AccessKey"]["AccessKeyId"]
    assert {it["AccessKeyId"] for it in iam.list_access_keys()["AccessKeyMetadata"]} == {"ann", made}
    ann.add_service_account(access_key="narrow", secret_key=SECRET, policy=READ)
    for call, arguments in [
        (iam.create_access_key, {"UserName": "bob"}),
        (iam.list_access_keys, {"UserName": "bob"}),
        (iam.delete_access_key, {"AccessKeyId": "ann"}),
        (iam.update_access_key, {"AccessKeyId": made, "Status": "Active"}),
        (iam_client(f"http://{store.endpoint}", Keys("narrow", SECRET)).create_access_key, {}),
    ]:
        assert error_of(call, **arguments) == (403, "AccessDenied"), arguments
    iam.delete_access_key(AccessKeyId=made)
    with pytest.raises(MinioAdminException, match="XMinioIAMServiceAccountNotAllowed"):
        ann.add_service_account(access_key="bob", secret_key=SECRET)
    assert status_of(lambda: ann.user_add("bob", "stolen-secret")) == status_of(ann.get_data_usage_info) == 403
    ann.user_add("ann", "another-secret")
    assert reads(store, "ann", "another-secret") and not reads(store, "ann")


def test_a_disabled_user_is_added_with_a_policy_of_any_name(store):
    root, name = admin(store, store.keys()), "team: read"

    def add():
        body = json.dumps({"secretKey": SECRET, "status": "disabled", "policy": name}).encode()
        body = encrypt(body, store.keys().secret_key)
        root._url_open(method="PUT", command=_COMMAND.ADD_USER, query_params={"accessKey": "ann"}, body=body)

    assert status_of(add) == 404 and json.loads(root.user_list()) == {}
    root.policy_add(name, policy=READ)
    add()
    assert not reads(store, "ann")
    root.user_enable("ann")
    assert reads(store, "ann")
    store.ringfort("policy", "detach", name, "--user", "ann")
    assert not reads(store, "ann")


def test_the_status_line_names_the_command_to_use(store):
    with closing(HTTPConnection(store.endpoint)) as connection:
        connection.request("GET", "/minio/admin/v3/export-iam", headers={"User-Agent": "madmin-go/3"})
        answer = connection.getresponse()
        assert answer.status == 501 and "`ringfort export`" in answer.reason
    with closing(HTTPConnection(store.endpoint)) as connection:
        connection.request("GET", "/minio/v2/metrics/cluster", headers={"Authorization": "Bearer token"})
        assert "/metrics on the admin port" in connection.getresponse().reason
