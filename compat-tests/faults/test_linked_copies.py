"""A copy that disks store as links survives its source, compaction, a lost disk and rebuilt indexes."""

import os

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster
from harness.made import made_bytes
from harness.process import wait_until
from harness.segments import CHUNK, LINK, Disk

pytestmark = pytest.mark.timeout(1800)
BUCKET, MIB = "copies", 1 << 20
# The large object fills its segments, so its copies stay links. Small ones lie among garbage, so compaction writes theirs out.
LARGE_BYTES = int(os.environ.get("RINGFORT_COPY_MIB", "64")) * MIB
SMALL_BYTES, SMALL_OBJECTS = 200_001, 8


@pytest.fixture(params=[None, "2+1"], ids=["replicas", "2+1"])
def cluster(request):
    settings = {"RINGFORT_PARTITIONS": "16", "RINGFORT_SWEEP_INTERVAL": "2s"}
    if request.param:
        settings["RINGFORT_CODE"] = request.param
    made = Cluster(nodes=3, gateways=1, settings=settings).start()
    yield made
    panics = made.panics()
    made.stop()
    assert not panics, panics


def chunks_of(cluster, node, kind):
    """The live chunks of a node whose records are of this kind."""
    while True:
        try:
            chunks = Disk(cluster.folder / node.name / "disk1").chunks()
        except FileNotFoundError:
            continue  # Compaction has just deleted a segment.
        return {name for name, record in chunks.items() if record.kind == kind}


def delete(cluster, s3, keys):
    for key in keys:
        s3.delete_object(Bucket=BUCKET, Key=key)
    # A node that stops deletes its waiting chunks without the grace for readers.
    for node in cluster.nodes:
        node.terminate()
        cluster.restart(node)


def copy_in_one_part(s3, source, key):
    at = {"Bucket": BUCKET, "Key": key}
    at["UploadId"] = s3.create_multipart_upload(**at)["UploadId"]
    part = s3.upload_part_copy(**at, PartNumber=1, CopySource=f"{BUCKET}/{source}")["CopyPartResult"]
    s3.complete_multipart_upload(**at, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})


def test_a_copy_survives_its_source_compaction_a_lost_disk_and_rebuilt_indexes(cluster):
    s3 = s3_client(cluster.endpoints[0], cluster.keys, retries={"max_attempts": 10, "mode": "standard"})
    s3.create_bucket(Bucket=BUCKET)
    sources = {f"small{number}": made_bytes(number, SMALL_BYTES) for number in range(SMALL_OBJECTS)}
    for key, body in sources.items():
        s3.put_object(Bucket=BUCKET, Key=key, Body=body)
        s3.put_object(Bucket=BUCKET, Key=f"garbage-{key}", Body=made_bytes(key, MIB))
    garbage = [f"garbage-{key}" for key in sources]
    sources["large"] = made_bytes("large", LARGE_BYTES)
    s3.put_object(Bucket=BUCKET, Key="large", Body=sources["large"])
    cluster.wait_converged()

    copies = {f"copy-{key}": body for key, body in sources.items()}
    for key in sources:
        s3.copy_object(Bucket=BUCKET, Key=f"copy-{key}", CopySource=f"{BUCKET}/{key}")
    copy_in_one_part(s3, "copy-large", "parts")
    copies["parts"] = sources["large"]
    cluster.wait_converged()
    links = {node.name: chunks_of(cluster, node, LINK) for node in cluster.nodes}
    assert all(len(held) > SMALL_OBJECTS for held in links.values()), links

    def read_copies():
        for key, body in copies.items():
            assert s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == body, key

    delete(cluster, s3, [*sources, *garbage])
    for node in cluster.nodes:

        def is_compacted(node=node):
            return links[node.name] & chunks_of(cluster, node, CHUNK)

        wait_until(is_compacted, f"links on {node.name} that compaction has made whole", 180, 1)
    read_copies()

    # The new disk is filled from links, and from indexes that know only what the segments say.
    first, lost, third = cluster.nodes
    lost.kill()
    cluster.exchange_disk(lost.name)
    for node in (first, third):
        node.kill()
        (rebuilt,) = cluster.run("node", "rebuild-index", "--data", cluster.folder / node.name, "--json")
        assert (rebuilt["rotten"], rebuilt["lost_partitions"]) == (0, 0), rebuilt
        assert chunks_of(cluster, node, LINK)
        node.start()
    cluster.wait_node_ready(0)
    cluster.wait_node_ready(2)
    read_copies()
    cluster.restart(lost)
    wait_until(cluster.is_whole, "the rebuild of the lost disk", 180)
    cluster.wait_converged()
    assert all(scrub["found"] == 0 for scrub in cluster.admin("scrub", "--wait", timeout_seconds=300))
    first.kill()
    read_copies()
    cluster.restart(first)

    delete(cluster, s3, copies)

    def is_empty():
        held = [cluster.sums(node, "ringfort_disk_chunks", "ringfort_disk_live_bytes") for node in cluster.nodes]
        return all(chunks == 0 and live_bytes < MIB for chunks, live_bytes in held)

    wait_until(is_empty, "disks without chunks", 180, 1)
