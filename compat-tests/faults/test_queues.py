"""Many clients poll a prefix that is full of tombstones. RINGFORT_QUEUE_DELETIONS sets their number."""

import contextlib
import http.client
import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Cluster

DELETIONS = int(os.environ.get("RINGFORT_QUEUE_DELETIONS", "150000"))
POLLERS = 100
BUCKET = "spool"
LIVE = "queue/next"

pytestmark = [
    pytest.mark.long,
    pytest.mark.timeout(3600),
    pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own"),
]


@pytest.fixture(scope="module")
def spool():
    cluster = Cluster(settings=FEW_PARTITIONS).start()
    try:
        fill(cluster)
        yield cluster
        assert not cluster.panics()
    finally:
        cluster.stop()


def fill(cluster):
    s3 = s3_client(cluster.endpoints[0], cluster.keys)
    s3.create_bucket(Bucket=BUCKET)
    # Unsigned PUTs are several times quicker than boto3's.
    s3.delete_public_access_block(Bucket=BUCKET)
    rule = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
    s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [rule]}))
    s3.put_object(Bucket=BUCKET, Key=LIVE, Body=b"x")

    def work_off(first):
        keys = [f"queue/{number:08}" for number in range(first, min(first + 250, DELETIONS))]
        with contextlib.closing(http.client.HTTPConnection(cluster.endpoints[0].removeprefix("http://"))) as connection:
            for key in keys:
                connection.request("PUT", f"/{BUCKET}/{key}", b"x")
                answer = connection.getresponse()
                assert (answer.read(), answer.status) == (b"", 200)
        deleted = s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": key} for key in keys], "Quiet": True})
        assert not deleted.get("Errors")

    with ThreadPoolExecutor(24) as pool:
        list(pool.map(work_off, range(0, DELETIONS, 250)))
    cluster.wait_converged()


def poll(cluster, pollers, attempts):
    """Lists the queue with both versions of ListObjects at once, and returns the servers' CPU seconds."""
    retries = {"total_max_attempts": attempts, "mode": "standard"}
    clients = [s3_client(endpoint, cluster.keys, retries=retries) for endpoint in cluster.endpoints]
    calls = [call for s3 in clients for call in (s3.list_objects, s3.list_objects_v2)]
    together = threading.Barrier(pollers)

    def one(number):
        together.wait()
        page = calls[number % len(calls)](Bucket=BUCKET, Prefix="queue/")
        return [entry["Key"] for entry in page.get("Contents", [])]

    running = [process for process in (*cluster.nodes, *cluster.gateways) if process.is_alive]
    before = sum(process.cpu_seconds() for process in running)
    with ThreadPoolExecutor(pollers) as pool:
        assert list(pool.map(one, range(pollers))) == [[LIVE]] * pollers
    seconds = sum(process.cpu_seconds() for process in running) - before
    print(json.dumps({"deletions": DELETIONS, "processes": len(running), "pollers": pollers, "cpu_s": round(seconds, 2)}))
    return seconds


def restart(cluster, nodes):
    for node in nodes:
        node.terminate()
    cluster.ensure_all_running()


@pytest.mark.parametrize("nodes_down", [0, 1])
def test_every_poller_gets_the_live_key(spool, nodes_down):
    restart(spool, spool.nodes)
    for node in spool.nodes[:nodes_down]:
        node.kill()
    poll(spool, POLLERS, attempts=3)
    poll(spool, POLLERS, attempts=1)


def test_pollers_share_one_scan_after_a_restart(spool):
    restart(spool, spool.nodes)
    scan = poll(spool, 1, attempts=3)
    warm = poll(spool, POLLERS, attempts=1)
    for nodes in spool.nodes, spool.nodes[:1]:
        restart(spool, nodes)
        # Each gateway scans once. Without sharing, each poller would.
        assert poll(spool, POLLERS, attempts=3) < 10 * (scan + warm)
