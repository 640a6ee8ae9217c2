"""With an erasure code, a 200 survives the loss of a node's disk, and a complete object that of m fragments."""

import itertools
import os

import pytest
from harness.clients import error_of, s3_client
from harness.cluster import Cluster
from harness.made import made_bytes
from harness.process import wait_until

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")
BUCKET = "coded"
# Fragments that split frames, a last chunk that stays whole, and several chunks.
SIZES = [200_001, (4 << 20) + 1_000, (9 << 20) + 7]
BODIES = {size: made_bytes(str(size), size) for size in SIZES}


@pytest.fixture(params=["2+1", "4+2"])
def coded(request):
    """A node for each fragment."""
    nodes = sum(map(int, request.param.split("+")))
    cluster = Cluster(nodes=nodes, gateways=1, settings={"RINGFORT_PARTITIONS": "16", "RINGFORT_CODE": request.param}).start()
    try:
        assert cluster.status()["capacity"]["bodies"][0]["code"] == request.param
        yield cluster
        assert cluster.panics() == []
    finally:
        cluster.stop()


def put_all(cluster):
    s3 = s3_client(cluster.endpoints[0], cluster.keys, retries={"total_max_attempts": 1})
    for size in SIZES:
        s3.put_object(Bucket=BUCKET, Key=str(size), Body=BODIES[size])


def wipe(cluster, node):
    """The gateway dies too, with its hints and its unfinished transfers."""
    cluster.gateways[0].kill()
    node.kill()
    cluster.exchange_disk(node.name)


def check_all(cluster):
    cluster.restart(cluster.gateways[0])
    read_all(s3_client(cluster.endpoints[0], cluster.keys))


def read_all(s3, sizes=SIZES):
    for size in sizes:
        at, body = {"Bucket": BUCKET, "Key": str(size)}, BODIES[size]
        assert s3.get_object(**at)["Body"].read() == body
        for start, end in [(0, 1), (size // 4 - 9, size // 2 + 9), (size - 1_001, size)]:
            assert s3.get_object(**at, Range=f"bytes={start}-{end - 1}")["Body"].read() == body[start:end]


def test_a_node_is_wiped_right_after_an_acknowledgement(coded):
    s3_client(coded.endpoints[0], coded.keys).create_bucket(Bucket=BUCKET)
    put_all(coded)
    wipe(coded, coded.nodes[1])
    check_all(coded)


def test_a_node_is_wiped_after_writes_that_another_has_missed(coded):
    s3_client(coded.endpoints[0], coded.keys).create_bucket(Bucket=BUCKET)
    coded.nodes[2].kill()
    put_all(coded)
    wipe(coded, coded.nodes[1])
    coded.restart(coded.nodes[2])
    check_all(coded)
    coded.restart(coded.nodes[1])
    wait_until(coded.is_whole, "the rebuild of the wiped disk", 120)
    wipe(coded, coded.nodes[0])
    check_all(coded)


@pytest.fixture(params=[(2, 1), (4, 2), (8, 3)], ids=["2+1", "4+2", "8+3"])
def zoned(request):
    """A cluster and its m. Each node from the third on holds one fragment of every chunk. They share a zone, so rows can do
    without them all."""
    k, m = request.param
    cluster = Cluster(nodes=2 + k + m, gateways=1, settings={"RINGFORT_PARTITIONS": "16"}).start()
    try:
        zones = (f"--zone={node.name}={zone}" for node, zone in zip(cluster.nodes, "ab" + "c" * (k + m), strict=True))
        for flags in ([*zones, "--control=n1,n2,n3"], [f"--class=STANDARD:code={k}+{m},zone=c"]):
            cluster.admin("layout", "apply", "--yes", "--wait", *flags, timeout_seconds=300)
        cluster.gateways[0].terminate()
        cluster.restart(cluster.gateways[0])
        yield cluster, m
        assert cluster.panics() == []
    finally:
        cluster.stop()


def lose_only(cluster, lost):
    for node in cluster.nodes:
        if node in lost:
            node.kill()
        elif not node.is_alive:
            cluster.restart(node)


@pytest.mark.timeout(1200)
def test_every_loss_of_m_nodes_reads_back_and_one_more_is_an_error(zoned):
    cluster, m = zoned
    s3, holders = s3_client(cluster.endpoints[0], cluster.keys, retries={"total_max_attempts": 1}), cluster.nodes[2:]
    s3.create_bucket(Bucket=BUCKET)
    s3.put_object(Bucket=BUCKET, Key="row", Body=b"in its row")
    put_all(cluster)

    def is_trimmed():
        """Five coded chunks, and a small one."""
        return sum(cluster.metric(node, "ringfort_disk_chunks") for node in holders) == 5 * len(holders) + m + 1

    wait_until(is_trimmed, "every fragment, and no whole copy", 120)
    losses = list(itertools.combinations(holders, m))
    for number, lost in enumerate(losses):
        lose_only(cluster, lost)
        read_all(s3, SIZES[:1] if number % 20 else SIZES)
    print(f"{len(losses)} losses of {m} read back")

    lose_only(cluster, holders[-m - 1 :])
    for size in SIZES:
        assert error_of(s3.get_object, Bucket=BUCKET, Key=str(size)) == (503, "ServiceUnavailable")
    where = ("--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token)
    report = cluster.run("verify", "--objects", "--json", *where, codes=(1,))
    assert {version["key"] for version in report["unreadable"]} == set(map(str, SIZES))
    lose_only(cluster, [])
    read_all(s3)
