"""Replication between real stores, checked through boto3. With `-s`, the long test prints its figures."""

import itertools
import tarfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from harness import import_data, peers
from harness.clients import error_of
from harness.import_data import AWKWARD_KEYS, PATH_LIKE_KEYS, numbered_key
from harness.imports import describe, histories, in_parallel, running_target, unequal, version_differences
from harness.process import wait_until
from harness.sites import Line, add_remote

# MinIO has its own dates, checksums and storage classes.
NOT_AT_MINIO = [
    "last-modified",
    "x-amz-storage-class",
    *(f"x-amz-checksum-{it}" for it in ("type", "crc32", "crc64nvme", "sha1", "sha256")),
]


@pytest.fixture
def first(tmp_path):
    with running_target(tmp_path / "first") as store:
        yield store


@pytest.fixture
def second(tmp_path):
    with running_target(tmp_path / "second") as store:
        yield store


def links(store, *words):
    return store.ringfort("replication", "status", *words, codes=(0, 1))["links"]


def catch_up(store):
    now_ms = time.time() * 1000
    try:
        wait_until(lambda: all((it["arrived_before_ms"] or 0) > now_ms for it in links(store)), "replication", 150, 0.5)
    except AssertionError as error:
        raise AssertionError(links(store)) from error


def assert_same_history(source, copy, bucket):
    source, copy = source.s3(), copy.s3()
    assert not (unequal(bucket, histories(source, bucket), histories(copy, bucket)) or version_differences(source, copy, bucket))


def assert_same_versions(source, copy, bucket):
    """For a store with its own ids and dates."""

    def facts(s3, key, history):
        versions = [describe(s3, Bucket=bucket, Key=key, VersionId=it[0]) for it in history["Versions"]]
        versions = [{name: value for name, value in it.items() if name not in NOT_AT_MINIO} for it in versions]
        for it in versions:
            if "x-amz-server-side-encryption" in it:
                del it["etag"]
        # A write whose answer was lost may be there twice.
        return [it for it, _ in itertools.groupby(versions)], any(it[1] for it in history["Versions"])

    here, there = histories(source, bucket), histories(copy, bucket)
    assert here.keys() == there.keys()
    for key, ours, theirs in in_parallel(lambda key: (key, facts(source, key, here[key]), facts(copy, key, there[key])), here):
        assert ours == theirs, key


def test_a_bucket_is_replicated_to_another_ringfort(first, second):
    s3 = first.s3()
    import_data.fill_versions(s3, "photos", AWKWARD_KEYS + PATH_LIKE_KEYS)
    add_remote(first, "second", second.endpoint, second.keys(), "--all-accounts")
    assert add_remote(first, "second", second.endpoint, second.keys(), "--bandwidth", "50MiB", "--replace")["accounts"] is None
    first.ringfort("remote", "test", "second")
    assert second.keys().secret_key not in str(first.ringfort("remote", "list"))
    first.ringfort("replication", "add", "photos", "--to", "second")
    rules = s3.get_bucket_replication(Bucket="photos")["ReplicationConfiguration"]
    assert rules["Rules"][0]["Destination"] == {"Bucket": "arn:ringfort:s3:second::photos"}
    s3.put_bucket_replication(Bucket="photos", ReplicationConfiguration=rules)
    suspended = {"Bucket": "photos", "VersioningConfiguration": {"Status": "Suspended"}}
    assert error_of(s3.put_bucket_versioning, **suspended) == (409, "InvalidBucketState")
    s3.put_object(Bucket="photos", Key="new", Body=b"new")

    (link,) = first.ringfort("replication", "status", "--wait")["links"]
    assert (link["state"], link["is_exact"]) == ("following", True)
    assert [it["bucket"] for it in first.ringfort("status", codes=(0, 1))["bucket_replication"]] == ["photos"]
    assert_same_history(first, second, "photos")
    assert [it.s3().head_object(Bucket="photos", Key="new")["ReplicationStatus"] for it in (first, second)] == ["COMPLETED", "REPLICA"]
    second.s3().put_object(Bucket="photos", Key="new", Body=b"other")
    (comparison,) = first.ringfort("replication", "compare", "photos", codes=(1,))["comparisons"]
    assert comparison["differences"] == [{"key": "new", "kind": "current"}]
    # Replicas may be older than their bucket, but a mistyped year must not hide them all.
    refused = second.run("bucket", "restore", "photos", "--to", "2016-03-01T09:30:00Z")
    assert refused.returncode == 1 and "no version is that old" in refused.stderr

    second.process.kill()
    s3.put_object(Bucket="photos", Key="late", Body=b"late")
    wait_until(lambda: links(first)[0]["error"], "the outage to show", 60, 0.2)
    second.start()
    first.ringfort("replication", "status", "--wait")
    assert second.s3().get_object(Bucket="photos", Key="late")["Body"].read() == b"late"
    first.ringfort("replication", "remove", "photos")
    first.ringfort("replication", "status", "photos", "--wait", codes=(1,))
    first.ringfort("remote", "remove", "second")


@contextmanager
def writing(s3, bucket):
    """Yields the acknowledged objects: when, in milliseconds, and their ETags, which all differ."""
    stop, acknowledged = threading.Event(), []

    def work():
        for number in itertools.count():
            key = numbered_key(number % 40)
            etag = s3.put_object(Bucket=bucket, Key=key, Body=b"write %d" % number)["ETag"]
            acknowledged.append((time.time() * 1000, etag))
            if number % 7 == 0:
                s3.delete_object(Bucket=bucket, Key=key)
            elif number % 7 == 1:
                s3.put_object_tagging(Bucket=bucket, Key=key, Tagging={"TagSet": [{"Key": "number", "Value": str(number)}]})
            if stop.wait(0.15):
                return

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(work)
        try:
            yield acknowledged
        finally:
            stop.set()
        writer.result()


def test_a_cut_line_a_lost_cluster_and_the_way_back(first, second, tmp_path):
    s3 = first.s3()
    import_data.fill_versions(s3, "photos", AWKWARD_KEYS + [numbered_key(it) for it in range(20)])
    import_data.fill_locked(s3, "locked")
    with peers.minio(tmp_path / "minio") as minio, Line(second.endpoint) as to_second, Line(minio.address) as to_minio:
        copies = {"second": second.s3(), "minio": minio.client()}
        add_remote(first, "second", to_second.address, second.keys())
        add_remote(first, "minio", to_minio.address, minio)
        for bucket, remote in itertools.product(("photos", "locked"), copies):
            first.ringfort("replication", "add", bucket, "--to", remote)
        catch_up(first)

        def watch(seconds):
            """Checks the time in the status again and again, and returns the last lags in seconds."""
            end = time.monotonic() + seconds
            while True:
                lags = {}
                for link in links(first, "photos"):
                    pages = copies[link["remote"]].get_paginator("list_object_versions").paginate(Bucket="photos")
                    arrived = {it["ETag"] for page in pages for it in page.get("Versions", [])}
                    assert not [it for it in list(acknowledged) if it[0] < link["arrived_before_ms"] and it[1] not in arrived], link
                    lags[link["remote"]] = round(link["lag_ms"] / 1000, 1)
                if time.monotonic() > end:
                    return lags
                time.sleep(1)

        with writing(s3, "photos") as acknowledged:
            print("lag:", watch(8))
            to_second.is_cut = True
            print("lag with one line cut:", lags := watch(10))
            assert lags["minio"] < lags["second"]
            to_minio.is_cut = True
            print("lag with both cut:", lags := watch(60))
            assert min(lags.values()) > 55
            to_second.is_cut = to_minio.is_cut = False
            mended = time.monotonic()
            wait_until(lambda: max(watch(0).values()) < 10, "the backlog", 150, 1)
            print(f"caught up in {time.monotonic() - mended:.0f} s, after {len(acknowledged)} writes")
        s3.put_object_legal_hold(Bucket="locked", Key="released", LegalHold={"Status": "OFF"})
        catch_up(first)
        for bucket in ("photos", "locked"):
            first.ringfort("replication", "compare", bucket)
            assert_same_history(first, second, bucket)
            assert_same_versions(s3, copies["minio"], bucket)

    first.process.kill()
    with writing(second.s3(), "photos"), running_target(tmp_path / "rebuilt") as rebuilt:
        add_remote(second, "rebuilt", rebuilt.endpoint, rebuilt.keys())
        for bucket in ("photos", "locked"):
            second.ringfort("replication", "add", bucket, "--to", "rebuilt")
        catch_up(second)
    # It was killed under writes, and goes on where it stopped.
    try:
        rebuilt.start()
        catch_up(second)
        add_remote(rebuilt, "second", second.endpoint, second.keys())
        rebuilt.ringfort("replication", "add", "photos", "--to", "second")
        rebuilt.s3().put_object(Bucket="photos", Key=numbered_key(0), Body=b"back home")
        catch_up(rebuilt)
        for bucket in ("photos", "locked"):
            assert_same_history(second, rebuilt, bucket)
    finally:
        rebuilt.process.kill()


def test_a_key_that_minio_changes_spares_its_neighbour(first, tmp_path):
    with peers.minio(tmp_path / "minio") as minio:
        s3, copy = first.s3(), minio.client()
        s3.create_bucket(Bucket="paths")
        add_remote(first, "minio", minio.address, minio)
        first.ringfort("replication", "add", "paths", "--to", "minio")
        s3.put_object(Bucket="paths", Key="a", Body=b"kept")
        catch_up(first)
        written = [(key, s3.put_object(Bucket="paths", Key=key, Body=b"other")["VersionId"]) for key in ("/a", "/b", "./c")]
        written += [(key, s3.delete_object(Bucket="paths", Key=key)["VersionId"]) for key in ("/a", "./c")]
        wait_until(lambda: links(first)[0]["parked_keys"] == 3, "the keys to fail", 60, 0.5)
        assert [it["key"] for it in links(first)[0]["parked"] if "another key" in it["error"]] == ["/a", "/b"]
        for key, version in written:
            s3.delete_object(Bucket="paths", Key=key, VersionId=version)
        catch_up(first)
        listing = copy.list_object_versions(Bucket="paths")
        assert [(it["Key"], it["Size"]) for it in listing["Versions"] + listing.get("DeleteMarkers", [])] == [("a", 4)]


def test_minio_is_not_asked_to_unpack_a_replica(first, tmp_path):
    with peers.minio(tmp_path / "minio") as minio:
        s3, copy, archive = first.s3(), minio.client(), tarfile.TarInfo("other").tobuf() + bytes(1024)
        s3.create_bucket(Bucket="tars")
        add_remote(first, "minio", minio.address, minio)
        first.ringfort("replication", "add", "tars", "--to", "minio")
        s3.put_object(Bucket="tars", Key="a", Body=archive)
        metadata = {"snowball-auto-extract": "true", "colour": "red"}
        s3.copy_object(Bucket="tars", Key="b", CopySource="tars/a", MetadataDirective="REPLACE", Metadata=metadata)
        catch_up(first)
        assert [it["Key"] for it in copy.list_objects_v2(Bucket="tars")["Contents"]] == ["a", "b"]
        found = copy.get_object(Bucket="tars", Key="b")
        assert (found["Body"].read(), list(found["Metadata"].values())) == (archive, ["red"])


def test_metadata_outside_ascii_goes_to_minio_and_back_unchanged(first, second, tmp_path):
    metadata = {"name": "=?UTF-8?B?R3LDvMOfZQ==?="}
    with peers.minio(tmp_path / "minio") as minio:
        first.s3().create_bucket(Bucket="names")
        add_remote(first, "minio", minio.address, minio)
        first.ringfort("replication", "add", "names", "--to", "minio")
        first.s3().put_object(Bucket="names", Key="a", Metadata=metadata)
        catch_up(first)
        source = (minio.endpoint, "--source-access-key", minio.access_key)
        second.run_import("start", *source, "--finish", RINGFORT_SOURCE_SECRET_KEY=minio.secret_key)
        for s3 in (first.s3(), minio.client(), second.s3()):
            assert list(s3.head_object(Bucket="names", Key="a")["Metadata"].values()) == [metadata["name"]]


def test_encrypting_a_bucket_names_the_replicas_that_stay_unencrypted(first, second):
    first.s3().create_bucket(Bucket="plain")
    add_remote(first, "dr", second.endpoint, second.keys())
    first.ringfort("replication", "add", "plain", "--to", "dr")
    assert any("the replicas in dr/plain" in it for it in first.ringfort("rewrite", "encrypt", "plain")["warnings"])
