"""A node is away while many keys are deleted: beyond the tombstones' age and out, or only down. Nothing comes back with it."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.compare import all_compared_equal
from harness.made import made_bytes
from harness.names import fresh_name
from harness.process import wait_until
from harness.replicas import keys_on, rows_of

FULL = os.environ.get("RINGFORT_FULL") == "1"
DOOMED = 1_000 if FULL else 100
LIVING = 400 if FULL else 40
pytestmark = pytest.mark.timeout(3600 if FULL else 1800)

SETTINGS = {
    **FEW_PARTITIONS,
    "RINGFORT_SWEEP_INTERVAL": "1s",
    "RINGFORT_GC_INTERVAL": "1s",
    "RINGFORT_TOMBSTONE_AGE": "5s",
    # The node brings chunks of what was deleted, which nobody names: they are collected as orphans.
    "RINGFORT_ORPHAN_AGE": "20s",
    "RINGFORT_DOWN_AFTER": "4s",
    "RINGFORT_BACK_AFTER": "3s",
}


def made(out_after):
    """Four nodes: with one of them out there are three for each partition still."""
    return Cluster(nodes=4, settings={**SETTINGS, "RINGFORT_OUT_AFTER": out_after}).start()


@pytest.fixture
def quickly_out():
    cluster = made("4s")
    yield cluster
    panics = cluster.panics()
    cluster.stop()
    assert not panics, panics


@pytest.fixture
def never_out():
    cluster = made("1h")
    yield cluster
    panics = cluster.panics()
    cluster.stop()
    assert not panics, panics


def body_of(i):
    # Some in chunks, so that there are chunks to come back, too.
    return made_bytes(i, 200_000 + i if i % 20 == 0 else 300 + i)


def each(call, items):
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(call, items))


def write(cluster, bucket):
    s3 = s3_client(cluster.endpoints[0], cluster.keys)
    s3.create_bucket(Bucket=bucket)
    doomed = [f"doomed/{i:05}" for i in range(DOOMED)]
    living = {f"living/{i:05}": body_of(i) for i in range(LIVING)}
    each(lambda i: s3.put_object(Bucket=bucket, Key=doomed[i], Body=body_of(i)), range(DOOMED))
    each(lambda it: s3.put_object(Bucket=bucket, Key=it[0], Body=it[1]), living.items())
    wait_until(lambda: rows_of(cluster, cluster.nodes) == 3 * (DOOMED + LIVING), "every replica of every key", 120, 0.5)
    return doomed, living


def delete(cluster, bucket, doomed):
    s3 = s3_client(cluster.endpoints[1], cluster.keys, retries={"max_attempts": 10, "mode": "standard"})
    each(lambda key: s3.delete_object(Bucket=bucket, Key=key), doomed)


def dropped(cluster, nodes):
    return int(sum(cluster.metric(n, "ringfort_gc_rows_dropped_total") for n in nodes))


def is_whole(cluster):
    return cluster.is_whole(asked=1)


def partitions_of(cluster, name):
    return cluster.partitions_of(name, asked=1)


def check_through_gateways(cluster, bucket, doomed, living):
    """GET and LIST through both."""
    for endpoint in cluster.endpoints:
        s3 = s3_client(endpoint, cluster.keys, retries={"max_attempts": 10, "mode": "standard"})

        def is_gone(key, s3=s3):
            try:
                s3.head_object(Bucket=bucket, Key=key)
            except s3.exceptions.ClientError as e:
                return e.response["ResponseMetadata"]["HTTPStatusCode"] == 404
            return False

        came_back = [key for key, gone in zip(doomed, each(is_gone, doomed), strict=True) if not gone]
        assert came_back == []
        listed = [o["Key"] for page in s3.get_paginator("list_objects_v2").paginate(Bucket=bucket) for o in page.get("Contents", [])]
        assert listed == sorted(living)
        for key, body in zip(living, each(lambda key, s3=s3: s3.get_object(Bucket=bucket, Key=key)["Body"].read(), living), strict=True):
            assert body == living[key], key


def rows_on_disks(cluster, nodes, doomed):
    """Per replica, in the files themselves: rows of doomed keys that count still (deleted or not), on each node."""
    doomed = set(doomed)
    return {node.name: sum(key in doomed for _, key in keys_on(cluster, node)) for node in nodes}


def none_on_disks(cluster, nodes, doomed):
    """Until no row of them is left. A sweep that meets a tombstone half dropped writes it anew, and the next pass drops that."""
    wait_until(lambda: not any(rows_on_disks(cluster, nodes, doomed).values()), "nothing left of what was deleted", 120, 0.5)


def test_nothing_comes_back_with_a_node_that_was_out(quickly_out):
    cluster = quickly_out
    bucket = fresh_name()
    doomed, living = write(cluster, bucket)
    gone, rest = cluster.nodes[3], cluster.nodes[:3]
    held_by_gone = int(cluster.metric(gone, "ringfort_disk_rows"))
    gone.kill()
    wait_until(lambda: partitions_of(cluster, "n4") == 0 and is_whole(cluster), "the node out, its partitions elsewhere", 300, 0.5)
    before = dropped(cluster, rest)
    delete(cluster, bucket, doomed)
    # The remaining members, all there, drop every tombstone: nothing is left that would tell the deletes.
    wanted = 3 * LIVING
    wait_until(lambda: rows_of(cluster, rest) == wanted, "the tombstones dropped", 300, 0.5)
    drops = dropped(cluster, rest) - before
    assert drops > 0
    none_on_disks(cluster, rest, doomed)
    # It comes back with its old disk, on which they all are.
    old = rows_on_disks(cluster, [gone], doomed)["n4"]
    # How many depends on where the bucket's sixteen shards are.
    assert old > 0
    cluster.restart(gone)
    wait_until(lambda: partitions_of(cluster, "n4") > 0 and is_whole(cluster), "the node filled again", 300, 0.5)
    all_compared_equal(cluster, cluster.nodes, 3)
    wait_until(lambda: rows_of(cluster, cluster.nodes) == wanted, "rows of what is there, and of nothing else", 120, 0.5)
    check_through_gateways(cluster, bucket, doomed, living)
    none_on_disks(cluster, cluster.nodes, doomed)
    # Whoever else is gone: half of the answers are then the returned node's.
    for other in rest:
        other.kill()
        check_through_gateways(cluster, bucket, doomed, living)
        cluster.restart(other)
        cluster.wait_all_ready()
    print(json.dumps({
        "test": "out and back", "full": FULL, "deletes": DOOMED, "rows_of_the_node_before": held_by_gone,
        "doomed_rows_on_its_disk": old, "rows_dropped": drops, "came_back": 0,
    }))  # fmt: skip


def test_no_tombstone_goes_while_a_member_is_only_away(never_out):
    cluster = never_out
    bucket = fresh_name()
    doomed, living = write(cluster, bucket)
    gone, rest = cluster.nodes[3], cluster.nodes[:3]
    gone.kill()
    held = rows_of(cluster, rest)
    # Of the bucket's sixteen shards the node is a member of some, mostly not of all.
    missed = {key for _, key in keys_on(cluster, gone)} & set(doomed)
    assert missed
    delete(cluster, bucket, doomed)
    # What the node is no member of goes. Of all else the two others keep the tombstone.
    kept_rows = held - 3 * (DOOMED - len(missed))
    wait_until(lambda: rows_of(cluster, rest) == kept_rows, "the other tombstones dropped", 120, 0.5)
    # Well beyond the tombstones' age, and several passes on, it is still so.
    passes = [cluster.metric(n, "ringfort_gc_passes_total") for n in rest]
    wait_until(
        lambda: all(cluster.metric(n, "ringfort_gc_passes_total") >= p + 8 for n, p in zip(rest, passes, strict=True)),
        "passes while the node is away",
        120,
        0.5,
    )
    kept = [key for node in rest for _, key in keys_on(cluster, node) if key in missed]
    assert sorted(kept) == sorted([*missed, *missed])
    cluster.restart(gone)
    wanted = 3 * LIVING
    wait_until(lambda: rows_of(cluster, cluster.nodes) == wanted, "the tombstones dropped, on all", 300, 0.5)
    all_compared_equal(cluster, cluster.nodes, 3)
    check_through_gateways(cluster, bucket, doomed, living)
    none_on_disks(cluster, cluster.nodes, doomed)
    print(json.dumps({"test": "away and back", "full": FULL, "deletes": DOOMED, "missed_by_the_node": len(missed), "tombstones_kept": len(kept), "came_back": 0}))
