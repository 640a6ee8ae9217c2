"""A damaged row costs only its own key."""

import re
import shlex
from contextlib import contextmanager

import pytest
from harness.clients import error_of, s3_client
from harness.cluster import Cluster
from harness.process import wait_until
from harness.segments import Disk, flip, key_of

LOST = (500, "InternalError")


class Store:
    def __init__(self, cluster):
        self.cluster = cluster
        self.s3 = s3_client(cluster.endpoints[0], cluster.keys, retries={"total_max_attempts": 1})
        self.s3.create_bucket(Bucket="data")

    def put(self, key, body=b"new", **more):
        return self.s3.put_object(Bucket="data", Key=key, Body=body, **more).get("VersionId")

    def get(self, key, **more):
        return self.s3.get_object(Bucket="data", Key=key, **more)["Body"].read()

    def listed(self):
        return {it["Key"]: it["Size"] for it in self.s3.list_objects_v2(Bucket="data")["Contents"]}

    def damage(self, node, pattern, in_header=False):
        """Flips a bit in the current rows whose key matches. The key of a part is the empty string."""
        rows = Disk(self.cluster.folder / node / "disk1").rows()
        rows = [row for name, row in rows.items() if re.fullmatch(pattern, key_of(name) or "")]
        assert rows, pattern
        for row in rows:
            flip(row.path, row.offset + 20 if in_header else row.payload_at, 0)

    @contextmanager
    def stopped(self, keeps_index=False):
        for process in reversed(self.cluster.processes):
            process.terminate()
        yield
        if not keeps_index:
            for node in self.cluster.nodes:
                (self.cluster.folder / node.name / "disk1" / "index.redb").unlink()
        self.cluster.ensure_all_running()

    def await_losses(self, *keys):
        def logged():
            versions = self.cluster.admin("damage", "list", codes=(0, 1))["versions"]
            return sorted((it["key"], it["cause"]) for it in versions)

        try:
            wait_until(lambda: logged() == [(key, "body_lost") for key in keys], f"the losses {keys}", 90)
        except AssertionError as error:
            raise AssertionError(f"{error}; the damage log has {logged()}") from error

    def accept_as_printed(self):
        (finding,) = [it for it in self.cluster.admin("doctor", codes=(1,))["findings"] if it["code"] == "versions-lost"]
        words = shlex.split(re.findall("`ringfort (damage accept .*?)`", finding["remedy"])[0])
        # Nobody can answer the question, and the records are discarded for good.
        with pytest.raises(AssertionError, match="add --dry-run"):
            self.cluster.admin(*words)
        self.cluster.admin(*words, "--yes", "--preview", self.cluster.admin(*words, "--dry-run")["preview"])


@pytest.fixture
def store(request):
    replicas = getattr(request, "param", 1)
    cluster = Cluster(nodes=replicas, gateways=1, replicas=replicas, settings={"RINGFORT_PARTITIONS": "16"}).start()
    yield Store(cluster)
    panics = cluster.panics()
    cluster.stop()
    assert not panics, panics


def test_without_versioning_a_write_replaces_a_lost_row(store):
    for key in "abcd":
        store.put(key, b"old")
        store.put(key, b"x" * 300_000 if key == "a" else b"current")
    with store.stopped():
        store.damage("n1", "[abc]")
    store.await_losses("a", "b", "c")
    assert store.listed() == {"a": 1, "b": 1, "c": 1, "d": 7}
    assert error_of(store.get, "a") == error_of(store.put, "a", IfNoneMatch="*") == LOST

    store.put("a")
    store.s3.delete_object(Bucket="data", Key="b")
    upload = {"Bucket": "data", "Key": "c"}
    upload["UploadId"] = store.s3.create_multipart_upload(**upload)["UploadId"]
    assert error_of(store.s3.head_object, Bucket="data", Key="c")[0] == 500
    store.s3.upload_part(**upload, PartNumber=1, Body=b"part")
    with store.stopped():
        store.damage("n1", "")
    assert error_of(store.s3.list_parts, **upload) == LOST
    part = {"PartNumber": 1, "ETag": store.s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]}
    store.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    assert {key: store.get(key) for key in store.listed()} == {"a": b"new", "c": b"part", "d": b"current"}
    store.cluster.admin("damage", "check")


def test_with_versioning_a_lost_row_waits_for_consent(store):
    store.put("a", b"null")
    store.s3.put_bucket_versioning(Bucket="data", VersioningConfiguration={"Status": "Enabled"})
    older = {key: store.put(key, b"old") for key in "ab"}
    for key in "ab":
        store.put(key, b"current")
    with store.stopped():
        store.damage("n1", "a|b\0.*")
    assert error_of(store.get, "a") == error_of(store.put, "a") == LOST
    assert error_of(store.s3.delete_object, Bucket="data", Key="b", VersionId=older["b"]) == LOST
    assert store.get("b") == b"current"
    assert len(store.s3.list_object_versions(Bucket="data")["Versions"]) == 5

    store.await_losses("a", "b")
    store.accept_as_printed()
    assert error_of(store.get, "a") == LOST
    assert [store.get("a", VersionId=it) for it in ("null", older["a"])] == [b"null", b"old"]
    store.put("a")
    store.cluster.admin("verify", "--objects", codes=(1,))
    store.cluster.admin("damage", "check")
    for it in store.s3.list_object_versions(Bucket="data")["Versions"]:
        if it["ETag"] == '"lost"':
            store.s3.delete_object(Bucket="data", Key=it["Key"], VersionId=it["VersionId"])
    assert store.cluster.admin("verify", "--objects")["versions"] == 4


@pytest.mark.parametrize("keeps_index", [False, True])
def test_a_lost_catalog_record_stops_no_other_bucket(store, keeps_index):
    store.s3.create_bucket(Bucket="other")
    for key in "ab":
        store.put(key)
    store.s3.list_objects_v2(Bucket="data", MaxKeys=1)
    with store.stopped(keeps_index):
        store.damage("n1", "bucket/other|epoch/.*|secret/list-tokens|damage/.*")
        (store.cluster.folder / "n1" / "disk1" / "catalog").unlink()
    assert store.s3.list_objects_v2(Bucket="data", MaxKeys=1)["IsTruncated"]
    assert [it["Name"] for it in store.s3.list_buckets()["Buckets"]] == ["data"]
    store.await_losses("bucket/other")
    store.cluster.admin("damage", "accept", "--all")
    assert error_of(store.s3.create_bucket, Bucket="other") == LOST
    store.accept_as_printed()
    store.s3.create_bucket(Bucket="other")


@pytest.mark.parametrize("keeps_index", [False, True])
def test_with_one_replica_every_catalog_record_has_a_second_copy(store, keeps_index):
    store.put("a", ServerSideEncryption="AES256")
    with store.stopped(keeps_index):
        store.damage("n1", "(bucket|key|kms|secret|epoch|store)/.*")
    assert store.get("a") == b"new"
    store.cluster.admin("scrub", "--wait")
    assert store.cluster.admin("damage", "list")["versions"] == []


def test_a_scrub_records_the_loss_of_a_row_without_a_header(store):
    for key in "aab":
        store.put(key)
    with store.stopped(keeps_index=True):
        store.damage("n1", "a", in_header=True)
    for _ in range(3):
        assert error_of(store.get, "a") == LOST
    assert store.cluster.nodes[0].log_path.read_text().count("an inline body is damaged") == 1
    store.cluster.admin("scrub", "--wait", codes=(1,))
    with store.stopped():
        pass
    assert error_of(store.get, "a") == LOST
    assert store.listed() == {"a": 3, "b": 3}
    store.await_losses("a")


@pytest.mark.parametrize("keeps_index", [False, True])
def test_lost_rows_move_with_their_partitions(store, keeps_index):
    keys = [f"k{number}" for number in range(24)]
    for key in keys:
        store.put(key)
    with store.stopped(keeps_index):
        store.damage("n1", r"k\d+")
    store.cluster.join_node("n2")
    store.cluster.wait_node_ready(1)
    wait_until(lambda: sum(bool(it["disks"]) for it in store.cluster.admin("layout", "show")["nodes"]) == 2, "the new disk", 60)
    store.cluster.admin("layout", "apply", "--yes", "--use", "n2")
    wait_until(lambda: store.cluster.partitions_of("n2") > 0 and store.cluster.is_whole(), "the end of the moves", 300)
    moved = store.cluster.folder / "n2" / "disk1"
    wait_until(lambda: {key_of(it) for it in Disk(moved).rows()} & set(keys), "a lost row on the new disk", 300)
    assert set(store.listed()) == set(keys)
    assert {error_of(store.get, key) for key in keys} == {LOST}


@pytest.mark.parametrize("store", [3], indirect=True)
def test_three_damaged_disks_repair_each_other(store):
    # A key names the nodes that lose it.
    keys = ["1", "2", "3", "12", "13", "23"]
    for key in [*keys, "123"]:
        store.put(key)
    store.cluster.wait_converged()
    with store.stopped():
        for node in "123":
            store.damage(f"n{node}", rf"\d*{node}\d*")
    assert store.listed() == dict.fromkeys(keys, 3) | {"123": 1}
    assert {store.get(key) for key in keys} == {b"new"}
    store.await_losses("123")
    store.put("123")
    store.cluster.admin("damage", "check")
    store.cluster.admin("scrub", "--wait")
    assert store.cluster.is_whole()
