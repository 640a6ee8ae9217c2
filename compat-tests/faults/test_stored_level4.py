"""What 0.4.0 stored at feature level 4: links, snapshots, clones, a paired site, roles of buckets, identities and the damage log.

The store `server` has three nodes and the code 2+1, and leads. `other` follows it and holds its tier. That one has a single replica,
so no repair can hide a lost link. Buckets named `local-*` do not follow.
"""

import hashlib
import json
import os
import subprocess
import tarfile
from pathlib import Path

import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from botocore.httpsession import URLLib3Session
from harness.clients import error_of, s3_client
from harness.cluster import Keys
from harness.ports import STORED_SITE_PORTS, stored_ports
from harness.process import wait_until
from harness.store import Store

STORED = Path(__file__).resolve().parents[2] / "tests" / "stored"
MANIFEST = json.loads((STORED / "6e5e649f.level4.json").read_text())
APPLICATIONS = ("shop-key", "reader-key", "off-key", "tenant-key", "mcuser", "mcoff", "mcservice")
LINKED_BYTES, PART_BYTES = 66_000, 5 << 20

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")


@pytest.fixture
def sites(tmp_path):
    with tarfile.open(STORED / "6e5e649f.tar.xz") as packed:
        packed.extractall(tmp_path, filter="data")
    flags = ("--allow-sse-c-over-http", "--allow-reserved-bucket-names")
    stores = {name: Store(tmp_path, [name], flags, port) for name, port in STORED_SITE_PORTS.items()}
    with stored_ports("6e5e649f"):
        try:
            yield {name: store.start() for name, store in stores.items()}
        finally:
            for store in stores.values():
                store.process.terminate()


def client_of(store, access_key):
    return s3_client(f"http://{store.endpoint}", Keys(access_key, store.keys().secret_key))


def customer_key(key):
    return {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32} if key.endswith("customer") else {}


def read(s3, bucket, key):
    """The body, or the error's code."""
    try:
        return s3.get_object(Bucket=bucket, Key=key)["Body"].read()
    except ClientError as error:
        return error.response["Error"]["Code"].encode()


def contents(s3, bucket):
    listed = s3.list_object_versions(Bucket=bucket)
    found = {
        kind: [f"{it['Key']} {it['VersionId']} {it['IsLatest']}" for it in listed.get(kind, [])] for kind in ("Versions", "DeleteMarkers")
    }
    for version in listed.get("Versions", []):
        place = {"Bucket": bucket, "Key": version["Key"], "VersionId": version["VersionId"]}
        response = s3.get_object(**place, ChecksumMode="ENABLED", **customer_key(version["Key"]))
        found[f"{version['Key']} {version['VersionId']}"] = response | {
            "sha256": hashlib.sha256(response["Body"].read()).hexdigest(),
            "tags": s3.get_object_tagging(**place)["TagSet"],
            "modified": response["LastModified"].timestamp(),
        }
    for upload in s3.list_multipart_uploads(Bucket=bucket).get("Uploads", []):
        parts = s3.list_parts(Bucket=bucket, Key=upload["Key"], UploadId=upload["UploadId"])
        found[f"upload {upload['Key']} {upload['UploadId']}"] = parts.get("Parts", [])
    return found


def state_of(sites):
    """Everything that the manifest describes, under its names."""

    def show(*words, at="server"):
        return sites[at].ringfort(*words, codes=(0, 1))

    for name, store in sites.items():
        s3 = store.s3()
        for bucket in MANIFEST["buckets"][name]:
            yield f"{name}/{bucket}", contents(s3, bucket)
        for access_key in APPLICATIONS:
            application = client_of(store, access_key)
            yield f"{name}: what {access_key} reads", [read(application, "followed", key).decode() for key in ("open/a", "closed")]
        yield f"{name}: export", show("export", at=name)
        yield f"{name}: site", show("site", "show", at=name)["site"]
        yield f"{name}: roles", show("replication", "role", at=name)["roles"]
    yield "snapshots", {it["name"]: it for it in show("snapshot", "list", "local-snapshots")["snapshots"]}
    diff = sites["server"].run("snapshot", "diff", "local-snapshots", "first", "second")
    yield "diff", [json.loads(line) for line in diff.stdout.splitlines()]
    for clone in ("local-clone", "local-unfinished"):
        yield f"clone {clone}", show("bucket", "clones", "show", clone)
    yield "open damage", show("damage", "list")["versions"]
    yield "accepted damage", show("damage", "list", "--accepted")["versions"]
    yield "policy as mc sent it", minio_policy(sites["server"], "wide")


def minio_policy(store, name):
    request, keys = AWSRequest("GET", f"http://{store.endpoint}/minio/admin/v3/info-canned-policy?name={name}"), store.keys()
    S3SigV4Auth(Credentials(keys.access_key, keys.secret_key), "s3", "").add_auth(request)
    return json.loads(URLLib3Session().send(request.prepare()).content)


def differences(path, stored, now):
    """A later release may add fields."""
    if isinstance(stored, dict) and isinstance(now, dict):
        for name, value in stored.items():
            yield from differences(f"{path}: {name}", value, now.get(name))
    elif isinstance(stored, list) and isinstance(now, list) and len(stored) == len(now):
        for pair in zip(stored, now, strict=True):
            yield from differences(path, *pair)
    elif stored != now:
        yield f"{path}: {stored!r:.200} became {now!r:.200}"


def test_everything_opens_whole_and_goes_on_at_the_newest_level(sites):
    assert list(differences("as stored", MANIFEST["state"], dict(state_of(sites)))) == []
    for store in sites.values():
        store.raise_level(status_codes=(0, 1))  # The stored damage is a problem.
        store.stop()
        subprocess.run([store.binary, "node", "rebuild-index", "--data", store.data], check=True, capture_output=True)
        store.start()
    assert list(differences("raised and rebuilt", MANIFEST["state"], dict(state_of(sites)))) == []
    uploads_complete(**sites)
    snapshots_hold_and_restore(sites["server"])
    the_clone_resumes(sites["server"])
    the_pair_goes_on(**sites)


def uploads_complete(server, other):
    def complete(s3, bucket, key, last_part=None):
        (upload,) = s3.list_multipart_uploads(Bucket=bucket, Prefix=key)["Uploads"]
        place = {"Bucket": bucket, "Key": key, "UploadId": upload["UploadId"]}
        if last_part:
            s3.upload_part(**place, PartNumber=9, Body=last_part)
        parts = [{"PartNumber": it["PartNumber"], "ETag": it["ETag"]} for it in s3.list_parts(**place)["Parts"]]
        s3.complete_multipart_upload(**place, MultipartUpload={"Parts": parts})
        return read(s3, bucket, key)

    for kind in ("plain", "s3"):
        assert complete(server.s3(), "local-links", f"open/{kind}") == hashlib.shake_128(kind.encode()).digest(LINKED_BYTES)
    assert complete(server.s3(), "local-links", "undecided", b"only") == b"only"
    assert complete(other.s3(), "local-parts", "open", b"end") == hashlib.shake_128(b"large").digest(PART_BYTES) * 2 + b"end"


def snapshots_hold_and_restore(server):
    """Three versions were written before each of four snapshots, and the snapshot `dropped` was deleted."""
    s3, bucket = server.s3(), "local-snapshots"
    older = s3.list_object_versions(Bucket=bucket, Prefix="changing")["Versions"][1:]
    assert len(older) == 12
    for version in older:
        place = {"Bucket": bucket, "Key": "changing", "VersionId": version["VersionId"]}
        snapshot, number = s3.head_object(**place)["Metadata"]["text"].split()
        if number == "2" and snapshot != "dropped":
            assert error_of(s3.delete_object, **place) == (403, "AccessDenied")
        else:
            s3.delete_object(**place)
    server.ringfort("bucket", "restore", bucket, "--snapshot", "first")
    assert read(s3, bucket, "null") == b"before versioning"


def the_clone_resumes(server):
    """A quota stopped it."""
    tenant = client_of(server, "tenant-key")
    assert error_of(tenant.put_object, Bucket="local-unfinished", Key="c") == (409, "InvalidBucketState")
    server.ringfort("account", "quota", "tenant", "--objects", "none")
    clone = ("bucket", "clone", "local-tenant", "local-unfinished", "--snapshot", "full")
    wait_until(lambda: server.run(*clone).returncode == 0, "the end of the cached quota", 120, 0.5)
    assert read(tenant, "local-unfinished", "b") == b"b"


def the_pair_goes_on(server, other):
    def replicates(primary, secondary, bucket, key, refusal=(409, "InvalidBucketState")):
        primary.put_object(Bucket=bucket, Key=key, Body=b"new")
        assert error_of(secondary.put_object, Bucket=bucket, Key="refused") == refusal
        wait_until(lambda: read(secondary, bucket, key) == b"new", f"the replica of {bucket}/{key}", 120, 0.25)

    server.ringfort("key", "delete", "reader-key")
    replicates(server.s3(), other.s3(), "followed", "later")
    assert read(client_of(other, "reader-key"), "followed", "later") == b"InvalidAccessKeyId"
    replicates(other.s3(), server.s3(), "switched", "later")
    other.ringfort("replication", "failover", "switched")
    replicates(server.s3(), other.s3(), "switched", "back", (503, "SlowDown"))
