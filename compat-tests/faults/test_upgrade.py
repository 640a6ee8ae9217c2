"""A cluster of the last release is upgraded, taken back, upgraded again and given a higher feature level, one process at a
time, while clients work. They go through a load balancer, with an SDK's ordinary retries, and see nothing of it."""

import json
import os
import random
import subprocess
import threading

import pytest
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Cluster, http_status
from harness.haproxy import HaProxy, haproxy_binary
from harness.linked_client import LinkedClient
from harness.made import made_bytes
from harness.names import fresh_name
from harness.paired_bucket import PairedBucket
from harness.process import wait_until
from harness.release import binary_of, long_unless_built
from harness.segments import CHUNK, records_of
from harness.sync_client import SyncClient

FULL = os.environ.get("RINGFORT_FULL") == "1"
LAST_RELEASE = "4b017056"
# What the current release calls it.
CALLED = "release 0.6.0{} (feature levels 0 to 6)"
LEVEL = 7
# Inline, in one chunk, in several.
SIZES = (300, 300, 20_000, 200_000) * (1 if FULL else 3) + (5 << 20,)

pytestmark = pytest.mark.timeout(1200)


class Client(threading.Thread):
    """Writes keys, reads and deletes its own, and remembers what must be there."""

    def __init__(self, endpoint, keys, bucket, name, seed):
        super().__init__(name=name, daemon=True)
        self.s3 = s3_client(endpoint, keys, retries={"mode": "standard"})
        self.bucket, self.random = bucket, random.Random(f"{seed}/{name}")
        self.kept, self.stopped, self.done, self.failure = {}, threading.Event(), 0, None

    def run(self):
        try:
            while not self.stopped.wait(0.02):
                self.step()
                self.done += 1
        except Exception as failure:  # noqa: BLE001
            self.failure = failure

    def step(self):
        key, size = f"{self.name}/{self.done:06}", self.random.choice(SIZES)
        self.s3.put_object(Bucket=self.bucket, Key=key, Body=made_bytes(key, size))
        self.kept[key] = size
        self.read(self.random.choice(list(self.kept)))
        if self.done % 3 == 0:
            gone = self.random.choice(list(self.kept))
            self.s3.delete_object(Bucket=self.bucket, Key=gone)
            del self.kept[gone]

    def read(self, key):
        got = self.s3.get_object(Bucket=self.bucket, Key=key)["Body"].read()
        assert got == made_bytes(key, self.kept[key]), f"{key}: {len(got)} bytes that are not what was stored"

    def end(self):
        self.stopped.set()
        self.join()
        assert self.failure is None, f"{self.name}, after {self.done} rounds: {self.failure!r}"

    def check(self):
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket=self.bucket, Prefix=f"{self.name}/")
        listed = {entry["Key"]: entry["Size"] for page in pages for entry in page.get("Contents", [])}
        assert listed == self.kept
        for key in self.kept:
            self.read(key)


class Upgrade:
    """A cluster whose processes change their binary."""

    def __init__(self, cluster, proxy):
        self.cluster, self.proxy = cluster, proxy
        self.paired = None

    def use(self, binary, *processes):
        """Puts processes on a binary, each when the one before is back, for the load balancer and for every partition."""
        for process in processes:
            assert process.terminate() == 0, process.log_tail()
            process.restart_argv[0] = binary
            self.cluster.restart(process)
            wait_until(self.cluster.is_whole, f"every replica after the restart of {process.name}", 60)
            wait_until(lambda: self.proxy.gateways_up() == 2, "both gateways behind HAProxy", 60)
            self.paired.take_snapshot()

    def raise_level(self, codes=(0,)):
        """What the command says."""
        at = ["--admin-endpoint", f"http://{self.cluster.node_admin[0]}", "--admin-token", self.cluster.admin_token]
        command = [os.environ["RINGFORT_BIN"], "layout", "apply", "--level", str(LEVEL), "--yes", *at]
        done = subprocess.run(command, capture_output=True, text=True)
        assert done.returncode in codes, done.stdout + done.stderr
        return done.stdout + done.stderr


@pytest.fixture
def old():
    if "RINGFORT_BIN" not in os.environ:
        pytest.skip("needs processes of its own")
    if haproxy_binary() is None:
        pytest.skip("haproxy is not installed")
    return binary_of(LAST_RELEASE)


@long_unless_built(LAST_RELEASE)
def test_a_cluster_goes_to_a_newer_release_and_back_and_nobody_notices(old, tmp_path):
    # A release that the harness has built has its commit in its version.
    suffix = f"+{LAST_RELEASE}"
    called = CALLED.format(suffix if suffix in subprocess.check_output([old, "--version"], text=True) else "")
    new = os.environ["RINGFORT_BIN"]
    cluster = Cluster(settings=FEW_PARTITIONS)
    cluster.binary = old
    cluster.start()
    proxy, clients, linked = None, [], None
    try:
        proxy = HaProxy(cluster).start()
        upgrade, bucket = Upgrade(cluster, proxy), fresh_name()
        seed = int(os.environ.get("RINGFORT_SEED", random.SystemRandom().randrange(1 << 32)))
        print(f"seed {seed}")
        s3_client(proxy.endpoint, cluster.keys).create_bucket(Bucket=bucket)
        linked = upgrade.paired = PairedBucket(cluster, proxy.endpoint, old, tmp_path)
        linked.start()
        clients = [LinkedClient(linked, f"l{n}", seed) for n in range(2)]
        clients.append(SyncClient(proxy.endpoint, cluster.keys, tmp_path / "synced", seed))
        clients.append(Client(proxy.endpoint, cluster.keys, bucket, "plain", seed))
        for client in clients:
            client.start()
        # An upload that is open while the level rises must still complete.
        s3, body = s3_client(proxy.endpoint, cluster.keys), made_bytes("across", 6 << 20)
        upload = {"Bucket": bucket, "Key": "across"}
        upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
        parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=body[: 5 << 20])["ETag"]}]
        there_and_back(upgrade, old, new)
        last_raised(upgrade, new, called)
        work_on(clients)
        linked.remote.raise_level()
        parts.append({"PartNumber": 2, "ETag": s3.upload_part(**upload, PartNumber=2, Body=body[5 << 20 :])["ETag"]})
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        assert s3.get_object(Bucket=bucket, Key="across")["Body"].read() == body
        work_on(clients)
        for client in clients:
            client.end()
        for client in clients:
            client.check()
        print(json.dumps({"rounds": sum(client.done for client in clients), "kept": sum(len(c.kept) for c in clients)}))
        print(json.dumps(linked.check()))
        old_ones_are_turned_away(cluster, old, called)
        assert not cluster.panics()
    except BaseException:
        print(cluster.log_tails())
        raise
    finally:
        for client in clients:
            client.stopped.set()
        if linked:
            linked.stop()
        if proxy:
            proxy.stop()
        cluster.stop()


def test_the_last_release_reads_padded_chunks_after_a_rollback(old):
    cluster = Cluster(gateways=1, settings=FEW_PARTITIONS)
    cluster.binary = old
    cluster.start()

    def switch_to(binary):
        """Without their indexes, the nodes have to parse every record."""
        for process in cluster.processes:
            assert process.terminate() == 0, process.log_tail()
            process.restart_argv[0] = binary
        for index in list(cluster.folder.rglob("index.redb")):
            index.unlink()
        cluster.ensure_all_running()
        wait_until(cluster.is_whole, "every replica", 60)
        return s3_client(cluster.endpoints[0], cluster.keys, retries={"mode": "standard"})

    try:
        s3, body = switch_to(os.environ["RINGFORT_BIN"]), made_bytes("large", 24 << 20)
        s3.create_bucket(Bucket="padded")
        s3.put_object(Bucket="padded", Key="large", Body=body)
        s3 = switch_to(old)
        chunks = [it for path in cluster.folder.rglob("segment-*") for it in records_of(path) if it.kind == CHUNK]
        assert sum(it.payload_at % 4096 == 0 for it in chunks) >= 6
        assert [it["found"] for it in cluster.admin("verify", "--wait")] == [0, 0, 0]
        assert s3.get_object(Bucket="padded", Key="large")["Body"].read() == body
    finally:
        cluster.stop()


def work_on(clients):
    """Waits until each has done a whole round more."""
    before = [client.done for client in clients]
    wait_until(lambda: all(it.failure or it.done > done + 1 for it, done in zip(clients, before)), "the clients' next rounds", 60)


def there_and_back(upgrade, old, new):
    """The first steps of an upgrade, that is then given up."""
    nodes, gateways = upgrade.cluster.nodes, upgrade.cluster.gateways
    upgrade.use(new, *nodes, *gateways)
    # The new release has led the old one. Now the old one will lead the new.
    upgrade.paired.remote.run_with(new)
    upgrade.use(old, *gateways, *nodes)


def last_raised(upgrade, new, called):
    """All of them go over to the new release; the level rises when the last one has."""
    cluster = upgrade.cluster
    upgrade.use(new, *cluster.nodes[:2])
    # If n3 is the conductor, it refuses in its own words.
    said = upgrade.raise_level(codes=(1,))
    assert f"n3 is {called}" in said or f"level {LEVEL} needs a newer release" in said, said
    features = cluster.status()["features"]
    assert features["level"] < LEVEL and f"n3 is {called}" in str(features["obstacles"]), features
    upgrade.use(new, cluster.nodes[2], cluster.gateways[0])
    gateway = json.loads((cluster.folder / "g2" / "identity.json").read_text())["id"]
    assert f"gateway {gateway[:8]}" in upgrade.raise_level(codes=(1,))
    upgrade.use(new, cluster.gateways[1])
    # How a gateway that was stopped meanwhile remembers the cluster.
    (cluster.folder / "layout-before").write_bytes((cluster.folder / "g2" / "layout").read_bytes())
    upgrade.raise_level()
    assert cluster.status()["features"]["level"] == LEVEL


def old_ones_are_turned_away(cluster, old, called):
    """Neither release can take part without what the others can read."""
    for process in (cluster.nodes[2], cluster.gateways[1]):
        assert process.terminate() == 0
        done = subprocess.run([old, *process.restart_argv[1:]], capture_output=True, text=True, timeout=120)
        assert done.returncode == 2 and "feature level" in done.stderr + done.stdout, done
    # A gateway that has slept through it all: it finds members, and hears why they do not speak with it.
    gateway = cluster.gateways[1]
    (cluster.folder / "g2" / "layout").write_bytes((cluster.folder / "layout-before").read_bytes())
    gateway.restart_argv[0] = old
    gateway.start()
    told = f"the cluster is at feature level {LEVEL}, but this process is {called}"
    wait_until(lambda: told in gateway.log_path.read_text("utf-8", "replace"), "the reason in the gateway's log", 60)
    assert http_status(f"{cluster.endpoints[1]}/health/ready") != 200
