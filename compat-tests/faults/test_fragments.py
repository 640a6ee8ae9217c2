"""With an erasure code, a 200 survives the loss of a node's disk."""

import os

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster
from harness.made import made_bytes
from harness.process import wait_until

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")
BUCKET = "coded"
# Fragments that split frames, a last chunk that stays whole, and several chunks.
SIZES = [200_001, (4 << 20) + 1_000, (9 << 20) + 7]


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
        s3.put_object(Bucket=BUCKET, Key=str(size), Body=made_bytes(str(size), size))


def wipe(cluster, node):
    """The gateway dies too, with its hints and its unfinished transfers."""
    cluster.gateways[0].kill()
    node.kill()
    cluster.exchange_disk(node.name)


def check_all(cluster):
    cluster.restart(cluster.gateways[0])
    s3 = s3_client(cluster.endpoints[0], cluster.keys)
    for size in SIZES:
        at, body = {"Bucket": BUCKET, "Key": str(size)}, made_bytes(str(size), size)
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
