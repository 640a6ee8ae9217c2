"""Storage classes that an operator defines: where their data is, how it moves, and what a failure costs."""

import subprocess

import pytest
from botocore.exceptions import ClientError
from harness.clients import s3_client
from harness.cluster import Cluster
from harness.made import made_bytes
from harness.process import wait_until

pytestmark = pytest.mark.timeout(900)
SETTINGS = {"RINGFORT_PARTITIONS": "16", "RINGFORT_SWEEP_INTERVAL": "2s"}
REDUCED = "REDUCED_REDUNDANCY"
BUCKET = "classes"
ONCE = {"total_max_attempts": 1, "mode": "standard"}
PATIENT = {"max_attempts": 10, "mode": "standard"}


@pytest.fixture
def four():
    made = Cluster(nodes=4, settings=SETTINGS).start()
    s3_client(made.endpoints[0], made.keys, retries=PATIENT).create_bucket(Bucket=BUCKET)
    yield made
    panics = made.panics()
    made.stop()
    assert not panics, panics


def command(cluster, *words):
    at = ["--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token]
    return subprocess.run([cluster.binary, *words, *at], capture_output=True, text=True, timeout=600)


def apply(cluster, *flags):
    """Changes the layout, waits for the moves and for the gateways, and returns the warnings."""
    done = command(cluster, "layout", "apply", "--yes", "--wait", *flags)
    assert done.returncode == 0, done.stderr
    assert cluster.admin("layout", "plan")["replicas"] == 0, "--wait returned before the moves were done"
    version = cluster.status()["layout_version"]
    for admin in cluster.gateway_admin:
        show = ["layout", "show", "--json", "--admin-endpoint", f"http://{admin}", "--admin-token", cluster.admin_token]
        wait_until(lambda show=show: cluster.run(*show)["version"] >= version, "the layout at a gateway", 60)
    return done.stderr


def await_chunks(cluster, is_wanted, what):
    def probe():
        probe.last = [int(cluster.metric(node, "ringfort_disk_chunks")) for node in cluster.nodes]
        return is_wanted(probe.last)

    try:
        wait_until(probe, what, 120, 0.25)
    except AssertionError as e:
        raise AssertionError(f"{e}: {probe.last}") from e


def put(s3, keys, **more):
    for key in keys:
        s3.put_object(Bucket=BUCKET, Key=key, Body=made_bytes(key, 1000), **more)


def unreadable(s3, keys):
    """The keys that get a 5xx. All others must read back whole."""
    failed = set()
    for key in keys:
        try:
            assert s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == made_bytes(key, 1000)
        except ClientError as e:
            assert e.response["ResponseMetadata"]["HTTPStatusCode"] >= 500, e
            failed.add(key)
    return failed


def test_data_follows_the_definition_of_its_class(four):
    s3, other = (s3_client(url, four.keys, retries=PATIENT) for url in four.endpoints)
    put(s3, ["before"], StorageClass=REDUCED)
    warned = apply(four, "--zone", "n4=attic", "--class", f"{REDUCED}:replicas=1,zone=attic")
    assert "will have one replica" in warned
    shown = four.admin("layout", "show")
    assert shown["partitions"] == 16
    assert shown["classes"] == [{"name": REDUCED, "replicas": 1, "zones": ["attic"], "partitions": 16}]

    # One chunk each, from all four operations that write a body. Small objects of other classes have none.
    put(s3, ["put"], StorageClass=REDUCED)
    put(s3, ["standard"])
    put(s3, ["undefined"], StorageClass="STANDARD_IA")
    s3.put_object(Bucket=BUCKET, Key="empty", Body=b"", StorageClass=REDUCED)
    s3.copy_object(Bucket=BUCKET, Key="before", CopySource=f"{BUCKET}/before", StorageClass=REDUCED)
    for key in ("part", "standard"):
        upload = {"Bucket": BUCKET, "Key": key}
        upload["UploadId"] = s3.create_multipart_upload(**upload, StorageClass=REDUCED)["UploadId"]
        if key == "part":
            etag = s3.upload_part(**upload, PartNumber=1, Body=made_bytes(key, 1000))["ETag"]
        else:
            etag = s3.upload_part_copy(**upload, PartNumber=1, CopySource=f"{BUCKET}/{key}")["CopyPartResult"]["ETag"]
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    keys = ["before", "put", "part", "standard", "undefined"]
    await_chunks(four, lambda counts: counts == [0, 0, 0, 4], "four chunks, all in the attic")
    assert not unreadable(other, keys)
    assert other.get_object(Bucket=BUCKET, Key="empty")["Body"].read() == b""

    for flags, why in [
        (["--drain", "n4"], f"the storage class {REDUCED} needs a disk"),
        (["--class", "GLACIER:zone=attic"], "could use only 1"),
        (["--class", "GLACIER:zone=cellar"], "no node is in the zone"),
        (["--class", "GLACIER:zone="], "no node is in the zone"),
        (["--class", "GLACIER:replicas=1", "--class", "GLACIER:standard"], "GLACIER is given twice"),
        (["--class", "GLACIER:replicas=2"], "1, 3 or 5"),
        (["--class", "STANDARD:replicas=1"], "not a storage class that can be defined"),
        (["--class", "GLACIER:copies=1"], "give a class"),
    ]:
        done = command(four, "layout", "apply", "--yes", *flags)
        assert done.returncode != 0 and why in done.stderr, (flags, done.stderr)

    apply(four, "--class", f"{REDUCED}:standard")
    await_chunks(four, lambda counts: sum(counts) == 12, "three replicas of each chunk")
    for node in four.nodes:
        node.kill()
    four.ensure_all_running()
    four.nodes[3].kill()
    assert not unreadable(other, keys)


def test_a_lost_disk_costs_only_the_objects_that_had_one_replica(four):
    s3, once = (s3_client(four.endpoints[0], four.keys, retries=retries) for retries in (PATIENT, ONCE))
    apply(four, "--class", f"{REDUCED}:replicas=1")
    standard, reduced, later = ([f"{name}/{i}" for i in range(count)] for name, count in [("s", 10), ("r", 40), ("l", 20)])
    put(s3, standard)
    put(s3, reduced, StorageClass=REDUCED)
    await_chunks(four, lambda counts: sum(counts) == len(reduced), "one replica of each")
    held = {node: int(four.metric(node, "ringfort_disk_chunks")) for node in four.nodes[1:]}
    victim = max(held, key=held.get)
    (disk,) = next(node["disks"] for node in four.status()["nodes"] if node["name"] == victim.name)

    victim.kill()
    lacking = 'ringfort_partitions{state="without_quorum"}'
    wait_until(lambda: four.metrics(four.gateways[0])[lacking] == 4, "the gateway misses the node", 60)
    four.wait_gateway_ready(0)
    put(once, later, StorageClass=REDUCED)
    lost = unreadable(once, reduced)
    assert len(lost) == held[victim] > 0
    assert not unreadable(s3, standard + later)

    # The standard partitions heal by themselves; giving up the only replicas is left to an operator.
    refused = command(four, "layout", "apply", "--yes", "--out", disk["id"])
    assert refused.returncode != 0 and "holds the only replicas" in refused.stderr, refused.stderr
    four.exchange_disk(victim.name)
    (four.folder / victim.name / "disk1" / "new-disk").write_text("lost")
    victim.start()
    healed = {"total": 32, "whole": 28, "degraded": 0, "without_quorum": 4, "moving": 0}
    wait_until(lambda: four.status()["partitions"].items() >= healed.items(), "all but the four partitions", 120, 0.25)
    assert "class-lost" in command(four, "doctor", "--json").stdout
    warned = command(four, "unsafe-recover", "--dry-run").stdout
    assert REDUCED in warned and "may come back" not in warned, warned
    done = command(four, "unsafe-recover", "--confirm", four.cluster_id)
    assert done.returncode == 0, done.stderr
    wait_until(four.is_whole, "every partition", 120, 0.25)
    assert not unreadable(s3, [key for key in standard + reduced + later if key not in lost])
    assert unreadable(once, lost) == lost
    put(s3, lost, StorageClass=REDUCED)
    assert not unreadable(s3, lost)
