"""Two of three replicas are lost for ever: what has no majority answers 503, an operator gives up the lost, and what is
left goes on; who was given up comes back with its old disks and disturbs nobody."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError
from harness.clients import s3_client
from harness.cluster import Cluster, http_status
from harness.compare import all_compared_equal
from harness.made import made_bytes
from harness.names import fresh_name
from harness.process import wait_until
from harness.replicas import keys_on, rows_of

pytestmark = pytest.mark.timeout(1200)
SETTINGS = {"RINGFORT_SWEEP_INTERVAL": "2s", "RINGFORT_BACK_AFTER": "3s"}
OBJECTS = 60
FIRST_OF_ERA_1 = 1_000_000_000


@pytest.fixture
def five(monkeypatch):
    # Few partitions: making them anew takes seconds.
    monkeypatch.setenv("RINGFORT_PARTITIONS", "64")
    made = Cluster(nodes=5, settings=SETTINGS).start()
    yield made
    panics = made.panics()
    made.stop()
    assert not panics, panics


def name(i):
    return f"k/{i:03}"


def body_of(i, version=0):
    return made_bytes((i, version), 5 << 20 if i % 20 == 7 else 900 + 31 * i)


def put_all(s3, bucket, count=OBJECTS, version=0):
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda i: s3.put_object(Bucket=bucket, Key=name(i), Body=body_of(i, version)), range(count)))


def get(s3, bucket, i):
    return s3.get_object(Bucket=bucket, Key=name(i))["Body"].read()


def code_of(s3, bucket, i):
    """None where the object is read, else the status."""
    try:
        s3.head_object(Bucket=bucket, Key=name(i))
    except ClientError as e:
        return e.response["ResponseMetadata"]["HTTPStatusCode"]
    return None


def fill_bucket(cluster, s3, lost):
    """A bucket with all objects on three disks each, some of them on all nodes that will be lost.

    That is mostly so, but where a bucket's sixteen shards are is a matter of chance: it may take another bucket.
    """
    wanted = {name(i) for i in range(OBJECTS)}
    while True:
        rows, chunks = rows_of(cluster, cluster.nodes), chunks_of(cluster)
        bucket = fresh_name()
        s3.create_bucket(Bucket=bucket)
        put_all(s3, bucket)
        rows += 3 * OBJECTS
        # Two for each of the large ones.
        chunks += 3 * 2 * sum(len(body_of(i)) > 4 << 20 for i in range(OBJECTS))
        # A PUT that was retried leaves more chunks.
        wait_until(lambda r=rows, c=chunks: rows_of(cluster, cluster.nodes) == r and chunks_of(cluster) >= c, "everything stored", 60, 0.5)
        all_compared_equal(cluster, cluster.nodes)
        if wanted & {key for _, key in set.intersection(*(keys_on(cluster, node) for node in lost))}:
            return bucket


def chunks_of(cluster):
    return int(sum(cluster.metric(n, "ringfort_disk_chunks") for n in cluster.nodes))


def control_of(cluster, asked=0):
    return cluster.admin("layout", "show", asked=asked)["control"]


def recover(cluster, asked, *more, codes=(0,)):
    return cluster.run(
        "unsafe-recover", "--json", "--admin-endpoint", f"http://{cluster.node_admin[asked]}",
        "--admin-token", cluster.admin_token, *more, codes=codes,
    )  # fmt: skip


def refused(cluster, asked, *more):
    argv = [cluster.binary, "unsafe-recover", "--json", "--admin-endpoint", f"http://{cluster.node_admin[asked]}",
            "--admin-token", cluster.admin_token, *more]  # fmt: skip
    done = subprocess.run([str(a) for a in argv], capture_output=True, text=True, timeout=60)
    assert done.returncode != 0, done.stdout
    return done.stderr + done.stdout


def is_whole(cluster, asked):
    """A recovery leaves partitions with fewer members, which count as whole until they start to grow."""
    return cluster.is_whole(asked) and cluster.status(asked)["replication"]["partitions_short"] == 0


@pytest.mark.parametrize("control", ["keeps its majority", "loses its majority"])
def test_two_of_three_are_lost_for_ever(five, control):
    retries = {"max_attempts": 10, "mode": "standard"}
    # What it is told counts: without retries.
    s3 = s3_client(five.endpoints[0], five.keys, retries={"total_max_attempts": 1, "mode": "standard"})
    patient = s3_client(five.endpoints[1], five.keys, retries=retries)

    deciding = control_of(five)
    others = [n.name for n in five.nodes if n.name not in deciding]
    lost_names = others if control == "keeps its majority" else deciding[:2]
    lost = [n for n in five.nodes if n.name in lost_names]
    left = [n for n in five.nodes if n not in lost]
    asked = five.nodes.index(left[0])
    bucket = fill_bucket(five, patient, lost)
    for node in lost:
        node.kill()

    give_up = [x for n in lost for x in ("--give-up", n.name)]
    plan = recover(five, asked, *give_up, "--dry-run")
    # Without a majority nothing is guessed; with one everything goes on, where access keys can be looked up.
    with ThreadPoolExecutor(8) as pool:
        codes = list(pool.map(lambda i: code_of(s3, bucket, i), range(OBJECTS)))
    assert set(codes) <= {None, 503} and 503 in codes, codes
    assert None in codes or plan["system"] != "all are kept", (codes, plan)
    stuck = [i for i, code in enumerate(codes) if code == 503]

    assert plan["era"] == 1 and plan["version"] == FIRST_OF_ERA_1 and plan["obstacles"] == [], plan
    assert plan["is_by_control"] == (control == "keeps its majority"), plan
    assert [(c["left"], c["of"]) for c in plan["survivors"]] == [(1, 3)] and plan["empty"] == [], plan
    assert "confirm" in refused(five, asked, *give_up)
    assert "cluster's id" in refused(five, asked, *give_up, "--confirm", "0" * 32)
    assert "is not lost" in refused(five, asked, *give_up, "--give-up", left[0].name, "--confirm", five.cluster_id)
    # Nothing has been done so far.
    assert five.admin("layout", "show", asked=asked)["era"] == 0

    done = recover(five, asked, *give_up, "--confirm", five.cluster_id)
    assert done["account"]["era"] == 1 and sorted(done["told"]) == sorted(n.name for n in left), done
    # The same again is done already, whoever is asked. Nodes may have begun to rebuild replicas, by a newer layout.
    again = recover(five, five.nodes.index(left[1]), *give_up, "--confirm", five.cluster_id)
    assert (again["account"]["era"], again["account"]["what"]) == (1, "this was already done"), again

    # What the survivors had is there, at once.
    wait_until(lambda: code_of(s3, bucket, stuck[0]) is None, "the first answer", 30)
    for i in range(OBJECTS):
        assert get(patient, bucket, i) == body_of(i), i
    for node in left:
        history = recover(five, five.nodes.index(node), "--history")["recoveries"]
        assert [h["era"] for h in history] == [1] and lost[0].name in history[0]["what"], history
        assert node.log_with("unsafe-recover: ")

    # Everything is written anew, one key is deleted, and replicas are made up for.
    put_all(patient, bucket, OBJECTS - 1, version=1)
    patient.delete_object(Bucket=bucket, Key=name(OBJECTS - 1))
    wait_until(lambda: is_whole(five, asked), "three replicas of everything again", 120, 0.5)

    # Who was given up comes back with what it had.
    for node in lost:
        node.start()
    version = five.admin("layout", "show", asked=asked)["version"]

    def knows(node):
        shown = next(n for n in five.status(asked)["nodes"] if n["name"] == node.name)
        return shown["is_reachable"] and shown["layout_version"] >= version

    for node in lost:
        wait_until(lambda node=node: knows(node), f"{node.name} in the new era", 60, 0.5)
    for s3_now in (s3_client(e, five.keys, retries=retries) for e in five.endpoints):
        for i in range(OBJECTS - 1):
            assert get(s3_now, bucket, i) == body_of(i, 1), i
        assert code_of(s3_now, bucket, OBJECTS - 1) == 404
        keys = [o["Key"] for o in s3_now.list_objects_v2(Bucket=bucket)["Contents"]]
        assert keys == [name(i) for i in range(OBJECTS - 1)]
    state = five.status(asked)
    for node in state["nodes"]:
        if node["name"] in lost_names:
            assert [d["partitions"] for d in node["disks"]] == [0], node
    # The layout goes on to be changed, by a control set with a majority.
    wait_until(lambda: not set(control_of(five, asked)) & set(lost_names), "a control set of those left", 60, 0.5)
    five.admin("layout", "pause", asked=asked)
    print(json.dumps({"test": "recover", "control": control, "stuck": len(stuck), "plan": plan["survivors"]}))


def test_every_disk_is_lost_and_buckets_and_keys_come_back_from_a_backup(monkeypatch):
    """Rows with no survivor begin empty; who has a backup of metadata has the buckets and keys again."""
    monkeypatch.setenv("RINGFORT_PARTITIONS", "32")
    cluster = Cluster(nodes=3, gateways=1, settings=SETTINGS).start()
    try:
        lose_everything(cluster)
        assert not cluster.panics()
    finally:
        cluster.stop()


def lose_everything(cluster):
    s3 = s3_client(cluster.endpoints[0], cluster.keys)
    s3.create_bucket(Bucket="a-bucket")
    s3.put_object(Bucket="a-bucket", Key="k", Body=b"lost")
    backup = cluster.folder / "backup"
    cluster.admin("backup", "create", "--unsealed", "--output", backup)
    old = [d["id"] for n in cluster.admin("layout", "show")["nodes"] for d in n["disks"]]
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        cluster.exchange_disk(node.name)
        node.start()
    # No node can become ready, because all data is lost.
    wait_until(lambda: http_status(f"http://{cluster.node_admin[0]}/health/live") == 200, "the admin port", 60)

    def disks():
        nodes = cluster.admin("layout", "show")["nodes"]
        return [d["id"] for n in nodes for d in n["disks"]]

    wait_until(lambda: len(disks()) == 6, "the new disks in the layout", 60, 0.5)
    new = [d for d in disks() if d not in old]
    # The first of them has taken the place of its lost one, and finds nobody to copy from. The others have no weight yet.
    give_up = [x for d in old for x in ("--give-up", d)]
    cluster.admin("layout", "apply", *[x for d in new for x in ("--use", d)], "--yes")
    plan = recover(cluster, 0, *give_up, "--dry-run")
    assert plan["is_by_control"] and len(plan["empty"]) + plan["newcomers"] == 32 and "LOST" in plan["system"], plan
    recover(cluster, 0, *give_up, "--confirm", cluster.cluster_id)
    wait_until(lambda: is_whole(cluster, 0), "three replicas of nothing", 60, 0.5)
    asked = ["--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token]

    def restored():
        # What cannot be written yet, for replicas are being made, is named; the same again brings the rest back.
        said = cluster.run("backup", "restore", backup, "--buckets-and-keys", "--json", *asked, codes=(0, 1))
        print(said)
        there = (said["buckets_made"] + said["buckets_there"], said["keys_made"] + said["keys_there"])
        return said["problems"] == [] and there == (1, 1)

    wait_until(restored, "bucket and key restored", 30, 0.5)
    patient = s3_client(cluster.endpoints[0], cluster.keys, retries={"max_attempts": 10, "mode": "standard"})
    assert [b["Name"] for b in patient.list_buckets()["Buckets"]] == ["a-bucket"]
    assert "Contents" not in patient.list_objects_v2(Bucket="a-bucket")
    patient.put_object(Bucket="a-bucket", Key="k", Body=b"new")
    assert patient.get_object(Bucket="a-bucket", Key="k")["Body"].read() == b"new"
