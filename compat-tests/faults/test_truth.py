"""The cluster's truth about itself while a node dies, comes and goes, while a disk is slow, or full.

`status` and `doctor` must say what is, and clients must not notice. Each test prints what the cluster did.
"""

import json
import os
import signal
import subprocess
import threading
import time

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.made import made_bytes
from harness.names import fresh_name
from harness.process import wait_until
from harness.slow import SlowSyncs, SmallDisk

FULL = os.environ.get("RINGFORT_FULL") == "1"
KIB, MIB = 1 << 10, 1 << 20
OBJECTS = 2_000 if FULL else 100
FLAPS = 6 if FULL else 3
SLOW_SECONDS = 60 if FULL else 2
DISK_MIB = 512 if FULL else 64
RESERVE_MIB = 8
pytestmark = pytest.mark.timeout(3_600 if FULL else 1_200)

SETTINGS = {**FEW_PARTITIONS, "RINGFORT_SWEEP_INTERVAL": "1s", "RINGFORT_DOWN_AFTER": "3s", "RINGFORT_BACK_AFTER": "2s"}


@pytest.fixture
def made_cluster():
    """Makes clusters, and looks for panics when they end."""
    if os.environ.get("RINGFORT_ENDPOINTS"):
        pytest.skip("needs processes of its own")
    made, disks = [], []

    def make(nodes=3, small_disks=(), **settings):
        cluster = Cluster(nodes=nodes, settings={**SETTINGS, **settings})
        made.append(cluster)
        for node in small_disks:
            disks.append(SmallDisk(cluster.folder / f"n{node}" / "disk1", DISK_MIB))
        return cluster.start(), disks

    yield make
    panics = [line for cluster in made for line in cluster.panics()]
    for cluster in made:
        for process in cluster.processes:
            process.kill()
    for disk in disks:
        disk.unmount()
    for cluster in made:
        cluster.stop()
    assert not panics, panics


def figures(name, **values):
    print(json.dumps({"test": name, "full": FULL, **values}))


def ask(cluster, command, asked=0):
    """(exit code, what it says) of a command that asks one node; asked < 0: a gateway."""
    admin = (cluster.gateway_admin[-asked - 1]) if asked < 0 else cluster.node_admin[asked]
    argv = [cluster.binary, command, "--json", "--admin-endpoint", f"http://{admin}", "--admin-token", cluster.admin_token]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=240)
    assert done.stdout, done.stderr
    return done.returncode, json.loads(done.stdout)


def status(cluster, asked=0):
    return cluster.status(asked)


def doctor(cluster, asked=0):
    """What is a problem, by its code and by whom it is about; the exit code must fit."""
    code, said = ask(cluster, "doctor", asked)
    problems = {f["code"]: f for f in said["findings"] if f["is_problem"]}
    problems |= {(f["code"], f["about"]): f for f in said["findings"] if f["is_problem"]}
    assert (code == 1) == bool(problems), (code, said)
    for finding in said["findings"]:
        assert finding["what"] and finding["remedy"], finding
    return problems


def node_of(state, name):
    return next(n for n in state["nodes"] if n["name"] == name)


def disk_of(state, name):
    return node_of(state, name)["disks"][0]


def wait_whole(cluster, asked=0, seconds=60):
    def probe():
        probe.last = status(cluster, asked)["replication"]
        return probe.last["is_whole"]

    try:
        wait_until(probe, "every object on all replicas", seconds, 0.3)
    except AssertionError as e:
        raise AssertionError(f"{e}: {probe.last}") from e
    return probe.last


def wait_healthy(cluster, asked=0, seconds=60):
    """Until `doctor` has nothing to say that wants an operator, but for the room on this machine's own disk."""

    def probe():
        return {code for code in doctor(cluster, asked) if isinstance(code, str)} <= {"disk-nearly-full"}

    wait_until(probe, "a cluster with no problems", seconds, 0.3)


class Traffic(threading.Thread):
    """An application with boto3's own retries: what it wrote, what it was refused, how long each call took."""

    def __init__(self, cluster, bucket, size=3_000, pause_seconds=0):
        super().__init__()
        # boto3's default: legacy mode, four retries.
        self.clients = [s3_client(e, cluster.keys, retries={"mode": "legacy"}) for e in cluster.endpoints]
        self.bucket, self.size, self.stopped = bucket, size, threading.Event()
        self.pause_seconds = pause_seconds
        self.written, self.errors, self.writes, self.reads = {}, [], [], []

    def run(self):
        i = 0
        while not self.stopped.is_set():
            s3, key, body = self.clients[i % 2], f"t/{i % 97}", made_bytes(("t", i), self.size + i % 7)
            try:
                self.writes.append(timed(lambda: s3.put_object(Bucket=self.bucket, Key=key, Body=body)))
                self.written[key] = body
                self.reads.append(timed(lambda: self.check(s3, key, body)))
            except (ClientError, BotoCoreError, AssertionError) as e:
                self.errors.append(repr(e)[:300])
                self.written.pop(key, None)
            i += 1
            self.stopped.wait(self.pause_seconds)

    def check(self, s3, key, body):
        assert s3.get_object(Bucket=self.bucket, Key=key)["Body"].read() == body, key

    def times(self):
        """Milliseconds of writes and reads since this was last asked."""
        writes, reads, self.writes, self.reads = self.writes, self.reads, [], []
        return {f"{what}_{name}": percentile(taken, at) for what, taken in (("write", writes), ("read", reads)) for name, at in (("p50_ms", 50), ("p99_ms", 99))}

    def end(self):
        self.stopped.set()
        self.join()
        assert self.errors == []
        for key, body in self.written.items():
            self.check(self.clients[1], key, body)
        return len(self.written)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopped.set()
        self.join()


def timed(call):
    began = time.monotonic()
    call()
    return time.monotonic() - began


def percentile(taken, at):
    taken = sorted(taken)
    return round(1_000 * taken[min(len(taken) - 1, len(taken) * at // 100)], 1) if taken else None


def make_bucket(cluster):
    bucket = fresh_name()
    s3 = s3_client(cluster.endpoints[0], cluster.keys)
    s3.create_bucket(Bucket=bucket)
    return s3, bucket


def test_a_node_that_dies_is_told_with_what_is_lacking_until_all_is_mended(made_cluster):
    cluster, _ = made_cluster()
    s3, bucket = make_bucket(cluster)
    for i in range(OBJECTS):
        s3.put_object(Bucket=bucket, Key=f"k/{i}", Body=made_bytes(i, 20_000))
    whole = wait_whole(cluster)
    wait_healthy(cluster)
    assert whole["sentence"].startswith("Every object is on 3 replicas"), whole
    code, said = ask(cluster, "status")
    assert code == 0 and said["replication"]["is_whole"] and not said["bad_disks"], said

    gone = cluster.nodes[2]
    gone.kill()
    died_ms = time.time() * 1_000
    wait_until(lambda: node_of(status(cluster), "n3")["watch"]["condition"] == "down", "n3 down", 30, 0.3)
    state = status(cluster)
    lacking = state["replication"]
    total = state["partitions"]["total"]
    assert not lacking["is_whole"] and lacking["partitions_short"] == total == lacking["replicas_short"], lacking
    assert lacking["without_quorum"] == 0 and died_ms <= lacking["since_ms"] <= time.time() * 1_000, lacking
    # All of it is what n3 held: about as much as each of the others holds.
    held = disk_of(state, "n1")["live_bytes"]
    assert held * 0.8 < lacking["bytes_short"] < held * 1.2, (held, lacking)
    assert cluster.metric(cluster.nodes[0], "ringfort_replication_short_partitions") == total
    problems = doctor(cluster)
    assert {"partitions-short", "node-silent", "control-without-margin"} <= set(problems), problems
    assert problems["partitions-short"]["caused_by"] == {"code": "node-silent", "about": problems["node-silent"]["about"]}, problems
    wait_until(lambda: "Add another node" in doctor(cluster)["node-silent"]["remedy"], "the advice to replace n3", 30, 0.3)
    # A gateway says the same.
    wait_until(lambda: set(doctor(cluster, asked=-1)) == set(doctor(cluster)), "the same from a gateway", 30, 0.3)

    # Without a quorum there is an answer too.
    cluster.nodes[1].kill()
    wait_until(lambda: status(cluster)["replication"]["without_quorum"] == total, "all without quorum", 30, 0.3)
    problems = doctor(cluster)
    assert {"partitions-without-quorum", "control-without-majority", "node-silent"} <= set(problems), problems
    cluster.restart(cluster.nodes[1])

    patient = s3_client(cluster.endpoints[0], cluster.keys, retries={"mode": "legacy"})
    for i in range(OBJECTS // 2):
        patient.put_object(Bucket=bucket, Key=f"k/{i}", Body=made_bytes(("new", i), 20_000))
    began = time.monotonic()
    cluster.restart(gone)
    after = wait_whole(cluster)
    seconds = time.monotonic() - began
    assert after["compared_ms"] > died_ms, "whole only as compared since"
    wait_healthy(cluster)
    figures("truth: a node dies", lacking=lacking["sentence"], doctor=problems["partitions-without-quorum"]["what"], seconds_to_whole=round(seconds, 1), whole=after["sentence"])


def test_repair_compares_everything_now_and_says_what_it_mended(made_cluster):
    # Nothing else is to mend: sweeps are far apart, and the gateways that have hints are gone.
    cluster, _ = made_cluster(RINGFORT_SWEEP_INTERVAL="1h")
    s3, bucket = make_bucket(cluster)
    cluster.nodes[2].kill()
    for i in range(OBJECTS):
        s3.put_object(Bucket=bucket, Key=f"k/{i}", Body=made_bytes(i, 20_000))
    s3.put_object(Bucket=bucket, Key="large", Body=made_bytes("large", 9 * MIB))
    for gateway in cluster.gateways:
        gateway.kill()
    cluster.restart(cluster.nodes[2])
    wait_until(lambda: status(cluster)["partitions"]["whole"] == status(cluster)["partitions"]["total"], "n3 back", 30, 0.3)
    before = status(cluster)["replication"]
    assert not before["is_whole"] and before["uncompared"], before
    wait_until(lambda: all(n["is_reachable"] for i in range(3) for n in cluster.status(i)["nodes"]), "all nodes connected", 30)
    argv = ["repair", "--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token, "--json"]
    said = cluster.run(*argv, timeout_seconds=120)
    assert said["nodes"] == 3 and said["failed"] == 0 and said["chunks_missing"] == 0, said
    assert said["rows_mended"] >= OBJECTS and said["chunks_noted"] >= 3 and said["replicas_differing"] > 0, said
    again = cluster.run(*argv, timeout_seconds=120)
    assert again["rows_mended"] == again["replicas_differing"] == again["failed"] == 0, again
    assert again["rows_compared"] >= 3 * OBJECTS, again
    whole = wait_whole(cluster)
    for gateway in cluster.gateways:
        cluster.restart(gateway)
    figures("truth: repair", first=said, second=again, whole=whole["sentence"])


def test_a_node_that_comes_and_goes_is_held_back_longer_each_time_and_nothing_moves(made_cluster):
    cluster, _ = made_cluster(nodes=4, RINGFORT_BACK_AFTER="6s")
    _, bucket = make_bucket(cluster)
    wait_whole(cluster)
    # Whoever watches forgets the rest when it stands still itself: only members of the control set do.
    def is_watching():
        shown = cluster.admin("layout", "show", asked=0)
        return "n4" in shown["control"] + shown["control_before"]

    if is_watching():
        cluster.admin("layout", "apply", "--control", "n1,n2,n3", "--yes", asked=0)
        wait_until(lambda: not is_watching(), "n4 out of the control set", 30, 0.2)
    node, held_ms = cluster.nodes[3], []
    version = status(cluster)["layout_version"]

    def is_back(flap):
        watch = node_of(status(cluster), "n4")["watch"]
        # One that stood still and was the one that watches says for a moment what it knew before.
        is_told = watch["condition"] in ("returning", "up") and watch["flaps"] > flap
        return watch if is_told else None

    with Traffic(cluster, bucket, pause_seconds=0 if FULL else 0.05) as traffic:
        for flap in range(FLAPS):
            is_paused = flap % 2 == 0
            node.send(signal.SIGSTOP) if is_paused else node.kill()
            wait_until(lambda: node_of(status(cluster), "n4")["watch"]["condition"] == "down", "n4 down", 30, 0.2)
            node.send(signal.SIGCONT) if is_paused else cluster.restart(node)
            watch = wait_until(lambda flap=flap: is_back(flap), "n4 returning", 30, 0.2)
            # Twice as long each time that it went down, by whatever it did. Whoever looks too late sees it up again.
            if watch["condition"] == "returning":
                held_ms.append(watch["due_ms"] - watch["since_ms"])
                assert held_ms[-1] == 6_000 * 2 ** (watch["flaps"] - 1), watch
        problems = doctor(cluster)
        times = traffic.times()
        requests = traffic.end()
    assert "node-flaps" in problems, problems
    # Each start of a disk is one version, and nothing else has changed.
    assert status(cluster)["layout_version"] == version + FLAPS // 2, "nothing moved"
    assert held_ms, "never seen returning"
    wait_until(lambda: node_of(status(cluster), "n4")["watch"]["condition"] == "up", "n4 up", 2 * held_ms[-1] / 1_000 + 30, 0.3)
    wait_healthy(cluster)
    figures("truth: flapping node", flaps=FLAPS, held_s=[ms / 1_000 for ms in held_ms], errors=0, keys=requests, doctor=problems["node-flaps"]["what"], **times)


def test_a_slow_disk_is_told_and_clients_do_not_wait_for_it(made_cluster):
    cluster, _ = made_cluster(RINGFORT_SLOW_AFTER="5s")
    _, bucket = make_bucket(cluster)
    wait_whole(cluster)
    with Traffic(cluster, bucket) as traffic:
        time.sleep(2 if FULL else 1)
        before = traffic.times()
        slow = SlowSyncs(cluster.nodes[2].pid, 0.3)
        try:
            wait_until(lambda: disk_of(status(cluster), "n3")["health"]["slow_since_ms"], "n3's disk slow", 60, 0.3)
            traffic.times()
            time.sleep(SLOW_SECONDS)
            during = traffic.times()
            state, problems = status(cluster), doctor(cluster)
            # The machine's own disk may be slow as well, and the others' with it.
            assert cluster.metric(cluster.nodes[0], "ringfort_slow_disks") >= 1
            assert cluster.metric(cluster.nodes[2], "ringfort_disk_sync_median_seconds") > 0.25
        finally:
            slow.end()
        disk = disk_of(state, "n3")
        assert disk["health"]["sync_median_us"] > 250_000 and disk["standing"] == "in", disk
        assert any("has been slow since" in bad["why"] for bad in state["bad_disks"] if bad["node"] == "n3"), state["bad_disks"]
        assert ("disk-slow", disk["id"]) in problems, problems
        assert node_of(state, "n3")["watch"]["standing"] == "in"
        began = time.monotonic()
        wait_until(lambda: not disk_of(status(cluster), "n3")["health"]["slow_since_ms"], "n3's disk quick again", 60, 0.3)
        seconds = time.monotonic() - began
        traffic.end()
    wait_healthy(cluster)
    wait_whole(cluster)
    figures("truth: slow disk", before=before, during=during, seconds_to_quick=round(seconds, 1), doctor=problems["disk-slow"]["what"])


def fill(s3, bucket, until, body_bytes=100 * KIB):
    """Writes until that holds or a write is refused; the bodies that were acknowledged, and the refusal."""
    kept = {}
    for i in range(100 * DISK_MIB):
        if until():
            return kept, None
        key, body = f"f/{i}", made_bytes(i, body_bytes)
        try:
            s3.put_object(Bucket=bucket, Key=key, Body=body)
        except ClientError as e:
            return kept, (e.response["ResponseMetadata"]["HTTPStatusCode"], e.response["Error"]["Code"], e.response["Error"]["Message"])
        kept[key] = body
    raise AssertionError("nothing was full at last")


def check_all(cluster, bucket, bodies):
    s3 = s3_client(cluster.endpoints[1], cluster.keys, retries={"mode": "legacy"})
    for key, body in bodies.items():
        assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body, key


def test_one_full_disk_refuses_bodies_and_the_others_go_on(made_cluster):
    cluster, (disk,) = made_cluster(small_disks=[3], RINGFORT_DISK_RESERVE_MIB=str(RESERVE_MIB))
    s3, bucket = make_bucket(cluster)
    wait_whole(cluster)
    kept, refused = fill(s3, bucket, lambda: disk.free_bytes() < RESERVE_MIB * MIB)
    assert refused is None
    # The two others go on, and the full one keeps what it needs for deletes and repair.
    for i in range(100):
        key, body = f"more/{i}", made_bytes(("more", i), 100 * KIB)
        s3.put_object(Bucket=bucket, Key=key, Body=body)
        kept[key] = body
    wait_until(lambda: disk_of(status(cluster), "n3")["health"]["is_full"], "n3's disk told to be full", 30, 0.3)
    state, problems = status(cluster), doctor(cluster)
    health = disk_of(state, "n3")["health"]
    assert health["is_full"] and health["reserve_bytes"] == RESERVE_MIB * MIB, health
    assert disk_of(state, "n3")["writes_closed"] is None, "a full disk is not a broken one"
    assert "is full" in next(bad["why"] for bad in state["bad_disks"] if bad["node"] == "n3")
    assert "disk-full" in problems, problems
    assert cluster.metric(cluster.nodes[2], "ringfort_disk_full") == 1
    left = disk.free_bytes() + (disk.folder / "reserve").stat().st_blocks * 512
    assert left > 0
    check_all(cluster, bucket, kept)
    # Deletes give the room back.
    gone = list(kept)[: len(kept) * 3 // 4]
    began = time.monotonic()
    for key in gone:
        s3.delete_object(Bucket=bucket, Key=key)
        del kept[key]
    wait_until(lambda: not disk_of(status(cluster), "n3")["health"]["is_full"], "room on n3's disk", 120, 0.3)
    seconds = time.monotonic() - began
    wait_until(lambda: "disk-full" not in doctor(cluster), "no full disk", 30, 0.3)
    # What it missed is made up for, and then it serves with one of the others gone.
    wait_whole(cluster, seconds=120)
    cluster.nodes[0].kill()
    check_all(cluster, bucket, kept)
    s3_client(cluster.endpoints[0], cluster.keys, retries={"mode": "legacy"}).put_object(Bucket=bucket, Key="after", Body=b"x" * 100 * KIB)
    cluster.restart(cluster.nodes[0])
    figures("truth: one full disk", disk_mib=DISK_MIB, free_kib_when_full=left // KIB, deleted=len(gone), seconds_from_deletes_to_room=round(seconds, 1), doctor=problems["disk-full"]["what"])


def test_all_disks_full_refuse_writes_and_lose_nothing(made_cluster):
    cluster, disks = made_cluster(small_disks=[1, 2, 3], RINGFORT_DISK_RESERVE_MIB=str(RESERVE_MIB))
    s3, bucket = make_bucket(cluster)
    kept, refused = fill(s3, bucket, lambda: False)
    assert refused and refused[:2] == (503, "SlowDown") and "full" in refused[2], refused
    assert sum(d.free_bytes() < RESERVE_MIB * MIB for d in disks) >= 2
    # Whole chunks are refused as well, and what is refused is nowhere.
    with pytest.raises(ClientError) as large:
        s3.put_object(Bucket=bucket, Key="large", Body=made_bytes("large", 5 * MIB))
    assert large.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
    with pytest.raises(ClientError) as absent:
        s3.head_object(Bucket=bucket, Key="large")
    assert absent.value.response["ResponseMetadata"]["HTTPStatusCode"] == 404
    problems = doctor(cluster)
    assert "disk-full" in problems, problems
    check_all(cluster, bucket, kept)
    began = time.monotonic()
    for key in list(kept)[: len(kept) * 3 // 4]:
        s3.delete_object(Bucket=bucket, Key=key)
        del kept[key]

    def writes():
        try:
            s3.put_object(Bucket=bucket, Key="after", Body=b"x" * 100 * KIB)
            return True
        except ClientError as e:
            assert e.response["ResponseMetadata"]["HTTPStatusCode"] == 503, e
            return False

    wait_until(writes, "room again", 120, 0.5)
    seconds = time.monotonic() - began
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        node.start()
    cluster.wait_all_ready()
    check_all(cluster, bucket, kept)
    wait_until(lambda: "disk-full" not in doctor(cluster), "no full disk", 60, 0.3)
    figures("truth: all disks full", objects=len(kept), refused=refused, seconds_from_deletes_to_room=round(seconds, 1))
