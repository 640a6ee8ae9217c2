"""A disk that is brought back from an old copy of itself: noticed at its start, made anew from the others, nothing lost."""

import json
import os
import shutil
import signal
import time

import pytest
from botocore.exceptions import ClientError
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.compare import all_compared_equal
from harness.made import made_bytes
from harness.names import fresh_name
from harness.process import wait_until

FULL = os.environ.get("RINGFORT_FULL") == "1"
OBJECTS = 2_000 if FULL else 60
pytestmark = pytest.mark.timeout(1800 if FULL else 1200)

PATIENT = {"max_attempts": 10, "mode": "standard"}


@pytest.fixture
def three():
    settings = {
        **FEW_PARTITIONS,
        "RINGFORT_SWEEP_INTERVAL": "2s",
        "RINGFORT_REPAIR_RATE_MIB": "1024",
        # A disk that comes back brings chunks that the others have deleted meanwhile: replicas differ until they are collected.
        "RINGFORT_GC_INTERVAL": "1s",
        "RINGFORT_ORPHAN_AGE": "20s",
    }
    made = Cluster(settings=settings).start()
    yield made
    panics = made.panics()
    made.stop()
    assert not panics, panics


class Objects:
    """What was stored, in generations of its content."""

    def __init__(self, cluster):
        self.clients = [s3_client(e, cluster.keys, retries=PATIENT) for e in cluster.endpoints]
        self.bucket = fresh_name()
        self.clients[0].create_bucket(Bucket=self.bucket)
        self.held, self.deleted = {}, set()

    def put(self, numbers, generation):
        for i in numbers:
            body = made_bytes((generation, i), 200_000 if i % 10 == 0 else 1000 + i)
            self.clients[i % 2].put_object(Bucket=self.bucket, Key=f"k{i:05}", Body=body)
            self.held[f"k{i:05}"] = body
            self.deleted.discard(f"k{i:05}")

    def delete(self, numbers):
        for i in numbers:
            self.clients[i % 2].delete_object(Bucket=self.bucket, Key=f"k{i:05}")
            self.held.pop(f"k{i:05}", None)
            self.deleted.add(f"k{i:05}")

    def check(self):
        pages = self.clients[1].get_paginator("list_objects_v2").paginate(Bucket=self.bucket)
        assert {o["Key"] for page in pages for o in page.get("Contents", [])} == set(self.held)
        for i, (key, body) in enumerate(self.held.items()):
            assert self.clients[i % 2].get_object(Bucket=self.bucket, Key=key)["Body"].read() == body, key


def change(objects):
    """All that an old copy does not know of."""
    n = OBJECTS
    objects.put(range(0, n // 3), "second")
    objects.delete(range(n // 3, n // 2))
    objects.put(range(n, n + n // 3), "second")


def with_the_old_copy(cluster, node, copy):
    disk = cluster.folder / node.name / "disk1"
    node.kill()
    shutil.rmtree(disk)
    shutil.copytree(copy, disk)
    node.start()


def log_of(node):
    return node.log_path.read_text("utf-8", "replace")


def is_noticed(node):
    return "this is an old copy of a disk" in log_of(node)


def becomes_whole(cluster, objects, node):
    """And without another node, so that answers need the one that was made anew."""
    began = time.monotonic()
    wait_until(lambda: is_noticed(node), "the old copy noticed", 60, 0.1)
    objects.check()
    cluster.wait_all_ready()
    wait_until(cluster.is_whole, "the old copy made anew", 300, 0.5)
    seconds = time.monotonic() - began
    all_compared_equal(cluster, cluster.nodes)
    objects.check()
    for other in (n for n in cluster.nodes if n is not node):
        other.kill()
        objects.check()
        cluster.restart(other)
    return round(seconds, 1)


def test_a_disk_brought_back_from_before_its_last_start_is_made_anew(three):
    objects, node = Objects(three), three.nodes[1]
    objects.put(range(OBJECTS), "first")
    node.terminate()
    copy = three.folder / "copy"
    shutil.copytree(three.folder / "n2" / "disk1", copy)
    three.restart(node)
    change(objects)
    with_the_old_copy(three, node, copy)
    seconds = becomes_whole(three, objects, node)
    # Its own restarts are what they were, and so is a copy of what it is now.
    node.kill()
    three.restart(node)
    objects.check()
    assert log_of(node).count("this is an old copy of a disk") == 1
    print(json.dumps({"test": "old copy", "full": FULL, "objects": OBJECTS, "seconds": seconds}))


def test_a_disk_brought_back_from_a_copy_of_while_it_ran_is_made_anew(three):
    objects, node = Objects(three), three.nodes[2]
    objects.put(range(OBJECTS), "first")
    copy = three.folder / "copy"
    began = time.monotonic()
    node.send(signal.SIGSTOP)
    shutil.copytree(three.folder / "n3" / "disk1", copy)
    node.send(signal.SIGCONT)
    change(objects)
    # The copy has promised a second ahead at most. What the disk promises beyond that is seen by those that look at it each
    # second: only then can they tell the copy.
    while time.monotonic() < began + 1.5:
        objects.put(range(10), "third")
    written_ms = time.time() * 1_000
    wait_until(lambda: three.status()["replication"]["seen_ms"] > written_ms, "a look at the disk after that", 60)
    with_the_old_copy(three, node, copy)
    seconds = becomes_whole(three, objects, node)
    print(json.dumps({"test": "old copy of a running disk", "full": FULL, "objects": OBJECTS, "seconds": seconds}))


def test_two_old_copies_of_three_say_so_and_do_not_answer(three):
    objects = Objects(three)
    objects.put(range(20), "first")
    copies = []
    for node in three.nodes[1:]:
        node.terminate()
        copies.append(three.folder / f"copy-{node.name}")
        shutil.copytree(three.folder / node.name / "disk1", copies[-1])
        three.restart(node)
    objects.put(range(20), "second")
    newer = []
    for node, copy in zip(three.nodes[1:], copies):
        node.kill()
        newer.append(three.folder / f"newer-{node.name}")
        shutil.copytree(three.folder / node.name / "disk1", newer[-1])
    for node, copy in zip(three.nodes[1:], copies):
        with_the_old_copy(three, node, copy)
    for node in three.nodes[1:]:
        wait_until(lambda n=node: is_noticed(n), "the old copy noticed", 60, 0.1)
    # One may begin anew, and waits for the other; the other must not. An old value is never the answer.
    wait_until(lambda: sum("too few others hold" in log_of(n) for n in three.nodes[1:]) == 1, "one that stands aside", 60, 0.1)
    short = s3_client(three.endpoints[0], three.keys, retries={"max_attempts": 1, "mode": "standard"})
    for i in range(5):
        with pytest.raises(ClientError, match="SlowDown|ServiceUnavailable"):
            short.get_object(Bucket=objects.bucket, Key=f"k{i:05}")
    # With the newer copies back, everything is there.
    for node, copy in zip(three.nodes[1:], newer):
        with_the_old_copy(three, node, copy)
    three.wait_all_ready()
    wait_until(three.is_whole, "all whole again", 300, 0.5)
    objects.check()
    all_compared_equal(three, three.nodes)
