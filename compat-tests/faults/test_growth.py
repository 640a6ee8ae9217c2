"""A cluster grows and shrinks under traffic: a fourth node, a fifth of double weight, the first drained."""

import json
import os
import time

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster
from harness.history import History
from harness.made import made_bytes
from harness.names import fresh_name
from harness.process import wait_until

FULL = os.environ.get("RINGFORT_FULL") == "1"
OBJECTS = 3_000 if FULL else 300
# As with the defaults, an eighth moves at a time. With fewer partitions, 2 % of a step's copies would be only a handful.
PARTITIONS = {} if FULL else {"RINGFORT_PARTITIONS": "1024", "RINGFORT_MOVES_AT_ONCE": "128"}
QUIET_SECONDS = 20 if FULL else 2
# What a disk has left it keeps for readers, half a minute long; bytes are compared once it is gone.
LEFT_SECONDS = 60
WARM_UP = 300
MIB = 1 << 20
pytestmark = pytest.mark.timeout(3600 if FULL else 1800)


@pytest.fixture
def three():
    made = Cluster(settings={**PARTITIONS, "RINGFORT_SWEEP_INTERVAL": "2s"}).start()
    yield made
    panics = made.panics()
    made.stop()
    assert not panics, panics


def held(state):
    return {n["name"]: sum(d["partitions"] for d in n["disks"]) for n in state["nodes"]}


def at_rest(cluster, version):
    def probe():
        state = cluster.status(asked=1)
        p = state["partitions"]
        settled = state["layout_version"] > version and p["moving"] == 0 and p["whole"] == p["total"]
        # Nothing moves, and nothing is left to be moved.
        return settled and cluster.admin("layout", "plan", asked=1)["replicas"] == 0

    wait_until(probe, "the layout at rest", 900, 0.5)
    return cluster.status(asked=1)


class Measured:
    """What moves while the layout changes: replicas and bytes as the nodes count them, against the fewest there can be."""

    def __init__(self, cluster, total):
        self.cluster, self.total = cluster, total
        self.before = {n.name: cluster.metrics(n) for n in cluster.nodes}
        # With full sizes what was left in the step before is gone: this is what a replica holds on average.
        self.replica_bytes = self._sum(self.before, "ringfort_disk_live_bytes") / (3 * total)

    @staticmethod
    def _sum(samples, name):
        return sum(v for node in samples.values() for k, v in node.items() if k.partition("{")[0] == name)

    def end(self, held_before, held_after):
        after = {n.name: self.cluster.metrics(n) for n in self.cluster.nodes}
        moved = lambda name: self._sum(after, name) - self._sum(self.before, name)  # noqa: E731
        # What each node has more than before must have been copied there, and that is enough.
        least = sum(max(0, n - held_before.get(name, 0)) for name, n in held_after.items())
        copied, least_bytes = moved("ringfort_join_bytes_total"), least * self.replica_bytes
        return {
            "replicas_copied": int(moved("ringfort_join_partitions_total")),
            "replicas_least": least,
            "bytes_copied": int(copied),
            "bytes_least": int(least_bytes),
            "bytes_ratio": round(copied / least_bytes, 3),
        }


def shares(held_now, weights, total):
    """Partitions held against a node's share by weight; a node holds a partition once, and the others take what is over."""
    full, left = set(), 3 * total
    while True:
        sum_of_rest = sum(w for n, w in weights.items() if n not in full)
        over = {n for n, w in weights.items() if n not in full and (left * w / sum_of_rest) > total}
        if not over:
            break
        full |= over
        left = total * (3 - len(full))
    wanted = {n: total if n in full else left * w / sum_of_rest for n, w in weights.items()}
    return {n: {"held": held_now[n], "share": round(wanted[n], 1), "off_percent": round(100 * (held_now[n] / wanted[n] - 1), 2)} for n in weights}


def change(cluster, weights, *flags):
    state = cluster.status(asked=1)
    total = state["partitions"]["total"]
    plan = cluster.admin("layout", "plan", *flags, asked=1)
    if FULL:
        wait_until(lambda: time.monotonic() > cluster.rested + LEFT_SECONDS, "what was left to be gone", LEFT_SECONDS + 5, 1)
    measured = Measured(cluster, total)
    began = time.monotonic()
    cluster.admin("layout", "apply", "--yes", *flags, asked=1)
    after = at_rest(cluster, state["layout_version"])
    ended = cluster.rested = time.monotonic()
    return {
        "seconds": round(ended - began, 1),
        "planned_replicas": plan["replicas"],
        "planned_least": plan["replicas_least"],
        "planned_bytes": plan["bytes"],
        **measured.end(held(state), held(after)),
        "balance": shares(held(after), weights, total),
        "held": held(after),
        "when": (began, ended),
    }


def test_nodes_come_and_the_first_goes_under_a_checked_load(three):
    s3 = s3_client(three.endpoints[0], three.keys)
    bucket, checked = fresh_name(), fresh_name()
    for name in (bucket, checked):
        s3.create_bucket(Bucket=name)
    bodies = {f"k/{i:05}": made_bytes(i, 6 * MIB if i % 100 == 0 else 700 + i) for i in range(OBJECTS)}
    for key, body in bodies.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body)
    # The load: no retries, both gateways, every key judged in the end.
    history = History(three, checked, clients=6, keys=60, pause_seconds=0.02, large_permille=4).start()
    wait_until(lambda: history.count() > WARM_UP, "the load to be under way", 120)
    quiet = (time.monotonic(), time.monotonic() + QUIET_SECONDS)
    wait_until(lambda: time.monotonic() > quiet[1], "some time before anything moves", QUIET_SECONDS + 5)
    three.rested = 0

    def join(name):
        """The node that is asked below need not have taken part in the admission."""
        three.join_node(name)
        three.wait_node_ready(len(three.nodes) - 1)
        nodes = lambda: three.admin("layout", "show", asked=1)["nodes"]  # noqa: E731
        wait_until(lambda: any(n["name"] == name and n["disks"] for n in nodes()), f"{name} in the layout", 60)

    join("n4")
    even = {"n1": 1, "n2": 1, "n3": 1, "n4": 1}
    steps = {"fourth": change(three, even, "--use", "n4")}
    join("n5")
    disk = three.admin("layout", "show", asked=1)
    sizes = {d["id"]: (n["name"], d["size_bytes"]) for n in disk["nodes"] for d in n["disks"]}
    fifth, size = next((i, s) for i, (name, s) in sizes.items() if name == "n5")
    steps["fifth, of double size"] = change(three, {**even, "n5": 2}, "--weight", f"{fifth}={2 * size}")
    steps["first drained"] = change(three, {"n2": 1, "n3": 1, "n4": 1, "n5": 2}, "--drain", "n1")
    assert steps["first drained"]["held"]["n1"] == 0

    # The drained node may go; everything is there without it.
    history.stop()
    three.nodes[0].kill()
    got = s3_client(three.endpoints[1], three.keys, retries={"max_attempts": 10, "mode": "standard"})
    for key, body in bodies.items():
        assert got.get_object(Bucket=bucket, Key=key)["Body"].read() == body, key
    counts = history.end().check()
    before = history.figures(*quiet)
    for step in steps.values():
        step["load"] = history.figures(*step.pop("when"))
    print(json.dumps({"test": "growth", "full": FULL, "history": counts, "refusals": history.refusals, "before": before, **steps}))
    for name, step in steps.items():
        assert step["planned_replicas"] == step["planned_least"], (name, step)
        # A copy that was given up and begun again counts twice; there are few.
        assert step["replicas_copied"] <= 1.02 * step["replicas_least"], (name, step)
        assert step["bytes_copied"] <= 1.25 * step["bytes_least"] + 64 * MIB, (name, step)
        assert all(abs(it["off_percent"]) <= 5 for it in step["balance"].values()), (name, step)
    # An eighth of all partitions moves at a time. Did a move refuse requests, it would be far more than the few that a machine
    # that stands still for seconds lets time out.
    assert sum(x["unknown"] for x in (s["load"] for s in steps.values())) <= counts["operations"] / 50
