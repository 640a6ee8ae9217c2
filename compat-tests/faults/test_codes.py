"""Erasure codes as an operator meets them: at the first start, and when a cluster grows, converts and shrinks."""

import itertools
import os
import random
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster
from harness.made import made_bytes
from harness.process import wait_until
from harness.release import binary_of
from harness.store import Store

pytestmark = [
    pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own"),
    pytest.mark.timeout(1200),
]
BUCKET = "coded"
SETTINGS = {
    "RINGFORT_PARTITIONS": "32",
    "RINGFORT_SWEEP_INTERVAL": "3s",
    "RINGFORT_GC_INTERVAL": "3s",
    "RINGFORT_TOMBSTONE_AGE": "5s",
    "RINGFORT_ORPHAN_AGE": "20s",
    "RINGFORT_BACK_AFTER": "2s",
}
ONCE = {"total_max_attempts": 1}


class Objects:
    """A bucket, and what must be in it."""

    def __init__(self, s3):
        self.s3, self.sizes, self.other_bytes = s3, {}, 0
        s3.create_bucket(Bucket=BUCKET)

    def put(self, key, size):
        self.s3.put_object(Bucket=BUCKET, Key=key, Body=made_bytes(key, size))
        self.sizes[key] = size

    def check(self, *keys):
        for key in keys or self.sizes:
            assert self.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == made_bytes(key, self.sizes[key]), key

    def work_until(self, stopped):
        """Writes and reads, and returns the number of requests."""
        for number in itertools.count():
            if stopped.wait(0.1):
                return 2 * number
            self.put(f"new/{number}", (300, 300_000)[number % 2])
            self.check(random.choice(list(self.sizes)))

    def overhead(self, status):
        """Live bytes on the disks per byte of the objects."""
        live = sum(disk["live_bytes"] for node in status["nodes"] for disk in node["disks"])
        return live / (sum(self.sizes.values()) + self.other_bytes)


class LockedVersions:
    """Three versions of a key, each of two parts and under a legal hold."""

    AT = {"Bucket": "locked", "Key": "key"}

    def __init__(self, s3):
        self.s3, self.versions = s3, {}
        s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
        for number in range(3):
            body = made_bytes(number, 6_000_000)
            made = s3.create_multipart_upload(**self.AT, ObjectLockLegalHoldStatus="ON", Tagging=f"number={number}")
            upload = {**self.AT, "UploadId": made["UploadId"]}
            parts = [
                {"PartNumber": part, "ETag": s3.upload_part(**upload, PartNumber=part, Body=data)["ETag"]}
                for part, data in ((1, body[:5_500_000]), (2, body[5_500_000:]))
            ]
            version = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})["VersionId"]
            self.versions[version] = body, self.describe(version)

    def describe(self, version):
        head = self.s3.head_object(**self.AT, VersionId=version)
        tags = self.s3.get_object_tagging(**self.AT, VersionId=version)["TagSet"]
        return head["ETag"], head["LastModified"], head["ObjectLockLegalHoldStatus"], tags

    def check(self):
        for version, (body, description) in self.versions.items():
            parts = (self.s3.get_object(**self.AT, VersionId=version, PartNumber=part)["Body"].read() for part in (1, 2))
            assert list(parts) == [body[:5_500_000], body[5_500_000:]]
            assert self.describe(version) == description


def codes(state):
    return [storage["code"] for storage in state["capacity"]["bodies"]]


def apply(cluster, *flags):
    cluster.admin("layout", "apply", "--yes", "--wait", *flags, timeout_seconds=300)


def test_a_server_starts_with_a_code_that_fits_its_folders_and_survives_the_loss_of_one(tmp_path):
    code, log = Store(tmp_path, "abc", ("--code", "4+2")).refuses_to_start()
    assert code == 2 and "Codes that fit: 2+1" in log, log
    store = Store(tmp_path, "abc", ("--code", "2+1")).start()
    try:
        objects = Objects(store.s3())
        objects.put("large", 6_000_000)
        store.stop()
        shutil.rmtree(store.disks[1])
        store.disks[1].mkdir()
        (store.disks[1] / "new-disk").touch()
        store.start()
        objects.check()
        wait_until(store.is_whole, "every disk", 60)
        status = store.ringfort("status")
        assert codes(status) == ["2+1"]
        assert status["capacity"]["can_stop"]["disks"] == 1
        # The records of the partitions add about 0.07.
        wait_until(lambda: 1.5 <= objects.overhead(store.ringfort("status")) < 1.65, "nothing but fragments", 120)
    finally:
        store.process.terminate()
    code, log = Store(tmp_path, "abc", ("--code", "2+2")).refuses_to_start()
    assert code == 2 and "--class STANDARD:code=2+2" in log, log


@pytest.fixture
def cluster(request):
    """Not started yet."""
    nodes, settings = request.param
    made = Cluster(nodes=nodes, gateways=1, settings={**SETTINGS, **settings})
    yield made
    print(made.log_tails())
    panics = made.panics()
    made.stop()
    assert not panics, panics


@pytest.mark.parametrize("cluster", [(4, {"RINGFORT_CODE": "3+1"})], indirect=True)
def test_a_cluster_shrinks_once_its_earlier_code_is_empty(cluster):
    cluster.start()
    objects = Objects(s3_client(cluster.endpoints[0], cluster.keys))
    for number in range(20):
        objects.put(str(number), 400_000)
    apply(cluster, "--class", "STANDARD:code=2+1", "--control", "n1,n2,n3")
    assert codes(cluster.status()) == ["2+1", "3+1"]
    with pytest.raises(AssertionError, match="Convert them first"):
        apply(cluster, "--drain", "n4")
    cluster.admin("rewrite", "relocate", "--wait", timeout_seconds=300)
    wait_until(lambda: codes(cluster.status()) == ["2+1"], "the end of the earlier code", 300, 1)
    apply(cluster, "--drain", "n4")
    apply(cluster, "--remove", "n4")
    wait_until(lambda: cluster.status()["replication"]["is_whole"], "a whole cluster", 120, 1)
    cluster.nodes[2].kill()
    objects.check()
    assert cluster.status()["capacity"]["can_stop"]["nodes"] == 0


@pytest.mark.parametrize("cluster", [(3, {"RINGFORT_CODE": "2+1"})], indirect=True)
def test_a_cluster_that_lost_too_many_fragments_recovers_and_gets_its_code_back(cluster):
    cluster.start()
    objects = Objects(s3_client(cluster.endpoints[0], cluster.keys, retries={"mode": "standard", "max_attempts": 10}))
    objects.put("small", 300)
    objects.s3.put_object(Bucket=BUCKET, Key="lost", Body=bytes(400_000))
    wait_until(lambda: cluster.status()["replication"]["is_whole"], "a whole cluster", 120, 1)
    for node in cluster.nodes[1:]:
        node.kill()
    recover = ("unsafe-recover", "--give-up", "n2", "--give-up", "n3")
    plan = cluster.admin(*recover, "--dry-run")
    assert plan["too_few_fragments"] > 0 and plan["codes_retired"] == ["STANDARD"]
    cluster.admin(*recover, "--confirm", cluster.cluster_id)
    cluster.wait_gateway_ready(0)
    objects.put("replicated", 400_000)
    for name in ("n4", "n5"):
        cluster.join_node(name)
    wait_until(lambda: sum(node["is_reachable"] for node in cluster.status()["nodes"]) == 3, "the new nodes", 60)
    apply(cluster, "--use", "n4", "--use", "n5", "--class", "STANDARD:code=2+1")
    # The removed disks hold the only other fragments of the lost object.
    cluster.admin("verify", "--objects", codes=(1,))
    wait_until(lambda: "body_lost" in str(cluster.admin("damage", "list", codes=(0, 1))), "the record of the loss", 60)
    removal = ("--remove", "n2", "--remove", "n3")
    with pytest.raises(AssertionError, match="--yes is not enough"):
        apply(cluster, *removal)
    apply(cluster, *removal, "--preview", cluster.admin("layout", "plan", *removal)["effect"]["preview"])
    objects.put("coded", 400_000)
    objects.check()

    def nodes_that_can_fail():
        return cluster.status()["capacity"]["can_stop"]["nodes"]

    wait_until(lambda: cluster.status()["replication"]["lost_versions"] == 1, "the report of the loss", 60)
    assert nodes_that_can_fail() == 0
    objects.s3.delete_object(Bucket=BUCKET, Key="lost")
    wait_until(lambda: nodes_that_can_fail() == 1, "the code's margin", 60, 1)


@pytest.mark.parametrize("cluster", [(3, {})], indirect=True)
def test_a_cluster_of_an_earlier_release_grows_and_converts_under_load(cluster):
    current, cluster.binary = cluster.binary, binary_of("e07a261")
    cluster.start()
    objects = Objects(s3_client(cluster.endpoints[0], cluster.keys, retries=ONCE))
    for number in range(300):
        objects.put(f"old/{number}", 9_000_000 if number % 100 == 0 else (500, 200_000, 500_000)[number % 3])
    locked = LockedVersions(objects.s3)
    objects.other_bytes = sum(len(body) for body, _ in locked.versions.values())
    cluster.binary = current
    for process in cluster.processes:
        assert process.terminate() == 0
        process.restart_argv[0] = current
    cluster.ensure_all_running()
    wait_until(cluster.is_whole, "every disk after the upgrade", 60)
    before, stopped = objects.overhead(cluster.status()), threading.Event()
    with ThreadPoolExecutor() as pool:
        requests = pool.submit(objects.work_until, stopped)
        try:
            grow_and_convert(cluster)
        finally:
            stopped.set()
    print(f"{requests.result()} requests, none failed")
    wait_until(lambda: objects.overhead(cluster.status()) < 1.56, "the replicas' space", 300, 1)
    wait_until(lambda: cluster.status()["replication"]["is_whole"], "every fragment", 120, 1)
    print(f"bytes on disk per byte: {before:.3f} before, {objects.overhead(cluster.status()):.3f} afterwards")
    cluster.nodes[1].kill()
    objects.check()
    locked.check()


def grow_and_convert(cluster):
    names = ["n4", "n5", "n6", "n7"]
    for name in names:
        cluster.join_node(name)
    cluster.wait_all_ready()

    def all_answer():
        """A node that has called a new one before it listened pauses before it calls again."""
        status = cluster.status()
        return len(status["nodes"]) == len(cluster.nodes) and not status["features"]["obstacles"]

    wait_until(all_answer, "the feature levels of the new nodes", 60)
    apply(cluster, "--class", "STANDARD:code=4+2", *(f"--use={name}" for name in names))

    def left():
        return sum(group["versions"] for group in cluster.admin("rewrite", "relocate", "--preview")["groups"])

    total = left()
    cluster.admin("rewrite", "relocate")
    wait_until(lambda: left() < total * 2 / 3, "a third of the conversion", 300)
    cluster.nodes[4].kill()
    print(f"killed a node with {left()} of {total} versions left")
    cluster.admin("rewrite", "status", "--wait", timeout_seconds=600)
    assert left() == 0
    cluster.restart(cluster.nodes[4])
