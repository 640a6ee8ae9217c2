"""What MinIO's clients add to S3, and stores that drop the slash at the start of a key."""

import gzip
import io
import json
import os
import tarfile
from contextlib import ExitStack

import pytest
import urllib3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from harness.clients import error_of, iam_client, s3_client
from harness.cluster import Cluster, Keys, http_status
from harness.minio_volume import Volume
from harness.names import fresh_name
from harness.process import wait_until
from harness.sites import add_remote
from harness.store import Store
from minio import Minio
from minio.commonconfig import SnowballObject

BATCH = {"x-amz-meta-snowball-auto-extract": "true"}
FORCE = {"x-minio-force-delete": "true"}
AGENT = {"User-Agent": "MinIO (Linux; amd64) minio-java/8.5.17"}
HTTP = urllib3.PoolManager(timeout=300, retries=False)


@pytest.fixture(scope="module")
def new_store(tmp_path_factory):
    with ExitStack() as stack:

        def start(*more):
            store = Store(tmp_path_factory.mktemp("store"), more=("--partitions", "16", *more))
            stack.callback(store.process.kill)
            return store.start()

        yield start


@pytest.fixture(scope="module")
def store(new_store):
    return new_store()


@pytest.fixture(scope="module")
def dropping(new_store):
    return new_store("--leading-slash", "drop")


@pytest.fixture
def app(store):
    store.s3().create_bucket(Bucket=(name := fresh_name()))
    return name


def send(store, method, path, headers=None, body=b"", unsigned=None):
    request, keys = AWSRequest(method, f"http://{store.endpoint}/{path}", headers, body), store.keys()
    S3SigV4Auth(Credentials(keys.access_key, keys.secret_key), "s3", "us-east-1").add_auth(request)
    return HTTP.request(method, request.url, body=body, headers=dict(request.headers) | (unsigned or {}))


def archive(*names, body=b"text", **fields):
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for name in names:
            entry = tarfile.TarInfo(name)
            for field, value in {"size": len(body), **fields}.items():
                setattr(entry, field, value)
            tar.addfile(entry, io.BytesIO(body))
    return packed.getvalue()


def keys_in(store, bucket):
    return [it["Key"] for it in store.s3().list_objects_v2(Bucket=bucket).get("Contents", [])]


def enable_versions(store, bucket):
    store.s3().create_bucket(Bucket=bucket)
    store.s3().put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})


@pytest.mark.parametrize("compression", [False, True])
def test_a_batch_becomes_objects_with_the_buckets_encryption(store, app, compression):
    s3, keys = store.s3(), store.keys()
    rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]
    s3.put_bucket_encryption(Bucket=app, ServerSideEncryptionConfiguration={"Rules": rules})
    files = {"empty": b"", "large": os.urandom(6 << 20), "ü/" + "n" * 200: b"long name"}
    objects = [SnowballObject(object_name=key, data=io.BytesIO(body), length=len(body)) for key, body in files.items()]
    client = Minio(endpoint=store.endpoint, access_key=keys.access_key, secret_key=keys.secret_key, secure=False)
    client.upload_snowball_objects(app, objects, compression=compression)
    assert keys_in(store, app) == list(files)
    for key, body in files.items():
        found = s3.get_object(Bucket=app, Key=key)
        assert (found["Body"].read(), found["Metadata"], found["ServerSideEncryption"]) == (body, {}, "AES256")


def test_a_file_gets_the_prefix_and_its_own_headers(store, app):
    body = archive("./a//b", pax_headers={"minio.metadata.Content-Type": "text/csv"})
    assert send(store, "PUT", f"{app}/x", BATCH | {"x-amz-meta-minio-snowball-prefix": "in"}, body).status == 200
    assert store.s3().head_object(Bucket=app, Key="in/a/b")["ContentType"] == "text/csv"


def test_a_bad_batch_stores_nothing(store, app):
    for body, more, code in [
        (b"\x01no archive" * 100, {}, "InvalidRequest"),
        (archive("a", "b")[:1538], {}, "InvalidRequest"),
        (archive("a", "b")[:1024], {}, "InvalidRequest"),
        (archive("a", "b", body=bytes(1024))[:1536], {}, "InvalidRequest"),
        (gzip.compress(archive("a"))[:-4], {}, "InvalidRequest"),
        (archive("a") + archive("b"), {}, "InvalidRequest"),
        (archive("a", "b/../c"), {}, "InvalidRequest"),
        (archive("a", "b" * 1025), {}, "KeyTooLong"),
        (archive("a", body=b"", type=tarfile.SYMTYPE), {}, "NotImplemented"),
        (archive("a", pax_headers={"minio.versionId": "1"}), {}, "NotImplemented"),
        (b"\xff\x06\0\0S2sTwO", {}, "NotImplemented"),
        (gzip.compress(bytes(1 << 20)) * 65, {}, "EntityTooLarge"),
        (archive("a"), {"x-amz-checksum-crc32": "AAAAAA=="}, "BadDigest"),
    ]:
        assert f"<Code>{code}" in send(store, "PUT", f"{app}/x", BATCH | more, body).data.decode()
    assert keys_in(store, app) == []


def test_a_batch_of_the_go_sdk_needs_no_end(store, app):
    assert send(store, "PUT", f"{app}/snowball-upload-1f.tar", BATCH, archive("a")[:1024]).status == 200
    assert store.s3().get_object(Bucket=app, Key="a")["Body"].read() == b"text"


def test_a_batch_stops_at_the_quota(store, app):
    store.ringfort("bucket", "quota", app, "--objects", 2)
    assert b"QuotaExceeded" in send(store, "PUT", f"{app}/x", BATCH, archive(*"abcdef")).data
    assert len(keys_in(store, app)) <= 2


def test_a_batch_gets_the_default_retention_which_no_force_ends(store):
    s3 = store.s3()
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
    s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
    assert send(store, "PUT", "locked/x", BATCH, archive("a")).status == 200
    assert [send(store, "DELETE", path, FORCE).status for path in ("locked", "locked/a")] == [400, 400]
    assert s3.head_object(Bucket="locked", Key="a")["ObjectLockMode"] == "GOVERNANCE"


@pytest.mark.parametrize("is_versioned", [False, True])
def test_force_removes_a_bucket_of_several_pages(store, app, is_versioned):
    if is_versioned:
        enable_versions(store, app)
    assert send(store, "PUT", f"{app}/x", BATCH, archive(*map(str, range(1100)))).status == 200
    assert send(store, "DELETE", app, {"x-minio-force-delete": "false"}).status == 409
    assert send(store, "DELETE", app, FORCE).status == 204
    assert error_of(store.s3().head_bucket, Bucket=app)[0] == 404


def test_a_signature_for_one_object_reaches_no_other(store, app):
    s3, one = store.s3(), {"Bucket": app, "Key": "dir"}
    s3.put_object(Bucket=app, Key="dir/a")
    assert send(store, "DELETE", f"{app}/dir", unsigned=FORCE).status == 403
    assert HTTP.request("DELETE", s3.generate_presigned_url("delete_object", one), headers=FORCE).status == 403
    url = s3.generate_presigned_url("put_object", one | {"Metadata": {"snowball-auto-extract": "true"}})
    assert HTTP.request("PUT", url, headers=BATCH, body=archive("b")).status == 403
    form = s3.generate_presigned_post(**one, Fields=BATCH, Conditions=[BATCH])
    assert HTTP.request("POST", form["url"], fields=form["fields"] | {"file": ("f", archive("b"))}).status == 403
    assert keys_in(store, app) == ["dir/a"]


def test_other_extensions_are_refused(store, app):
    for method, path, headers in [
        ("PUT", "/a", {"x-minio-source-mtime": "2020-01-01T00:00:00Z"}),
        ("PUT", "/a", {"x-minio-not-invented-yet": "1"}),
        ("PUT", "/a?X-Minio-Source-Etag=1", {}),
        ("POST", "/a?uploads", BATCH),
        ("GET", "/a.zip/b", {"x-minio-extract": "true"}),
        ("GET", "?replication-metrics=2", {}),
    ]:
        assert send(store, method, app + path, headers).status == 501, (path, headers)
    form = store.s3().generate_presigned_post(app, "a")
    fields = form["fields"] | {"x-minio-fanout-list": '{"key": "b"}', "file": ("f", b"")}
    assert HTTP.request("POST", form["url"], fields=fields).status == 501
    assert keys_in(store, app) == []


def test_only_minios_clients_get_no_unasked_checksum_and_may_always_bypass(store, app):
    s3 = store.s3()
    for agent in (AGENT, {}):
        path = f"{app}/a?uploadId={s3.create_multipart_upload(Bucket=app, Key='a')['UploadId']}"
        etag = send(store, "PUT", f"{path}&partNumber=1", agent, b"x").headers["etag"]
        parts = f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
        answer = send(store, "POST", path, agent, parts.encode()).data
        assert b"<ETag>" in answer and (b"Checksum" in answer) == (not agent)
        assert send(store, "DELETE", f"{app}/a", agent | {"x-amz-bypass-governance-retention": "true"}).status == (204 if agent else 400)


def test_a_rule_from_mc_replicates_all_but_keys_that_would_be_unreachable(store, dropping, app):
    for site in (store, dropping):
        enable_versions(site, app)
    add_remote(store, "far", dropping.endpoint, dropping.keys())
    rules = f"""<ReplicationConfiguration><Role>far</Role><Rule><Status>Enabled</Status><Priority>1</Priority>
        <DeleteMarkerReplication><Status/></DeleteMarkerReplication><Filter><Prefix/><And/><Tag/></Filter>
        <Destination><Bucket>arn:aws:s3:::{app}</Bucket></Destination></Rule></ReplicationConfiguration>""".encode()
    assert [send(store, "PUT", f"{app}?replication", agent, rules).status for agent in ({}, AGENT)] == [400, 200]
    for key in ("/a", "b"):
        store.s3().put_object(Bucket=app, Key=key)
    wait_until(lambda: "begins with a slash" in store.run("replication", "show", app).stdout, "the refusal", 60)
    wait_until(lambda: keys_in(dropping, app) == ["b"], "the other key", 60)


def test_an_import_reports_keys_that_would_be_unreachable(store, dropping, app, monkeypatch):
    for key in ("/a", "b"):
        store.s3().put_object(Bucket=app, Key=key)
    monkeypatch.setenv("RINGFORT_SOURCE_ACCESS_KEY", store.keys().access_key)
    monkeypatch.setenv("RINGFORT_SOURCE_SECRET_KEY", store.keys().secret_key)
    for words in (("start", f"http://{store.endpoint}", "--bucket", app), ("finish",)):
        done = dropping.run("import", *words)
        assert done.returncode == 4 and "begins with a slash" in done.stdout, done
    assert keys_in(dropping, app) == ["b"]


def test_only_sites_with_the_same_rule_pair_and_the_follower_refuses_extensions(store, new_store):
    leader, follower = (new_store("--leading-slash", "drop") for _ in range(2))
    leader.s3().create_bucket(Bucket="app")
    leader.s3().put_object(Bucket="app", Key="/a")
    invitation = follower.folder / "invitation"
    invitation.write_text(follower.ringfort("site", "invite")["invitation"])
    pair = ("site", "create", f"http://{follower.endpoint}", "--invitation-file", invitation, "--own-url")
    refused = store.run(*pair, f"http://{store.endpoint}")
    assert refused.returncode != 0 and "--leading-slash keep" in refused.stderr
    leader.ringfort(*pair, f"http://{leader.endpoint}")
    leader.ringfort("replication", "show", "--wait")
    for answer in (send(follower, "DELETE", "app", FORCE), send(follower, "PUT", "app/x", BATCH, archive("b"))):
        assert b"InvalidBucketState" in answer.data
    assert keys_in(follower, "app") == ["a"]


def test_a_backup_remembers_the_rule(store, new_store):
    saved = new_store("--leading-slash", "drop")
    saved.ringfort("backup", "create", "--unsealed", "--output", saved.folder / "backup")
    restore = ("backup", "restore", saved.folder / "backup", "--buckets-and-keys")
    assert saved.ringfort(*restore)["problems"] == []
    assert "--leading-slash drop" in store.run(*restore).stdout


@pytest.mark.parametrize(("first", "stored", "other"), [("minio", "a", "keep"), ("own", "/a", "drop")])
def test_the_first_command_line_fixes_the_rule(tmp_path, request, first, stored, other):
    store = Store(tmp_path, more=("--partitions", "16"))
    request.addfinalizer(store.process.kill)
    own = list(store.process.argv)
    minio = [word for word in own if word != "--data"]
    for argv in (minio, own) if first == "minio" else (own, minio):
        store.process.argv = store.process.restart_argv = argv
        s3 = store.start().s3()
        s3.create_bucket(Bucket="app")
        s3.put_object(Bucket="app", Key="/a")
        assert keys_in(store, "app") == [stored]
        store.process.kill()
    store.process.argv = store.process.restart_argv = [*own, "--leading-slash", other]
    code, log = store.refuses_to_start()
    assert code == 2 and "cannot change" in log


def test_all_gateways_of_a_cluster_follow_its_rule(request):
    cluster = Cluster(nodes=1, replicas=1, settings={"RINGFORT_LEADING_SLASH": "drop", "RINGFORT_PARTITIONS": "16"}).start()
    request.addfinalizer(cluster.stop)
    one, other = (s3_client(endpoint, cluster.keys) for endpoint in cluster.endpoints)
    one.create_bucket(Bucket="app")
    one.put_object(Bucket="app", Key="/a", Body=b"text")
    assert [other.get_object(Bucket="app", Key=key)["Body"].read() for key in ("a", "//a")] == [b"text"] * 2


def test_a_policy_is_explained_for_the_key_as_it_is_stored(store, dropping, app):
    dropping.s3().create_bucket(Bucket=app)
    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{app}/secret"}
    for site, is_allowed in ((store, True), (dropping, False)):
        site.s3().put_bucket_policy(Bucket=app, Policy=json.dumps({"Statement": denial}))
        told = site.ringfort("policy", "explain", f"{app}//secret", "--action", "s3:PutObject", "--access-key", site.keys().access_key)
        assert told["is_allowed"] == is_allowed
        assert (send(site, "PUT", f"{app}//secret").status == 200) == is_allowed


def test_minios_command_line_ignores_acls_and_opens_nothing_later(tmp_path):
    volume = Volume(tmp_path, has_kms=False)
    policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:CreateBucket", "s3:PutObject"], "Resource": "*"}]}
    with volume.serving():
        iam = iam_client(volume.endpoint, Keys(volume.access_key, volume.secret_key))
        iam.create_user(UserName="app")
        iam.put_user_policy(UserName="app", PolicyName="uploads", PolicyDocument=json.dumps(policy))
        key = iam.create_access_key(UserName="app")["AccessKey"]
        app, root = volume.client(key["AccessKeyId"], key["SecretAccessKey"]), volume.client()
        public = {"Bucket": "media", "ACL": "public-read"}
        app.create_bucket(Bucket="media", ACL="public-read-write")
        app.put_object(**public, Key="put")
        app.put_object(Bucket="media", Key="granted", GrantRead='uri="http://acs.amazonaws.com/groups/global/AllUsers"')
        root.copy_object(**public, Key="copied", CopySource="media/put")
        upload = {"Bucket": "media", "Key": "parts", "UploadId": app.create_multipart_upload(**public, Key="parts")["UploadId"]}
        part = {"PartNumber": 1, "ETag": app.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
        assert error_of(root.put_object_acl, **public, Key="put") == (400, "AccessControlListNotSupported")

        root.put_bucket_ownership_controls(Bucket="media", OwnershipControls={"Rules": [{"ObjectOwnership": "ObjectWriter"}]})
        app.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
        for path in ("", "put", "granted", "copied", "parts"):
            assert http_status(f"{volume.endpoint}/media/{path}") == 403, path
        assert error_of(app.put_object, **public, Key="later") == (403, "AccessDenied")
        root.put_object(**public, Key="later")
        assert http_status(f"{volume.endpoint}/media/later") == 200
