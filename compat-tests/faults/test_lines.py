"""Replication over a line with 50 ms each way, which breaks every 24 MiB. With `-s`, the tests print their figures.

RINGFORT_LINE_MIB is the size of the large object, and RINGFORT_LINE_OBJECTS the number of small ones.
"""

import hashlib
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from harness import peers
from harness.imports import running_target, version_differences
from harness.long_line import long_line
from harness.process import wait_until
from harness.sites import add_remote

MIB = 1 << 20
LARGE_MIB = int(os.environ.get("RINGFORT_LINE_MIB", "128"))
SMALL_OBJECTS = int(os.environ.get("RINGFORT_LINE_OBJECTS", "500"))
BUCKET = {"Bucket": "line"}


def replicate(first, address, keys):
    first.s3().create_bucket(**BUCKET)
    add_remote(first, "far", address, keys)
    first.ringfort("replication", "add", "line", "--to", "far")
    first.ringfort("replication", "status", "--wait")


def has(s3, key):
    return s3.list_objects_v2(**BUCKET, Prefix=key, MaxKeys=1)["KeyCount"] > 0


@pytest.mark.parametrize("breaks", ["each", "all"])
@pytest.mark.parametrize("store", ["ringfort", "minio"])
def test_a_large_object_resumes_and_small_ones_pass_it(tmp_path, store, breaks):
    with ExitStack() as stack:
        first = stack.enter_context(running_target(tmp_path / "first"))
        if store == "ringfort":
            second = stack.enter_context(running_target(tmp_path / "second"))
            address, keys, copy = second.endpoint, second.keys(), second.s3()
        else:
            keys = stack.enter_context(peers.minio(tmp_path / "minio"))
            address, copy = keys.address, keys.client()
        line = stack.enter_context(long_line(address, breaks))
        replicate(first, line.address, keys)
        s3, path, digest, noise = first.s3(), tmp_path / "large", hashlib.sha256(), random.Random(1)
        with path.open("wb") as file:
            for _ in range(LARGE_MIB):
                digest.update(block := noise.randbytes(MIB))
                file.write(block)
        s3.upload_file(str(path), "line", "large")
        path.unlink()

        began = time.monotonic()
        wait_until(lambda: line.sent_bytes > MIB, "the transfer to begin", 60)
        written = time.monotonic()
        s3.put_object(**BUCKET, Key="small", Body=b"x")
        wait_until(lambda: has(copy, "small"), "the small object", 60, 0.02)
        small_seconds = time.monotonic() - written
        assert not has(copy, "large")
        (link,) = first.ringfort("replication", "status", codes=(0, 1))["links"]
        assert 0 < link["backlog"]["bytes"] <= LARGE_MIB * MIB + 1

        wait_until(lambda: has(copy, "large"), "the large object", 120 + LARGE_MIB, 0.5)
        ratio = line.sent_bytes / (LARGE_MIB * MIB)
        print(
            f"\nto {store}, {breaks}: {LARGE_MIB} MiB in {time.monotonic() - began:.0f} s with {ratio:.2f} times its bytes"
            f" and {line.break_count} breaks; a small object passed it in {small_seconds:.2f} s"
        )
        arrived = hashlib.sha256()
        for block in copy.get_object(**BUCKET, Key="large")["Body"].iter_chunks(MIB):
            arrived.update(block)
        assert arrived.digest() == digest.digest()
        first.ringfort("replication", "status", "--wait")
        assert not copy.list_multipart_uploads(**BUCKET, Prefix="large").get("Uploads")
        if store == "ringfort":
            assert not version_differences(s3, copy, "line")
        # Two breaks show that the object's own parts are too large for another store. Only a long transfer makes up for them.
        assert ratio < (1.3 if store == "ringfort" or LARGE_MIB >= 1024 else 1.6)


def seconds_for_small_objects(s3, copy):
    """From the first write until all have arrived, and from the last."""
    s3.put_object(**BUCKET, Key="first", Body=b"x")
    wait_until(lambda: has(copy, "first"), "the first object", 60)
    began, missing = time.monotonic(), [f"small/{it:07}" for it in range(SMALL_OBJECTS)]
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda key: s3.put_object(**BUCKET, Key=key, Body=os.urandom(4096)), missing))
    written, after = time.monotonic(), "small/"

    def has_all():
        nonlocal after
        listed = {it["Key"] for it in copy.list_objects_v2(**BUCKET, StartAfter=after).get("Contents", [])}
        while missing and missing[0] in listed:
            after = missing.pop(0)
        return not missing

    wait_until(has_all, "the small objects", 600, 0.05)
    return time.monotonic() - began, time.monotonic() - written


def test_small_objects_beside_two_minios(tmp_path):
    with running_target(tmp_path / "first") as first, running_target(tmp_path / "second") as second, long_line(second.endpoint) as line:
        replicate(first, line.address, second.keys())
        ours = seconds_for_small_objects(first.s3(), second.s3())
    with peers.minio(tmp_path / "one") as one, peers.minio(tmp_path / "two") as two, long_line(two.address) as line:
        for s3 in one.client(), two.client():
            s3.create_bucket(**BUCKET)
            s3.put_bucket_versioning(**BUCKET, VersioningConfiguration={"Status": "Enabled"})
        one.mc("replicate", "add", "peer/line", "--remote-bucket", f"http://{two.access_key}:{two.secret_key}@{line.address}/line")
        theirs = seconds_for_small_objects(one.client(), two.client())
    for name, (whole, tail) in {"Ringfort": ours, "MinIO": theirs}.items():
        print(
            f"\n{name}: {SMALL_OBJECTS} objects of 4 KiB in {whole:.1f} s ({SMALL_OBJECTS / whole:.0f}/s), {tail:.2f} s after the last write"
        )
