"""Tiers in a second Ringfort and in MinIO, checked through boto3 and the aws CLI. With `-s`, the long test prints its figures."""

import hashlib
import itertools
import json
import os
import random
import time
from datetime import UTC, datetime, timedelta

import pytest
from harness import import_data, peers
from harness.cli import AwsCli
from harness.clients import error_of, s3_client
from harness.cluster import Cluster, Keys
from harness.imports import describe, histories, in_parallel, running_target
from harness.made import made_bytes, made_hex
from harness.names import fresh_name
from harness.process import wait_until
from harness.release import binary_of
from harness.tiers import TIER_BUCKET, files_with, move_everything, refusal, remote_keys, tier_words, versions

PLAINTEXT = b"nobody at the remote may read this"
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
FAST = ("--partitions", "16", "--lifecycle-day", "1s", "--allow-sse-c-over-http")


def body(number, size=200_000):
    return (b"%s %d " % (PLAINTEXT, number) * (size // len(PLAINTEXT) + 1))[:size]


@pytest.fixture(scope="module")
def remote(tmp_path_factory):
    with running_target(tmp_path_factory.mktemp("tier") / "remote", more=("--partitions", "16")) as store:
        yield store


@pytest.fixture
def cold(remote):
    remote.s3().create_bucket(Bucket=(name := fresh_name()))
    return name


@pytest.fixture
def store(tmp_path):
    with running_target(tmp_path / "store", more=FAST) as made:
        made.s3().create_bucket(Bucket="photos")
        yield made


def add(store, remote, name, bucket, *more, keys=None):
    return [*tier_words(name, remote.endpoint, keys or remote.keys(), store.folder, bucket), *more]


def new_keys(store, *words):
    made = store.ringfort("key", "create", *words)
    return Keys(made["access_key"], made["secret_key"])


def new_account(store, name):
    made = store.ringfort("account", "create", name)
    return Keys(made["access_key"], made["secret_key"])


def count_tiered(s3, named):
    return sum("x-ringfort-tier" in s3.head_object(**it)["ResponseMetadata"]["HTTPHeaders"] for it in named)


def test_objects_move_out_are_read_and_come_home(store, remote, cold, tmp_path):
    s3, there, aws = store.s3(), remote.s3(), AwsCli(f"http://{store.endpoint}", store.keys())
    store.ringfort(*add(store, remote, "GLACIER_IR", cold, "--prefix", "site-a", "--remote-storage-class", "STANDARD_IA"))
    assert remote_keys(there, cold) == set()
    import_data.set_versioning(s3, "photos")
    for number in range(2):
        s3.put_object(Bucket="photos", Key="a", Body=body(number), Tagging="a=b", ServerSideEncryption="AES256")
    s3.put_object(Bucket="photos", Key="direct", Body=body(2), StorageClass="GLACIER_IR")
    named = [{"Bucket": "photos", "Key": it["Key"], "VersionId": it["VersionId"]} for it in versions(s3, "photos")]
    expected = [describe(s3, **it) | {"x-amz-storage-class": "GLACIER_IR"} for it in named]
    move_everything(s3, "photos", "GLACIER_IR")
    wait_until(lambda: count_tiered(s3, named) == 3, "the moves", 60)

    assert [describe(s3, **it) for it in named] == expected
    assert s3.get_object(Bucket="photos", Key="a", Range="bytes=70000-70099")["Body"].read() == body(1)[70_000:70_100]
    assert s3.get_object_attributes(Bucket="photos", Key="a", ObjectAttributes=["StorageClass"])["StorageClass"] == "GLACIER_IR"
    aws.run("s3", "cp", "s3://photos/direct", str(tmp_path / "direct"))
    assert (tmp_path / "direct").read_bytes() == body(2)
    stored = there.list_objects_v2(Bucket=cold)["Contents"]
    assert {(it["Key"].split("/")[0], it["StorageClass"]) for it in stored} == {("site-a", "STANDARD_IA")}
    assert not any(PLAINTEXT in there.get_object(Bucket=cold, Key=it["Key"])["Body"].read() for it in stored)
    (shown,) = store.ringfort("status", codes=(0, 1))["tiers"]
    assert (shown["name"], shown["bodies"], shown["last_error"]) == ("GLACIER_IR", 3, None)
    assert remote.keys().secret_key not in json.dumps(shown)
    assert not files_with(store.data, remote.keys().secret_key.encode())

    assert "bring-home GLACIER_IR" in refusal(store, "tier", "remove", "GLACIER_IR")
    assert "prefix" in refusal(store, *add(store, remote, "GLACIER_IR", cold, "--replace"))
    with running_target(tmp_path / "empty", more=FAST) as empty:
        empty.s3().create_bucket(Bucket=cold)
        refusal(store, *add(store, empty, "GLACIER_IR", cold, "--prefix", "site-a", "--replace"))
    keys = new_keys(remote, "--role", "read-write", "--bucket", cold)
    replaced = store.ringfort(*add(store, remote, "GLACIER_IR", cold, "--prefix", "site-a", "--replace", keys=keys))
    assert replaced["settings"]["access_key"] == keys.access_key

    # The tier is empty only a minute later, which the long tests wait for.
    store.ringfort("tier", "bring-home", "GLACIER_IR")
    wait_until(lambda: count_tiered(s3, named) == 0, "the way home", 60)
    for key in remote_keys(there, cold):
        there.delete_object(Bucket=cold, Key=key)
    assert [describe(s3, **it) for it in named] == expected


def test_compressed_objects_stay_so_in_a_tier_and_any_range_reads(store, remote, cold):
    s3, block, chunk = store.s3(), 256 << 10, 4 << 20
    store.ringfort("bucket", "compression", "photos", "encrypted-too")
    store.ringfort(*add(store, remote, "GLACIER_IR", cold))
    # The blocks of the second chunk share frames, and the third chunk does not shrink.
    mixed = made_hex(1, chunk) + body(2, chunk) + made_bytes(3, chunk) + made_hex(4, block + 5)
    bodies = {"inline": made_hex(5, 5_000), "encrypted": made_hex(6, 100_000), "mixed": mixed}
    for key, data in bodies.items():
        s3.put_object(Bucket="photos", Key=key, Body=data, **({"ServerSideEncryption": "AES256"} if key == "encrypted" else {}))
    named = [{"Bucket": "photos", "Key": key} for key in bodies]
    move_everything(s3, "photos", "GLACIER_IR")
    wait_until(lambda: count_tiered(s3, named) == 3, "the moves", 60)
    assert sum(it["Size"] for it in remote.s3().list_objects_v2(Bucket=cold)["Contents"]) < 0.6 * len(mixed)

    def read(key, start, end):
        return s3.get_object(Bucket="photos", Key=key, Range=f"bytes={start}-{end - 1}")["Body"].read()

    edges = [
        0,
        1,
        block - 1,
        block,
        5 * block + 1,
        chunk - 1,
        chunk,
        chunk + 9 * block,
        2 * chunk + 1,
        3 * chunk,
        len(mixed) - 1,
        len(mixed),
    ]
    assert [it for it in itertools.combinations(edges, 2) if read("mixed", *it) != mixed[slice(*it)]] == []
    assert all(read(key, 1, len(data)) == data[1:] for key, data in bodies.items())
    s3.delete_bucket_lifecycle(Bucket="photos")
    store.ringfort("tier", "bring-home", "GLACIER_IR")
    wait_until(lambda: count_tiered(s3, named) == 0, "the way home", 60)
    assert all(read(key, 0, len(data)) == data for key, data in bodies.items())


def test_objects_of_an_earlier_release_are_sealed_on_their_way_out(remote, cold, tmp_path, monkeypatch):
    current, there = os.environ["RINGFORT_BIN"], remote.s3()
    monkeypatch.setenv("RINGFORT_BIN", binary_of("e07a261"))
    with running_target(tmp_path / "store", more=("--partitions", "16")) as store:
        s3 = store.s3()
        s3.create_bucket(Bucket="photos", ObjectLockEnabledForBucket=True)
        for size in (0, 100, 5 << 20, 200_000):
            s3.put_object(Bucket="photos", Key="a", Body=body(size, size), ObjectLockLegalHoldStatus="ON")
        import_data.put_parts(s3, "photos", "parts", (1, 2, 3), ChecksumAlgorithm="CRC32")
        named = [{"Bucket": "photos", "Key": it["Key"], "VersionId": it["VersionId"]} for it in versions(s3, "photos")]
        expected, parts = [describe(s3, **it) for it in named], s3.get_object(**named[-1])["Body"].read()
        store.stop()
        store.binary = store.process.restart_argv[0] = current
        store.process.restart_argv += ["--lifecycle-day", "1s"]
        store.start()
        store.ringfort(*add(store, remote, "GLACIER_IR", cold))
        move_everything(s3, "photos", "GLACIER_IR")
        wait_until(lambda: count_tiered(s3, named) == len(named), "the moves", 60)

        for version, before in zip(named, expected, strict=True):
            after = describe(s3, **version)
            assert {name: after[name] for name in before} == before
        assert not any(PLAINTEXT in there.get_object(Bucket=cold, Key=key)["Body"].read() for key in remote_keys(there, cold))
        s3.create_bucket(Bucket="copies")
        upload = {"Bucket": "copies", "Key": "a"}
        upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
        copied = s3.upload_part_copy(**upload, PartNumber=1, CopySource=named[-1], CopySourceRange="bytes=4000000-6000000")
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": copied["CopyPartResult"]["ETag"]}]})
        assert s3.get_object(Bucket="copies", Key="a")["Body"].read() == parts[4_000_000:6_000_001]


def test_restore_object(store, remote, cold):
    s3, aws, named = store.s3(), AwsCli(f"http://{store.endpoint}", store.keys()), {"Bucket": "photos", "Key": "a"}
    store.ringfort(*add(store, remote, "GLACIER", cold, "--require-restore"))
    s3.put_object(**named, Body=body(1), StorageClass="GLACIER")
    s3.put_object(Bucket="photos", Key="warm", Body=b"x")
    assert store.ringfort("tier", "sweep", "GLACIER", "--wait")["bodies"] == 1

    def restore(key="a", days=1000, client=s3):
        return client.restore_object(Bucket="photos", Key=key, RestoreRequest={"Days": days})["ResponseMetadata"]["HTTPStatusCode"]

    def listed(operation=s3.list_objects_v2, entries="Contents"):
        return [it.get("RestoreStatus") for it in operation(Bucket="photos", OptionalObjectAttributes=["RestoreStatus"])[entries]]

    assert error_of(s3.get_object, **named) == (403, "InvalidObjectState")
    assert error_of(s3.copy_object, Bucket="photos", Key="copy", CopySource=named) == (403, "InvalidObjectState")
    assert "Restore" not in s3.head_object(**named) and listed() == [None, None]
    assert error_of(restore, "warm") == (403, "InvalidObjectState")
    assert error_of(restore, "none") == (404, "NoSuchKey")
    assert error_of(restore, days=0) == (400, "InvalidArgument")
    assert error_of(restore, client=s3_client(f"http://{store.endpoint}", new_keys(store, "--role", "read-only"))) == (403, "AccessDenied")

    remote.process.kill()
    try:
        assert restore() == 202
        assert error_of(restore) == (409, "RestoreAlreadyInProgress")
        assert s3.head_object(**named)["Restore"] == 'ongoing-request="true"'
        assert listed() == [{"IsRestoreInProgress": True}, None]
    finally:
        remote.start()
    wait_until(lambda: "expiry-date" in s3.head_object(**named)["Restore"], "the restored copy", 120)
    status = listed()[0]
    date = status["RestoreExpiryDate"].strftime("%a, %d %b %Y %H:%M:%S GMT")
    assert (status["IsRestoreInProgress"], s3.get_object(**named)["Restore"]) == (False, f'ongoing-request="false", expiry-date="{date}"')
    assert listed(s3.list_objects) == listed(s3.list_object_versions, "Versions") == [status, None]
    assert "RestoreStatus" not in s3.list_objects_v2(Bucket="photos")["Contents"][0]
    assert aws.run("s3", "cp", "s3://photos/a", "-") == body(1).decode()

    assert restore() == 200
    aws.run("s3api", "restore-object", "--bucket", "photos", "--key", "a", "--restore-request", "Days=1,GlacierJobParameters={Tier=Bulk}")
    wait_until(lambda: "Restore" not in s3.head_object(**named), "the end of the copy", 60)
    assert error_of(s3.get_object, **named) == (403, "InvalidObjectState")


def test_a_definition_is_tested_and_offered_only_to_its_accounts(store, remote, cold):
    there, (versioned, expiring) = remote.s3(), (fresh_name(), fresh_name())
    there.create_bucket(Bucket=versioned, ObjectLockEnabledForBucket=True)
    there.create_bucket(Bucket=expiring)
    rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 90}}
    there.put_bucket_lifecycle_configuration(Bucket=expiring, LifecycleConfiguration={"Rules": [rule]})
    for words, reason in [
        (add(store, remote, "WARM", cold), "GLACIER_IR"),
        (add(store, remote, "GLACIER", "no-such-bucket"), "create it there"),
        (add(store, remote, "GLACIER", f"s3://{cold}"), "name alone"),
        (add(store, remote, "GLACIER", versioned), "versioning"),
        (add(store, remote, "GLACIER", expiring), "lifecycle rule"),
        (add(store, remote, "GLACIER", cold, "--prefix", "a/../b"), "prefix"),
        (add(store, remote, "GLACIER", cold, "--account", "nobody"), "no account"),
        (add(store, remote, "GLACIER", cold, "--remote-storage-class", "DEEP_ARCHIVE"), "at once"),
        (add(store, remote, "GLACIER", cold, keys=Keys("WRONG", "wrong")), "InvalidAccessKeyId"),
        (add(store, remote, "GLACIER", cold, keys=new_keys(remote, "--role", "read-only")), "cannot write"),
    ]:
        assert reason in refusal(store, *words)
    assert store.ringfort("tier", "list") == {"tiers": []}
    assert remote_keys(there, cold) == set() and not versions(there, versioned)

    store.ringfort("layout", "apply", "--class", "ONEZONE_IA:replicas=1", "--yes")
    assert "own replicas" in refusal(store, *add(store, remote, "ONEZONE_IA", cold))
    store.ringfort(*add(store, remote, "GLACIER", cold))
    assert "--replace" in refusal(store, *add(store, remote, "GLACIER", cold))
    assert "is a tier" in refusal(store, "layout", "apply", "--class", "GLACIER:replicas=1", "--yes")

    other = s3_client(f"http://{store.endpoint}", new_account(store, "tenant"))
    other.create_bucket(Bucket="theirs")
    assert error_of(move_everything, other, "theirs", "GLACIER") == (400, "InvalidStorageClass")
    other.put_object(Bucket="theirs", Key="a", Body=body(1), StorageClass="GLACIER")
    assert store.ringfort("tier", "sweep", "GLACIER", "--wait")["bodies"] == 0
    store.ringfort(*add(store, remote, "GLACIER", cold, "--replace", "--account", "root,tenant"))
    assert store.ringfort(*add(store, remote, "GLACIER", cold, "--replace"))["accounts"] == ["root", "tenant"]
    move_everything(other, "theirs", "GLACIER")
    store.ringfort(*add(store, remote, "DEEP_ARCHIVE", cold))
    store.ringfort("tier", "remove", "DEEP_ARCHIVE")
    assert [it["name"] for it in store.ringfort("tier", "list")["tiers"]] == ["GLACIER"]


@pytest.mark.parametrize("then", ["stay", "home"])
def test_a_backup_brings_back_tiered_objects(store, remote, cold, tmp_path, then):
    s3, there, backup, exported = store.s3(), remote.s3(), tmp_path / "backup", tmp_path / "keys"
    store.ringfort(*add(store, remote, "GLACIER", cold))
    for name in ("locked", "taken"):
        s3.create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
    tiered = {"StorageClass": "GLACIER"}
    s3.put_object(Bucket="photos", Key="gone", Body=body(0), **tiered)
    store.ringfort("tier", "sweep", "GLACIER", "--wait")
    (gone,) = remote_keys(there, cold)
    s3.put_object(Bucket="taken", Key="a", Body=body(0), **tiered)
    s3.put_object(Bucket="photos", Key="sse-c", Body=body(1), **tiered, **CUSTOMER_KEY)
    s3.put_object(Bucket="photos", Key="local", Body=body(2))
    import_data.put_parts(s3, "photos", "parts", **tiered)
    for number, key in enumerate(["held", "held", "deleted", "overwritten"]):
        options = {"ObjectLockLegalHoldStatus": "ON", "ServerSideEncryption": "AES256", "Tagging": "a=b"}
        s3.put_object(Bucket="locked", Key=key, Body=body(number), **tiered, **options)
    s3.delete_object(Bucket="locked", Key="deleted")
    named = [{"Bucket": "locked", "Key": it["Key"], "VersionId": it["VersionId"]} for it in versions(s3, "locked")]
    named.append({"Bucket": "photos", "Key": "parts"})
    s3.put_object(Bucket="locked", Key="overwritten", Body=b"this one is lost")
    store.ringfort("tier", "sweep", "GLACIER", "--wait")
    expected, listed, bodies = [describe(s3, **it) for it in named], histories(s3, "locked"), remote_keys(there, cold) - {gone}
    store.ringfort("kms", "export", "--output", exported)
    assert store.ringfort("backup", "create", "--unsealed", "--output", backup)["tiered_objects"] == 8
    store.process.kill()
    there.delete_object(Bucket=cold, Key=gone)

    with running_target(tmp_path / "new", more=FAST) as new:
        stranger = s3_client(f"http://{new.endpoint}", new_account(new, "stranger"))
        stranger.create_bucket(Bucket="taken", ObjectLockEnabledForBucket=True)
        new.ringfort("kms", "import", exported)
        restore = ("backup", "restore", backup, "--buckets-and-keys", "--tiered-objects")
        new.ringfort(*add(new, remote, "GLACIER", cold, "--prefix", "elsewhere"))
        assert "another bucket or prefix" in refusal(new, *restore)
        new.ringfort("tier", "remove", "GLACIER")
        first, again = (new.ringfort(*restore, codes=(1,))["tiered"] for _ in range(2))
        assert [[it[f"versions_{what}"] for what in ("made", "skipped", "missing")] for it in (first, again)] == [[6, 0, 1], [0, 6, 1]]
        assert first["problems"][:2] == [
            "photos/gone, version null: its body is no longer in its tier",
            "the objects of taken: another account has a bucket of this name",
        ]
        assert not versions(stranger, "taken")
        new.ringfort("tier", "sweep", "GLACIER", "--wait")
        assert remote_keys(there, cold) == bodies

        s3 = s3_client(f"http://{new.endpoint}", store.keys())
        assert [describe(s3, **it) for it in named] == expected
        assert s3.get_object(Bucket="photos", Key="sse-c", **CUSTOMER_KEY)["Body"].read() == body(1)
        found = histories(s3, "locked")
        assert [found[key] for key in ("held", "deleted")] == [listed[key] for key in ("held", "deleted")]
        for bucket, key in (("locked", "overwritten"), ("photos", "local"), ("photos", "gone")):
            assert error_of(s3.get_object, Bucket=bucket, Key=key) == (404, "NoSuchKey")
        assert error_of(s3.delete_object, **named[0]) == (403, "AccessDenied")

        refusal(new, "tier", "remove", "GLACIER")
        s3.put_object(Bucket="photos", Key="gone", Body=b"new")
        assert "have been written since: 1" in refusal(new, *restore)
        if then == "home":
            new.ringfort("tier", "bring-home", "GLACIER", "--wait", timeout_seconds=150)
            new.ringfort("tier", "remove", "GLACIER")
            assert [describe(s3, **it) for it in named] == expected
            assert remote_keys(there, cold) == bodies


def test_a_trial_restore_leaves_out_remotes_and_fails_for_a_missing_body(store, remote, cold, tmp_path):
    s3, there, backup = store.s3(), remote.s3(), tmp_path / "backup"
    store.ringfort(*(words := add(store, remote, "GLACIER", cold)))
    store.ringfort("remote", "add", "dr", words[3], *words[6:])
    s3.put_object(Bucket="photos", Key="gone", Body=body(0), StorageClass="GLACIER")
    store.ringfort("tier", "sweep", "GLACIER", "--wait")
    (gone,) = remote_keys(there, cold)
    s3.put_object(Bucket="photos", Key="kept", Body=body(1), StorageClass="GLACIER")
    store.ringfort("tier", "sweep", "GLACIER", "--wait")
    store.ringfort("backup", "create", "--unsealed", "--output", backup)
    there.delete_object(Bucket=cold, Key=gone)
    with running_target(tmp_path / "trial", more=FAST) as trial:
        assert "photos/gone" in refusal(trial, "backup", "restore", backup, "--buckets-and-keys", "--tiered-objects", "--trial", codes=(1,))
        assert [it["Key"] for it in versions(s3_client(f"http://{trial.endpoint}", store.keys()), "photos")] == ["kept"]
        assert trial.ringfort("remote", "list") == {"remotes": []}


def fill(s3, chance, count):
    """Returns each version's name and digest."""
    until = datetime.now(UTC) + timedelta(days=1)
    kinds = [{}, {"ServerSideEncryption": "AES256"}, CUSTOMER_KEY, {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": until}]
    sizes = [chance.choice([0, 40, 5_000, 150_000, 150_000, 700_000]) for _ in range(count)]

    def put(number):
        bucket, options = ("plain", kinds[number % 3]) if number % 5 == 0 else ("versions", kinds[number % 4])
        named = {"Bucket": bucket, "Key": f"{number if bucket == 'plain' else number // 3}"}
        customer = CUSTOMER_KEY if options is CUSTOMER_KEY else {}
        if number < 6:
            content = body(number, 11 << 20)
            upload = named | {"UploadId": s3.create_multipart_upload(**named, **options)["UploadId"]}
            pieces = enumerate([content[: 6 << 20], content[6 << 20 :]], 1)
            parts = [{"PartNumber": at, "ETag": s3.upload_part(**upload, **customer, PartNumber=at, Body=it)["ETag"]} for at, it in pieces]
            answer = s3.complete_multipart_upload(**upload, **customer, MultipartUpload={"Parts": parts})
        else:
            content = body(number, sizes[number])
            answer = s3.put_object(**named, **options, Body=content)
        return named | customer | {"VersionId": answer.get("VersionId", "null")}, hashlib.sha256(content).digest()

    s3.create_bucket(Bucket="plain")
    s3.create_bucket(Bucket="versions", ObjectLockEnabledForBucket=True)
    return in_parallel(put, range(count))


def test_to_minio_and_back_with_kills(tmp_path):
    print("seed:", seed := int(os.environ.get("RINGFORT_SEED", time.time())))
    chance, buckets = random.Random(seed), ("plain", "versions")
    # If a gateway dies right after a swap, only garbage collection releases the old body.
    settings = {"RINGFORT_LIFECYCLE_DAY": "3s", "RINGFORT_GC_INTERVAL": "3s", "RINGFORT_ALLOW_SSE_C_OVER_HTTP": "true"}
    with peers.minio(tmp_path / "minio") as minio:
        cluster, there = Cluster(folder=tmp_path, settings=settings).start(), minio.client()
        try:
            clients = [s3_client(it, cluster.keys, retries={"max_attempts": 5, "mode": "standard"}) for it in cluster.endpoints]
            s3, victims = clients[0], itertools.cycle(["gateways", "minio", "node"])
            there.create_bucket(Bucket=TIER_BUCKET)
            cluster.admin(*tier_words("GLACIER", minio.address, minio, tmp_path))
            stored = fill(s3, chance, 900)
            listed = [histories(s3, it) for it in buckets]

            def check():
                def is_equal(entry):
                    return hashlib.sha256(chance.choice(clients).get_object(**entry[0])["Body"].read()).digest() == entry[1]

                assert [it[0] for it, same in zip(stored, in_parallel(is_equal, stored), strict=True) if not same] == []

            def share_at_remote():
                return len(remote_keys(there)) / len(stored)

            def share_tiered(sample=stored[::18]):
                return count_tiered(s3, [it for it, _ in sample]) / len(sample)

            def with_kills(what, share, is_done):
                """Kills both gateways, MinIO and a node in turn, each time that `share` has changed by a tenth."""
                began, last, kills = time.monotonic(), share(), []

                def probe():
                    nonlocal last
                    if len(kills) < 3 and abs((now := share()) - last) >= 0.1:
                        last = now
                        kills.append(victim := next(victims))
                        if victim == "minio":
                            minio.stop()
                            minio.start()
                        else:
                            for process in cluster.gateways if victim == "gateways" else [chance.choice(cluster.nodes)]:
                                process.kill()
                            cluster.ensure_all_running()
                    return is_done()

                wait_until(probe, what, 900, 0.5)
                print(f"{what}: {time.monotonic() - began:.0f} s, killed {kills}")
                return len(kills)

            def tier():
                return cluster.admin("tier", "show", "GLACIER")

            def is_out():
                if len(remote_keys(there)) < len(stored) // 2 or tier()["moves_waiting"]:
                    return False
                return all(it["StorageClass"] == "GLACIER" for bucket in buckets for it in versions(s3, bucket))

            for bucket in buckets:
                move_everything(s3, bucket, "GLACIER")
            assert with_kills("moving out", share_at_remote, is_out) == 3
            out = cluster.admin("tier", "sweep", "GLACIER", "--wait", timeout_seconds=300)
            print(f"{len(stored)} versions; in the tier: {out['bodies']} bodies with {out['bytes'] >> 20} MiB")
            assert out["bodies"] >= sum(it["Size"] > 0 for bucket in buckets for it in versions(s3, bucket))
            check()
            assert not files_with(minio.folder, PLAINTEXT)

            cluster.admin("tier", "bring-home", "GLACIER")
            assert with_kills("coming home", share_tiered, lambda: not share_tiered()) == 3
            assert with_kills("emptying the remote", share_at_remote, lambda: not share_at_remote()) > 0
            cluster.admin("tier", "bring-home", "GLACIER", "--wait", timeout_seconds=300)
            minio.stop()
            check()
            minio.start()
            assert [histories(s3, it) for it in buckets] == listed

            cluster.admin("tier", "resume", "GLACIER")
            cluster.admin("tier", "sweep", "GLACIER", "--wait", timeout_seconds=300)
            assert len(remote_keys(there)) > len(stored) // 2
            began = time.monotonic()
            locked = next(it for it, _ in stored if "ObjectLockMode" in s3.head_object(**it))
            assert error_of(s3.delete_object, **locked) == (403, "AccessDenied")
            bypass = {"plain": {}, "versions": {"BypassGovernanceRetention": True}}
            names = [{name: it[name] for name in ("Bucket", "Key", "VersionId")} for it, _ in stored]
            in_parallel(lambda it: s3.delete_object(**it, **bypass[it["Bucket"]]), names)
            wait_until(lambda: not remote_keys(there), "an empty remote", 300, 0.5)
            print(f"no remote object is left {time.monotonic() - began:.0f} s after the first deletion")
            assert not there.list_multipart_uploads(Bucket=TIER_BUCKET).get("Uploads")
            cluster.admin("tier", "bring-home", "GLACIER", "--wait", timeout_seconds=300)
            cluster.admin("tier", "remove", "GLACIER")
            assert not cluster.panics()
        finally:
            cluster.stop()
