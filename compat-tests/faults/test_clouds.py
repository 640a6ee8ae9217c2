"""Tiering, replication and import against imitations of AWS, R2, B2 and Google Cloud Storage."""

import gzip
import os
from contextlib import ExitStack, contextmanager

import pytest
from harness import peers
from harness.clouds import B2, R2, Aws, Gcs, md5, xml
from harness.imports import running_target
from harness.process import wait_until
from harness.release import binary_of
from harness.tiers import TIER_BUCKET, refusal, tier_words, versions

SMALL = ("--partitions", "16")
PACKED = gzip.compress(b"console.log(1);" * 99)
each_cloud = pytest.mark.parametrize("kind", [Aws, R2, B2, Gcs])


@pytest.fixture
def store(tmp_path):
    with running_target(tmp_path / "store", more=SMALL) as made:
        yield made


def create_tier(store, name, cloud):
    return tier_words(name, cloud.address, cloud, store.folder)


def link(store, cloud):
    secret = store.folder / "secret"
    secret.write_text(cloud.secret_key)
    store.s3().create_bucket(Bucket="photos")
    key = ("--remote-access-key", cloud.access_key, "--remote-secret-key-file", secret)
    store.ringfort("remote", "create", "cloud", f"http://{cloud.address}", *key)
    store.ringfort("replication", "create", "photos", "--to", "cloud")
    wait_for_link(store)


def wait_for_link(store):
    store.ringfort("replication", "show", "photos", "--wait")


def put_uneven_parts(s3, key):
    upload = {"Bucket": "photos", "Key": key}
    upload["UploadId"] = s3.create_multipart_upload(**upload, Tagging="a=b")["UploadId"]
    bodies = enumerate(map(os.urandom, (5 << 20, (5 << 20) + 9, 5)), 1)
    parts = [{"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=it)["ETag"]} for number, it in bodies]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def current(s3, bucket):
    keys = [it["Key"] for it in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def assert_same_history(s3, cloud):
    assert current(s3, cloud.bucket) == cloud.current()
    listed = [{"Bucket": cloud.bucket, "Key": it["Key"], "VersionId": it["VersionId"]} for it in versions(s3, cloud.bucket)]
    there = sorted((it for it in cloud.versions if it.body is not None), key=lambda it: (it.key, -it.number))
    assert [(it["Key"], md5(s3.get_object(**it)["Body"].read())) for it in listed] == [(it.key, md5(it.body)) for it in there]


def test_a_tier_heeds_googles_rules_and_those_that_nobody_knows(store):
    with Gcs(TIER_BUCKET) as cloud:

        def set_rule(action, **condition):
            cloud.settings["lifecycle"] = xml("LifecycleConfiguration", xml("Rule", xml("Condition", **condition), Action=xml(action)))

        set_rule("Delete", Age=30)
        assert "lifecycle rule" in refusal(store, *create_tier(store, "GLACIER", cloud))
        set_rule("Delete", Age=30, IsLive=False)
        assert not store.ringfort(*create_tier(store, "GLACIER", cloud)).get("warnings")
        set_rule("Shred", Age=30)
        assert "Shred" in store.ringfort("tier", "sweep", "GLACIER", "--wait")["check"]["hidden_rules"]
        set_rule("Delete", Age=30)
        assert "only copies" in refusal(store, "tier", "sweep", "GLACIER", "--wait")


def test_tiers_serve_their_bodies_and_free_them(store):
    """All at once, because a body is deleted a minute after its version."""
    kinds = {"STANDARD_IA": Aws, "ONEZONE_IA": R2, "GLACIER_IR": B2, "GLACIER": Gcs, "DEEP_ARCHIVE": Gcs}
    s3, body = store.s3(), os.urandom(200_000)
    s3.create_bucket(Bucket="photos")
    with ExitStack() as stack:
        clouds = {name: stack.enter_context(kind(TIER_BUCKET)) for name, kind in kinds.items()}
        clouds["DEEP_ARCHIVE"].is_versioned = True
        for name, cloud in clouds.items():
            store.ringfort(*create_tier(store, name, cloud))
            assert cloud.versions == []
            for key in (name, f"{name}-deleted"):
                s3.put_object(Bucket="photos", Key=key, Body=body, StorageClass=name)
            assert store.ringfort("tier", "sweep", name, "--wait")["bodies"] == 2
            assert s3.get_object(Bucket="photos", Key=name)["Body"].read() == body
            for key, stored in cloud.current().items():
                cloud.put(key, stored)  # An upload that was repeated.
                cloud.put(f"{key}.theirs", b"stays")
            s3.delete_object(Bucket="photos", Key=f"{name}-deleted")
            store.ringfort("tier", "bring-home", name)
        for name, cloud in clouds.items():
            store.ringfort("tier", "bring-home", name, "--wait", timeout_seconds=300)
            store.ringfort("tier", "delete", name)
            assert [it.body for it in cloud.versions] == [b"stays"] * 2, name
    assert current(s3, "photos") == dict.fromkeys(kinds, body)


def write_and_replicate(store):
    s3 = store.s3()
    for key in ("changed", "deleted", "back again", "tagged"):
        s3.put_object(Bucket="photos", Key=key, Body=b"first", Tagging="a=b")
    s3.put_object(Bucket="photos", Key="app.js", Body=gzip.compress(b"old"), ContentEncoding="gzip")
    s3.delete_object(Bucket="photos", Key="back again")
    wait_for_link(store)
    for key in ("changed", "back again"):
        s3.put_object(Bucket="photos", Key=key, Body=b"second")
    s3.put_object(Bucket="photos", Key="app.js", Body=PACKED, ContentEncoding="gzip")
    s3.delete_object(Bucket="photos", Key="deleted")
    s3.put_object_tagging(Bucket="photos", Key="tagged", Tagging={"TagSet": [{"Key": "c", "Value": "d"}]})
    put_uneven_parts(s3, "uneven")
    wait_for_link(store)
    store.ringfort("replication", "compare", "photos")


@each_cloud
def test_replication_ends_with_an_equal_copy(store, kind):
    with kind("photos") as cloud:
        link(store, cloud)
        write_and_replicate(store)
        assert cloud.current() == current(store.s3(), "photos") and not cloud.uploads
        assert cloud.find("tagged").tags == ({"c": "d"} if kind is Aws else {})
        if kind is not R2:
            assert_same_history(store.s3(), cloud)

        cloud.put("changed", b"a client's")
        store.s3().put_object(Bucket="photos", Key="changed", Body=b"third")
        wait_until(lambda: "a client has written" in store.run("replication", "show", "photos").stdout, "a paused key", 60)
        assert cloud.current()["changed"] == b"a client's"
        store.ringfort("replication", "compare", "photos", codes=(1,))


def test_replication_goes_on_after_it_has_deleted_a_plaintext_copy(store):
    with R2("photos") as cloud:
        link(store, cloud)
        s3, name = store.s3(), {"Bucket": "photos", "Key": "a"}
        s3.put_object(**name, Body=b"first")
        wait_for_link(store)
        encrypted = s3.put_object(**name, Body=b"secret", ServerSideEncryption="AES256")["VersionId"]
        wait_until(lambda: "does not encrypt" in store.run("replication", "show", "photos").stdout, "a parked key", 60)
        s3.delete_object(**name, VersionId=encrypted)
        s3.put_object(**name, Body=b"third")
        wait_until(lambda: cloud.current() == {"a": b"third"}, "the next version", 60)


@pytest.mark.parametrize("start", [peers.garage, peers.minio])
def test_a_real_store_takes_a_link_and_a_tier(store, tmp_path, start):
    with start(tmp_path / "peer") as peer:
        s3, there, body = store.s3(), peer.client(), os.urandom(200_000)
        link(store, peer)
        write_and_replicate(store)
        assert current(there, "photos") == current(s3, "photos")
        there.create_bucket(Bucket=TIER_BUCKET)
        if start is peers.minio:
            there.put_bucket_versioning(Bucket=TIER_BUCKET, VersioningConfiguration={"Status": "Enabled"})
        # Without lifecycle rules, Garage answers with a bare 404, as a proxy without a route would.
        assert bool(store.ringfort(*create_tier(store, "GLACIER", peer)).get("warnings")) == (start is peers.garage)
        s3.put_object(Bucket="photos", Key="cold", Body=body, StorageClass="GLACIER")
        assert store.ringfort("tier", "sweep", "GLACIER", "--wait")["bodies"] == 1
        assert current(s3, "photos")["cold"] == body


@each_cloud
def test_an_import_ends_with_the_whole_history(store, kind):
    with kind("old") as cloud:
        cloud.put("app.js", PACKED, {"content-encoding": "gzip", "x-amz-meta-owner": "web"})
        cloud.put("composed", b"of pieces", etag=md5(b"no digest") if kind is Gcs else "")
        for key in ("a+b ü", "back again", "deleted", "often", "purged"):
            cloud.put(key, b"first")
        store.start_import(f"http://{cloud.address}", cloud)
        cloud.is_versioned = kind is not R2
        for number in range(7):
            cloud.put("often", b"%d" % number)
        cloud.put("back again", None)
        cloud.versions.remove(cloud.find("purged"))
        store.run_import("sync")
        cloud.put("back again", b"second")
        cloud.put("deleted", None)
        store.run_import("finish")
        assert_same_history(store.s3(), cloud)
        head = store.s3().head_object(Bucket="old", Key="app.js")
        assert (head["ContentEncoding"], head["Metadata"]) == ("gzip", {"owner": "web"})


def test_keys_that_come_back_at_google_need_no_consent(store):
    with Gcs("old") as cloud:
        cloud.is_versioned = True
        for key in "abc":
            cloud.put(key, b"first")
            cloud.put(key, None)
        store.start_import(f"http://{cloud.address}", cloud)
        for key in "abc":
            cloud.put(key, b"second")
        store.run_import("finish")
        assert_same_history(store.s3(), cloud)


@contextmanager
def release_0_4_0(folder, monkeypatch):
    """A store that runs it, and a function that upgrades the store."""
    binary = os.environ["RINGFORT_BIN"]
    monkeypatch.setenv("RINGFORT_BIN", binary_of("6e5e649f"))
    with running_target(folder, more=SMALL) as store:

        def upgrade():
            store.stop()
            store.binary = store.process.restart_argv[0] = binary
            store.start()

        yield store, upgrade


def test_what_an_earlier_release_has_set_up_goes_on(tmp_path, monkeypatch):
    with (
        release_0_4_0(tmp_path / "store", monkeypatch) as (store, upgrade),
        R2("photos") as copy,
        Gcs("old") as source,
        Aws(TIER_BUCKET) as tier,
    ):
        s3 = store.s3()
        link(store, copy)
        for key in ("changed", "deleted"):
            s3.put_object(Bucket="photos", Key=key, Body=b"first")
        wait_for_link(store)
        source.is_versioned = True
        source.put("a", b"first")
        store.start_import(f"http://{source.address}", source)
        store.ringfort(*create_tier(store, "GLACIER", tier))
        s3.put_object(Bucket="photos", Key="cold", Body=bytes(200_000), StorageClass="GLACIER")
        store.ringfort("tier", "sweep", "GLACIER", "--wait")
        tier.is_versioned = True

        upgrade()
        s3.put_object(Bucket="photos", Key="changed", Body=b"second")
        s3.delete_object(Bucket="photos", Key="deleted")
        wait_for_link(store)
        assert copy.current() == current(s3, "photos")
        source.put("a", b"second")
        store.run_import("finish")
        assert_same_history(s3, source)

        store.ringfort("tier", "bring-home", "GLACIER", "--wait", timeout_seconds=300)
        assert not tier.current() and any(it.body for it in tier.versions)
