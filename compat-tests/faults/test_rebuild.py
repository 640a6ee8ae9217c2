"""With an erasure code, an acknowledged object survives a wiped disk, and the nodes rebuild its fragments."""

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster
from harness.made import made_bytes
from harness.process import wait_until

pytestmark = pytest.mark.timeout(900)
BUCKET = "coded"
# Two coded chunks, the second of an odd length.
OBJECT_BYTES = 5 * 2**20 + 1
CHUNKS_PER_OBJECT = 2


@pytest.fixture(params=[(2, 1), (4, 2)], ids=["2+1", "4+2"])
def coded(request):
    """A cluster with one node for each fragment."""
    k, m = request.param
    settings = {"RINGFORT_PARTITIONS": "16", "RINGFORT_SWEEP_INTERVAL": "2s", "RINGFORT_CODE": f"{k}+{m}"}
    cluster = Cluster(nodes=k + m, gateways=1, settings=settings).start()
    yield cluster
    panics = cluster.panics()
    cluster.stop()
    assert not panics, panics


def wait_repaired(cluster, objects):
    """Until each node holds one fragment of each chunk, and no whole copy."""

    def is_repaired():
        held = {cluster.sums(node, "ringfort_disk_chunks", "ringfort_disk_missing_chunks") for node in cluster.nodes}
        return held == {(CHUNKS_PER_OBJECT * objects, 0)} and cluster.is_whole()

    wait_until(is_repaired, "every fragment in its slot", 180, 0.25)


def test_a_disk_is_wiped_right_after_an_acknowledgement(coded):
    s3 = s3_client(coded.endpoints[0], coded.keys, retries={"max_attempts": 10, "mode": "standard"})
    s3.create_bucket(Bucket=BUCKET)
    first, second, third = coded.nodes[:3]
    keys = []

    def put_and_wipe(node):
        for _ in range(4):
            keys.append(f"k{len(keys)}")
            s3.put_object(Bucket=BUCKET, Key=keys[-1], Body=made_bytes(keys[-1], OBJECT_BYTES))
        node.kill()
        coded.exchange_disk(node.name)

    def read_all():
        for key in keys:
            assert s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == made_bytes(key, OBJECT_BYTES)

    put_and_wipe(second)
    read_all()
    coded.restart(second)
    wait_repaired(coded, len(keys))
    assert coded.metric(second, "ringfort_rebuild_fragments_total") >= CHUNKS_PER_OBJECT * len(keys)

    # Again, after writes that another node has missed.
    second.kill()
    put_and_wipe(third)
    coded.restart(second)
    read_all()
    coded.restart(third)
    wait_repaired(coded, len(keys))
    first.kill()
    read_all()
