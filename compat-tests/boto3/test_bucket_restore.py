"""`ringfort bucket restore` puts a versioned bucket back to a point in time."""

import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta

import pytest
from harness.clients import s3_client
from harness.history import Connection
from harness.process import wait_until
from harness.sigv4 import crc32_base64

CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
CLIENTS = 16


@pytest.fixture(autouse=True)
def own_processes(is_external):
    if is_external:
        pytest.skip("needs the admin API")


@pytest.fixture
def versioned(s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    return bucket


def listed(s3, bucket):
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    return [entry for page in pages for entry in page.get("Contents", [])]


def checkpoint(s3, bucket):
    """A time after all objects and before all later writes. Listings show whole seconds."""
    newest = max(entry["LastModified"] for entry in listed(s3, bucket)) + timedelta(seconds=1)
    wait_until(lambda: datetime.now(UTC) > newest + timedelta(milliseconds=2), "the clock has moved on", 60)
    return newest.isoformat()


def counts(summary):
    return summary["restored"], summary["deleted"], summary["unchanged"]


def test_objects_return_as_they_were_and_the_restore_can_be_undone(cluster, s3_other, versioned):
    s3 = s3_other  # Only this gateway allows SSE-C without TLS.
    kinds = {"plain": {}, "customer": CUSTOMER, "kms": {"ServerSideEncryption": "aws:kms"}}
    keys = {f"in/{name} {size}": (size, sse) for name, sse in kinds.items() for size in (0, 10, 5_000_000)}

    def read(key):
        sse = CUSTOMER if "customer" in key else {}
        got = s3.get_object(Bucket=versioned, Key=key, ChecksumMode="ENABLED", **sse)
        return got["Body"].read(), [got.get(name) for name in ("ETag", "Metadata", "TagCount", "ServerSideEncryption")]

    for key, (size, sse) in keys.items():
        s3.put_object(Bucket=versioned, Key=key, Body=os.urandom(size), Metadata={"a": "b"}, Tagging="c=d", **sse)
    before, good = {key: read(key) for key in keys}, checkpoint(s3, versioned)
    for key in [*keys, "in/note", "outside"]:
        s3.put_object(Bucket=versioned, Key=key, Body=b"")
    s3.delete_object(Bucket=versioned, Key="in/plain 10")
    damaged = listed(s3, versioned)
    restore = ("bucket", "restore", versioned, "--prefix", "in/", "--to")

    preview = cluster.admin(*restore, good, "--preview")
    assert [change["key"] for change in preview["changes"]] == sorted([*keys, "in/note"])
    assert listed(s3, versioned) == damaged
    done = cluster.admin(*restore, good)
    assert counts(done) == counts(preview) == (9, 1, 0)
    assert {key: read(key) for key in keys} == before
    assert {entry["Key"] for entry in listed(s3, versioned)} == {*keys, "outside"}
    assert counts(cluster.admin(*restore, good)) == (0, 0, 10)

    cluster.admin(*restore, done["undo_to"])
    assert [(it["Key"], it["ETag"]) for it in listed(s3, versioned)] == [(it["Key"], it["ETag"]) for it in damaged]


def test_mistakes_and_failed_keys_are_named(cluster, s3, versioned):
    s3.put_object(Bucket=versioned, Key="k", Body=b"good")
    good = checkpoint(s3, versioned)
    s3.put_object(Bucket=versioned, Key="k", Body=b"bad")
    cluster.admin("bucket", "quota", versioned, "--bytes", "1")
    command = [cluster.binary, "bucket", "restore", "--admin-endpoint", f"http://{cluster.node_admin[0]}"]
    env = {**cluster.env, "RINGFORT_ADMIN_TOKEN": cluster.admin_token}
    for name, to, code, sentence in [
        (versioned, "2001-01-01T00:00:00", 2, "a zone"),
        (versioned, "2001-01-01 00:00:00Z", 1, "after the bucket was created"),
        (versioned, "2999-01-01T00:00:00Z", 1, "in the past"),
        ("absent", good, 1, "NoSuchBucket"),
        (versioned, good, 1, "cannot restore k"),
    ]:
        done = subprocess.run([*command, name, "--to", to], check=False, capture_output=True, text=True, env=env)
        assert done.returncode == code and sentence in done.stdout + done.stderr, done


def test_keys_whose_version_is_gone_are_named_and_left_alone(cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="overwritten", Body=b"good")
    s3.put_object(Bucket=bucket, Key="removed", Body=b"good")
    good = checkpoint(s3, bucket)
    s3.put_object(Bucket=bucket, Key="overwritten", Body=b"later")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for key in "new", "removed":
        s3.put_object(Bucket=bucket, Key=key, Body=b"later")
    s3.delete_object(Bucket=bucket, Key="removed", VersionId="null")
    command = [cluster.binary, "bucket", "restore", bucket, "--to", good, "--json"]
    command += ["--admin-endpoint", f"http://{cluster.node_admin[0]}"]
    env = {**cluster.env, "RINGFORT_ADMIN_TOKEN": cluster.admin_token}
    for flags in ["--preview"], []:
        done = subprocess.run([*command, *flags], check=False, capture_output=True, text=True, env=env)
        summary = json.loads(done.stdout)
        assert (done.returncode, summary["is_complete"], summary["gone"], counts(summary)) == (1, False, 2, (0, 1, 0)), done
        assert [it["key"] for it in summary["failures"] if it["is_version_gone"]] == ["overwritten", "removed"]
    assert [it["Key"] for it in listed(s3, bucket)] == ["overwritten", "removed"]


def test_twenty_thousand_objects_return(own_cluster):
    """The cluster is thrown away, so nothing deletes its 60,000 versions. The requests bypass boto3, which takes several times the CPU."""
    endpoint, bucket = own_cluster.endpoints[0], "large"
    s3 = s3_client(endpoint, own_cluster.keys)
    s3.create_bucket(Bucket=bucket)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    bodies = {f"/{bucket}/{number:05}": os.urandom(1_000 if number % 100 else 200_000) for number in range(20_000)}
    paths = list(bodies)

    @contextmanager
    def timed(name):
        began = time.monotonic()
        yield
        print(f"{name} of {len(paths)} objects: {time.monotonic() - began:.1f} s")

    def for_all(work):
        def share(first):
            with closing(Connection(endpoint, own_cluster.keys, timeout_seconds=60)) as connection:
                for path in paths[first::CLIENTS]:
                    work(connection, path)

        with timed(work.__name__), ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(share, range(CLIENTS)))

    def write(connection, path):
        answer = connection.request("PUT", path, headers=[("x-amz-checksum-crc32", crc32_base64(bodies[path]))], body=bodies[path])
        assert answer.status == 200, (path, answer.body)

    def damage(connection, path):
        method, status = ("PUT", 200) if int(path[-5:]) % 3 else ("DELETE", 204)
        answer = connection.request(method, path)
        assert answer.status == status, (path, answer.body)

    def read(connection, path):
        answer = connection.request("GET", path, headers=[("x-amz-checksum-mode", "ENABLED")])
        assert (answer.status, answer.body) == (200, bodies[path]), path
        assert answer.headers["x-amz-checksum-crc32"] == crc32_base64(bodies[path]), path

    for_all(write)
    good = checkpoint(s3, bucket)
    for_all(damage)
    with timed("restore"):
        assert counts(own_cluster.admin("bucket", "restore", bucket, "--to", good, timeout_seconds=900)) == (len(paths), 0, 0)
    for_all(read)
