"""Imports from real stores, checked by a comparison through boto3.

RINGFORT_IMPORT_VERSIONS sets the size of the busy MinIO. With `-s`, that test prints how long its clients had to stop.
"""

import json
import os
import re
import ssl
import subprocess
import time
import zlib
from datetime import UTC, datetime, timedelta

import pytest
from botocore.config import Config
from harness import import_data, peers
from harness.clients import client_of, error_of, s3_client
from harness.cluster import Keys
from harness.faulty_proxy import FAULTS, faulty_proxy
from harness.import_data import AWKWARD_KEYS, PATH_LIKE_KEYS, numbered_key
from harness.imports import differences, histories, in_parallel, running_target, unequal, version_differences
from harness.process import wait_until
from harness.sites import pair

VERSIONS = int(os.environ.get("RINGFORT_IMPORT_VERSIONS", "2400"))
BUCKETS = ("plain", "versions", "locked")
# The other stores do not send this header.
CHECKSUM_TYPE = ["x-amz-checksum-type"]
NO_CHECKSUMS = {"request_checksum_calculation": "when_required"}


@pytest.fixture
def target(tmp_path):
    with running_target(tmp_path / "target") as store:
        yield store


@pytest.fixture
def minio(tmp_path):
    with peers.minio(tmp_path / "minio") as peer:
        yield peer


@pytest.fixture
def proxy(minio):
    with faulty_proxy(minio.address) as proxy:
        yield proxy


def fill(s3, keys, versioned_keys=()):
    import_data.fill_plain(s3, "plain", keys)
    import_data.fill_versions(s3, "versions", [*keys, *versioned_keys])
    import_data.fill_locked(s3, "locked")


def change_everything(s3):
    for number, key in enumerate(AWKWARD_KEYS):
        import_data.change(s3, "plain", key, number)
        import_data.change(s3, "versions", key, number)
    s3.put_object_legal_hold(Bucket="locked", Key="released", LegalHold={"Status": "OFF"})


def assert_none(found):
    assert not found, f"{len(found)} differences:\n" + "\n".join(found[:20])


def assert_same(s3, target, buckets=BUCKETS, ignored=CHECKSUM_TYPE):
    assert_none([line for bucket in buckets for line in differences(s3, target.s3(), bucket, ignored)])


def kill_after(target, versions):
    wait_until(lambda: target.progress()["copied"]["versions"] >= versions, f"{versions} copies", 600, 0.5)
    assert target.progress()["state"] == "copying"
    target.process.kill()
    target.start()


def test_another_ringfort(tmp_path, target):
    with running_target(tmp_path / "source") as source:
        s3 = source.s3()
        fill(s3, AWKWARD_KEYS + PATH_LIKE_KEYS)
        target.start_import(f"http://{source.endpoint}", source.keys())
        assert error_of(target.s3().put_object, Bucket="plain", Key="early") == (409, "InvalidBucketState")
        change_everything(s3)
        assert differences(s3, target.s3(), "plain")
        assert target.run_import("finish")["state"] == "done"
        assert_same(s3, target, ignored=())
        target.s3().put_object(Bucket="plain", Key="late")


@pytest.mark.timeout(900 + VERSIONS // 5)
def test_minio_stays_in_use_while_the_importer_is_killed_twice(minio, target):
    s3, keys = minio.client(), [numbered_key(number) for number in range(VERSIONS // 4)]
    fill(s3, AWKWARD_KEYS, keys)
    objects = [("versions", key) for key in keys] + [("plain", key) for key in keys[::10]]
    with import_data.changing(s3, objects):
        # The limit keeps the pass going until the second kill.
        target.start_import(minio.endpoint, minio, "--detach", "--rate", "2MiB")
        kill_after(target, VERSIONS // 10)
        kill_after(target, VERSIONS // 2)
        assert target.run_import("status", "--wait")["state"] == "ready"
        target.run_import("sync")
    change_everything(s3)
    stopped = time.monotonic()
    finished = target.run_import("finish", codes=(0, 4))
    # MinIO's last scan may have counted keys that the clients have deleted since.
    assert all(it["severity"] == "note" or "but counted" in it["message"] for it in finished["items"]), finished
    print(f"{finished['total']['versions']} versions; clients stopped for {time.monotonic() - stopped:.1f} s")
    assert_same(s3, target)


def test_minio_that_hides_a_key(minio, target):
    s3 = minio.client()
    s3.create_bucket(Bucket="plain")
    for key in "a", "a/b":
        s3.put_object(Bucket="plain", Key=key)
    target.allows_hidden_keys = False
    assert "--allow-hidden-keys" in str(target.start_import(minio.endpoint, minio)["items"])
    assert target.run_import("finish", codes=(1,))["state"] == "ready"
    wait_until(lambda: "but counted 2" in str(target.run_import("sync")["items"]), "MinIO's scan", 180, 5)
    assert target.run_import("finish", "--allow-hidden-keys", codes=(4,))["state"] == "done"


def test_minio_whose_bucket_was_created_again(minio, target):
    s3 = minio.client()
    s3.create_bucket(Bucket="plain")
    s3.put_object(Bucket="plain", Key="key", Body=b"precious")
    target.start_import(minio.endpoint, minio)
    minio.mc("rb", "--force", "peer/plain")
    s3.create_bucket(Bucket="plain")
    s3.put_object(Bucket="plain", Key="key", Body=b"seed")
    (code,) = re.findall(r"--allow-deletions (\w+)", str(target.run_import("finish", codes=(1,))["items"]))
    assert target.s3().get_object(Bucket="plain", Key="key")["Body"].read() == b"precious"
    target.run_import("finish", "--allow-deletions", code)
    assert_same(s3, target, ["plain"])


def test_minio_whose_buckets_arrive_before_their_users(minio, target):
    s3, user = minio.client(), Keys("user", "the-users-secret")
    minio.mc("admin", "user", "add", "peer", user.access_key, user.secret_key)
    minio.mc("admin", "policy", "attach", "peer", "readwrite", "--user", user.access_key)
    for bucket, more in (("first", ["--no-identities"]), ("second", [])):
        s3.create_bucket(Bucket=bucket)
        target.start_import(minio.endpoint, minio, "--bucket", bucket, "--finish", *more)
    s3_client(f"http://{target.endpoint}", user).put_object(Bucket="first", Key="key")


def test_minio_whose_import_is_started_again_without_its_limits(minio, target):
    for bucket in ("wanted", "other"):
        minio.client().create_bucket(Bucket=bucket)
    limits = (["--bucket", "wanted"], ["--no-identities"])
    target.start_import(minio.endpoint, minio, *limits[0], *limits[1])
    for limit in limits:
        with pytest.raises(AssertionError, match="this import began with"):
            target.start_import(minio.endpoint, minio, *limit)
    target.start_import(minio.endpoint, minio, *limits[0], *limits[1], "--finish")
    assert [it["Name"] for it in target.s3().list_buckets()["Buckets"]] == ["wanted"]


def test_minio_with_a_page_that_ends_at_a_null_version(minio, target):
    s3 = minio.client()
    s3.create_bucket(Bucket="deep")
    written = []
    for status, count in (("Enabled", 3), ("Suspended", 1), ("Enabled", 999)):
        import_data.set_versioning(s3, "deep", status)
        written += [s3.put_object(Bucket="deep", Key="key", Body=b"x").get("VersionId", "null") for _ in range(count)]
    target.start_import(minio.endpoint, minio, "--finish")
    assert [entry[0] for entry in histories(target.s3(), "deep")["key"]["Versions"]] == written[::-1]


def test_minio_with_odd_metadata_and_odd_parts(minio, target):
    s3 = minio.client()
    s3.create_bucket(Bucket="odd")
    s3.put_object(Bucket="odd", Key="metadata", Body=b"x", Metadata={"it's": "no XML name"} | {f"{n:x}": "1" for n in range(110)})
    import_data.put_parts(s3, "odd", "gaps", (2, 5), ChecksumAlgorithm="SHA256")
    import_data.put_parts(s3, "odd", "empty last part", last_size=0)
    import_data.put_parts(s3, "odd", "empty only part", [1], last_size=0)
    report = target.start_import(minio.endpoint, minio, "--finish")["items"]
    assert not [item for item in report if item["key"]]
    there, here = (client.get_object(Bucket="odd", Key="gaps") for client in (s3, target.s3()))
    assert (here["ETag"], here["ChecksumSHA256"], here["Body"].read()) == (there["ETag"], there["ChecksumSHA256"], there["Body"].read())
    assert histories(target.s3(), "odd") == histories(s3, "odd")


def test_minio_that_compresses_and_encrypts_into_an_erasure_code(tmp_path):
    env = {f"MINIO_{name}": "on" for name in ("KMS_AUTO_ENCRYPTION", "COMPRESSION_ENABLE", "COMPRESSION_ALLOW_ENCRYPTION")}
    with (
        peers.minio(tmp_path / "minio", env | {"MINIO_COMPRESSION_MIME_TYPES": "*"}) as minio,
        running_target(tmp_path / "target", disks=("a", "b", "c"), more=("--code", "2+1")) as target,
    ):
        s3 = minio.client()
        fill(s3, AWKWARD_KEYS)
        s3.put_object(Bucket="versions", Key="text", Body=b"text " * 1_000_000, ContentType="text/plain")
        assert "ringfort kms create" in str(target.start_import(minio.endpoint, minio, "--dry-run", codes=(1,))["items"])
        target.ringfort("kms", "create", "test-key")
        target.start_import(minio.endpoint, minio, "--finish")
        assert_same(s3, target, ignored=[*CHECKSUM_TYPE, "x-amz-server-side-encryption-aws-kms-key-id"])
        assert target.s3().head_object(Bucket="plain", Key="parts")["SSEKMSKeyId"].endswith("test-key")


def test_minio_whose_exports_are_files_and_whose_key_only_reads(minio, target):
    s3 = minio.client()
    import_data.fill_locked(s3, "locked")
    ends = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=3)
    s3.put_object(Bucket="locked", Key="ended", Body=b"x", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=ends)
    s3.create_multipart_upload(Bucket="locked", Key="open")
    statement = {"Effect": "Allow", "Action": ["s3:Get*", "s3:List*"], "Resource": ["arn:aws:s3:::*"]}
    (minio.folder / "reads.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    reader = Keys("reader", "the-readers-secret")
    for command in (
        "admin policy create peer reads reads.json",
        f"admin user add peer {reader.access_key} {reader.secret_key}",
        "admin policy attach peer reads --user reader",
        "quota set peer/locked --size 1MiB",
        "admin cluster iam export peer",
        "admin cluster bucket export peer",
    ):
        minio.mc(*command.split())

    def skipped(*words):
        items = target.start_import(minio.endpoint, reader, *words, codes=(4,))["items"]
        return [item["key"] or item["message"].split()[0] for item in items if item["severity"] == "skipped"]

    assert skipped("--dry-run") == ["open", "quotas", "identities"]
    assert not target.s3().list_buckets()["Buckets"]
    wait_until(lambda: datetime.now(UTC) > ends, "the end of the retention", 60)
    exports = ["--iam-export", minio.folder / "peer-iam-info.zip", "--bucket-export", minio.folder / "peer-bucket-metadata.zip"]
    assert skipped(*exports, "--finish") == ["open"]
    assert_same(s3, target, ["locked"])
    here = target.s3()
    assert s3_client(f"http://{target.endpoint}", reader).get_object(Bucket="locked", Key="free")["Body"].read() == b"free"
    assert error_of(here.put_object, Bucket="locked", Key="large", Body=bytes(2 << 20))[1] == "QuotaExceeded"
    oldest = {key: history["Versions"][-1][0] for key, history in histories(here, "locked").items()}
    here.delete_object(Bucket="locked", Key="ended", VersionId=oldest["ended"])
    for key in ("retained", "held"):
        assert error_of(here.delete_object, Bucket="locked", Key=key, VersionId=oldest[key], BypassGovernanceRetention=True)[0] == 403


def test_an_import_creates_no_identity_at_a_follower(tmp_path, minio, target):
    minio.mc("admin", "user", "add", "peer", "ann", "long-enough")
    with running_target(tmp_path / "leader") as leader:
        pair(leader, target)
        items = target.start_import(minio.endpoint, minio, "--finish", codes=(4,))["items"]
        assert any("follows another" in it["message"] for it in items), items
        assert target.ringfort("user", "list") == []


def test_minio_with_a_private_authority_a_region_and_a_temporary_key(tmp_path, target):
    with peers.minio(tmp_path / "minio", {"MINIO_SITE_REGION": "home-1"}) as minio:
        minio.region = "home-1"
        import_data.fill_plain(minio.client(), "plain", ["key"])
        keys = {"aws_access_key_id": minio.access_key, "aws_secret_access_key": minio.secret_key}
        sts = client_of("sts", endpoint_url=minio.endpoint, region_name=minio.region, config=Config(proxies={}), **keys)
        session = sts.assume_role(RoleArn="arn:aws:iam::1:role/any", RoleSessionName="import")["Credentials"]
        env = {
            "RINGFORT_SOURCE_ACCESS_KEY": session["AccessKeyId"],
            "RINGFORT_SOURCE_SECRET_KEY": session["SecretAccessKey"],
            "RINGFORT_SOURCE_SESSION_TOKEN": session["SessionToken"],
        }
        subject = ["-subj", "/CN=source", "-addext", "subjectAltName=IP:127.0.0.1"]
        files = ["-keyout", tmp_path / "key.pem", "-out", tmp_path / "ca.pem"]
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, *files], check=True, capture_output=True)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(tmp_path / "ca.pem", tmp_path / "key.pem")
        with faulty_proxy(minio.address, tls) as proxy:
            assert "certificate authority" in str(target.run_import("start", proxy.endpoint, codes=(1,), **env))
            assert not proxy.requests
            target.run_import("start", proxy.endpoint, "--source-ca-file", tmp_path / "ca.pem", "--finish", **env)
        assert_same(minio.client(), target, ["plain"])


def test_minio_whose_every_other_response_is_spoiled(minio, proxy, target):
    def choose_fault(path, count):
        if path.startswith("/minio/"):
            return None if count % 2 else "cut"
        first = FAULTS.index("empty page") if "?versions" in path else zlib.crc32(path.encode())
        return None if count % 2 else FAULTS[(first + count // 2) % len(FAULTS)]

    fill(minio.client(), AWKWARD_KEYS, [numbered_key(number) for number in range(20)])
    proxy.choose_fault = choose_fault
    target.start_import(proxy.endpoint, minio, "--finish")
    assert set(proxy.injected) >= set(FAULTS)
    assert_same(minio.client(), target)


@pytest.mark.parametrize("fault", ["cut", "corrupt"])
def test_minio_that_never_sends_one_object_whole(minio, proxy, target, fault):
    import_data.fill_plain(minio.client(), "plain", ["spoiled"])
    proxy.choose_fault = lambda path, _: fault if path.startswith("/plain/spoiled") else None
    stuck = target.start_import(proxy.endpoint, minio, "--finish", codes=(1,))
    assert "spoiled" in str(stuck)
    assert error_of(target.s3().get_object, Bucket="plain", Key="spoiled") == (404, "NoSuchKey")
    proxy.choose_fault = lambda *_: None
    target.start_import(proxy.endpoint, minio, "--finish")
    assert_same(minio.client(), target, ["plain"])


def test_minio_that_goes_away_and_returns(minio, proxy, target):
    def leave_within_a_body(path, _):
        if path.startswith("/versions/parts") and "partNumber=2" in path:
            proxy.choose_fault = lambda *_: "hang up"
            return "cut"
        return None

    fill(minio.client(), AWKWARD_KEYS)
    proxy.choose_fault = leave_within_a_body
    target.start_import(proxy.endpoint, minio, "--finish", "--detach")
    assert "unavailable" in wait_until(lambda: target.progress()["error"], "the reason for the pause", 120, 0.5)
    assert "parts" not in histories(target.s3(), "versions")
    assert_none(version_differences(minio.client(), target.s3(), "versions", CHECKSUM_TYPE))
    proxy.choose_fault = lambda *_: None
    assert target.run_import("status", "--wait")["state"] == "done"
    assert_same(minio.client(), target)


def test_garage(tmp_path, target):
    with peers.garage(tmp_path / "garage") as garage:
        s3, keys = garage.client(), AWKWARD_KEYS + PATH_LIKE_KEYS + [numbered_key(number) for number in range(1100)]
        import_data.fill_plain(s3, "plain", keys)
        target.start_import(garage.endpoint, garage)
        s3.delete_object(Bucket="plain", Key=keys.pop())
        s3.put_object(Bucket="plain", Key="..", Body=b"changed", ContentType="text/plain")
        s3.create_bucket(Bucket="late")
        import_data.put_parts(s3, "late", "parts", ChecksumAlgorithm="CRC32")
        import_data.put_parts(s3, "plain", "whole", ChecksumAlgorithm="CRC32", ChecksumType="FULL_OBJECT")
        target.run_import("finish")
        listed = [it.get_paginator("list_objects_v2").paginate(Bucket="plain").search("Contents") for it in (s3, target.s3())]
        assert_none(unequal("plain", *({it["Key"]: it["LastModified"] for it in objects} for objects in listed)))
        assert_none(version_differences(s3, target.s3(), "plain", CHECKSUM_TYPE))
        # Garage leaves the number of parts out of a composite checksum.
        there, here = (it.head_object(Bucket="late", Key="parts", ChecksumMode="ENABLED") for it in (s3, target.s3()))
        assert here["ChecksumCRC32"] == there["ChecksumCRC32"] + "-2"


def test_seaweedfs(tmp_path, target):
    """Its own paging loses keys, so the expected histories come from listings of one page each."""
    with peers.seaweedfs(tmp_path / "seaweedfs") as seaweedfs:
        s3 = seaweedfs.client(**NO_CHECKSUMS)
        import_data.fill_plain(s3, "plain", AWKWARD_KEYS)
        s3.create_bucket(Bucket="versions")
        import_data.set_versioning(s3, "versions")
        keys = [f"logs/{number:04}" for number in range(1010)] + ["logs-old/1", "logs.txt", "logs", "z"] * 2
        in_parallel(lambda key: s3.put_object(Bucket="versions", Key=key, Body=key.encode()), keys[:-8])
        for key in keys[-8:]:
            s3.put_object(Bucket="versions", Key=key, Body=key.encode(), Tagging="a=b")
        s3.delete_object(Bucket="versions", Key="z")
        target.start_import(seaweedfs.endpoint, seaweedfs, "--finish")
        assert_same(s3, target, ["plain"])
        expected = {}
        for prefix in ("logs/0", "logs/1", "logs-", "logs.", "z"):
            expected |= histories(s3, "versions", prefix)
        assert set(expected) == set(keys)
        assert_none(unequal("versions", expected, histories(target.s3(), "versions")))
        assert_none(version_differences(s3, target.s3(), "versions", CHECKSUM_TYPE))
