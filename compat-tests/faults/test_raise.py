"""A store below feature level 6 is raised when it opens: with a node missing, after a recovery, and despite kills.

`3fc2004b.cluster.tar.xz` holds the nodes `n1` to `n3` and the gateway `g1` of release 0.3.0, and their keys in `secrets.json`. The server
`other` has their tier and a replica of the bucket `data`.
"""

import hashlib
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import tarfile
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness.clients import error_of, s3_client
from harness.cluster import FEW_PARTITIONS, Cluster, Keys, http_status
from harness.ports import STORED_CLUSTER_PORTS, free_ports, stored_ports
from harness.process import ManagedProcess, wait_until
from harness.release import binary_of
from harness.sites import Line
from harness.store import Store

STORED = Path(__file__).resolve().parents[2] / "tests" / "stored"
SIZES = {"chunked": 140_000, "empty": 0, "encrypted": 3000, "small": 900}
BODIES = {key: hashlib.shake_128(key.encode()).digest(size) for key, size in SIZES.items()}
COLD = hashlib.shake_128(b"cold").digest(140_000)
AS_A_WHOLE = "upgrade the cluster as a whole"

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")


def unpack(name: str, folder: Path) -> None:
    with tarfile.open(STORED / f"{name}.tar.xz") as packed:
        packed.extractall(folder, filter="data")


def why_unready(admin: str) -> str:
    """What the admin port says. Empty if the process is ready, or does not listen."""
    try:
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{admin}/health/ready", timeout=10).close()
    except urllib.error.HTTPError as answer:
        return answer.read().decode()
    except OSError:
        pass
    return ""


def contents(s3, bucket: str) -> dict[str, bytes]:
    listed = s3.list_objects_v2(Bucket=bucket).get("Contents", [])
    return {it["Key"]: s3.get_object(Bucket=bucket, Key=it["Key"])["Body"].read() for it in listed}


def digests(folder: Path) -> dict[Path, bytes]:
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in folder.rglob("*") if path.is_file() and path.name != "lock"}


class StoredCluster(Cluster):
    """The archive's cluster. None of its processes runs yet."""

    def __init__(self, folder: Path) -> None:
        super().__init__(gateways=1, folder=folder)
        unpack("3fc2004b.cluster", folder)
        secrets = json.loads((folder / "secrets.json").read_text())
        self.admin_token, self.users = secrets["admin_token"], {name: Keys(**it) for name, it in secrets["keys"].items()}
        *self.node_admin, admin, s3 = (f"127.0.0.1:{port}" for port in free_ports(5))
        self.gateway_admin, self.endpoints = [admin], [f"http://{s3}"]
        for name, node_admin in zip(("n1", "n2", "n3"), self.node_admin, strict=True):
            words = ["node", "--data", folder / name, "--disk", folder / name / "disk1", "--admin-listen", node_admin]
            self.nodes.append(self._process(name, words))
        self.gateways = [self._process("g1", ["gateway", "--data", folder / "g1", "--listen", s3, "--admin-listen", admin])]
        self.other = Store(folder, ["other"], port=STORED_CLUSTER_PORTS["other"])

    def s3(self, user: str = "root"):
        return s3_client(self.endpoints[0], self.users[user], retries={"mode": "standard"})

    def check(self, added: dict[str, bytes]) -> None:
        """The objects, their history, the users' rights and the tier are as they were stored."""
        s3 = self.s3()
        assert contents(self.s3("reader"), "data") == BODIES | added
        assert contents(s3, "tiered") == {"cold": COLD}
        history = s3.list_object_versions(Bucket="data")
        older = [{"Key": it["Key"], "VersionId": it["VersionId"]} for it in history["Versions"] if not it["IsLatest"]]
        assert [s3.get_object(Bucket="data", **it)["Body"].read() for it in older] == [b"deleted", b"older"]
        assert error_of(self.s3("reader").put_object, Bucket="data", Key="refused") == (403, "AccessDenied")
        assert error_of(self.s3("stranger").get_object, Bucket="data", Key="small") == (403, "AccessDenied")


@pytest.fixture
def stored(tmp_path: Path) -> Iterator[StoredCluster]:
    cluster = StoredCluster(tmp_path)
    with stored_ports("3fc2004b.cluster"), ExitStack() as stack:
        stack.callback(lambda: print(cluster.log_tails()))
        for process in (*cluster.processes, cluster.other.process):
            stack.callback(process.kill)
        cluster.other.start()
        yield cluster
    assert not cluster.panics()


def start_without_a_majority(cluster: StoredCluster) -> None:
    """Starts n1 and the gateway, which must wait, say why, and leave the disk alone."""
    disk = cluster.folder / "n1" / "disk1"
    before = digests(disk)
    for process in (cluster.nodes[0], cluster.gateways[0]):
        process.start()
    wait_until(lambda: "a majority of the control set" in why_unready(cluster.node_admin[0]), "the node's reason", 60)
    wait_until(lambda: "is at feature level 3" in why_unready(cluster.gateway_admin[0]), "the gateway's reason", 60)
    assert http_status(f"{cluster.endpoints[0]}/health/ready") != 200
    assert digests(disk) == before


def test_a_cluster_opens_without_one_node_which_rejoins_later(stored: StoredCluster) -> None:
    start_without_a_majority(stored)
    stored.restart(stored.nodes[1])
    stored.wait_node_ready(0)
    stored.wait_gateway_ready(0)
    assert stored.status()["features"]["level"] == 6
    stored.check({})
    stored.admin("layout", "apply", "--level", 6, "--yes")

    added = {"new": hashlib.shake_128(b"new").digest(200_000)}
    stored.s3().put_object(Bucket="data", Key="new", Body=added["new"])
    wait_until(lambda: contents(stored.other.s3(), "data") == BODIES | added, "the replica", 120, 0.5)

    stored.restart(stored.nodes[2])
    wait_until(stored.is_whole, "the third node's replicas", 60)
    stored.nodes[0].kill()
    stored.check(added)


def test_a_recovery_raises_a_cluster_without_a_control_majority(stored: StoredCluster) -> None:
    start_without_a_majority(stored)
    cluster_id = json.loads((stored.folder / "n1" / "membership.json").read_text())["cluster"]
    stored.admin("unsafe-recover", "--give-up", "n2", "--give-up", "n3", "--confirm", cluster_id)
    check_recovered(stored)


def test_a_restore_raises_a_cluster(stored: StoredCluster) -> None:
    for node in stored.nodes:
        data = stored.folder / node.name
        stored.run("cluster", "restore", "--atomic", "--data", data, "--disk", data / "disk1", "--json")
    for process in stored.processes:
        process.start()
    for admin in stored.node_admin:
        wait_until(lambda admin=admin: "add --restored" in why_unready(admin), "the advice to merge", 60)
    cluster_id = json.loads((stored.folder / "n1" / "membership.json").read_text())["cluster"]
    stored.admin("unsafe-recover", "--restored", "--raise-level", "--confirm", cluster_id)
    check_recovered(stored)


def check_recovered(cluster: StoredCluster) -> None:
    cluster.wait_node_ready(0)
    cluster.wait_gateway_ready(0)
    assert cluster.status()["features"]["level"] == 6
    assert "deletions-held" in {it["code"] for it in cluster.admin("doctor", codes=(0, 1))["findings"]}
    cluster.check({})


def test_a_full_disk_delays_the_raise_until_it_has_room(tmp_path: Path) -> None:
    point = tmp_path / "disk"
    point.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=100m", "none", point], capture_output=True).returncode:
        pytest.skip("cannot mount")
    with ExitStack() as stack:
        stack.callback(subprocess.run, ["umount", point], check=True)
        unpack("e07a261", point)
        store = Store(tmp_path, ["disk/server"])
        stack.callback(store.process.kill)
        # A store that is upgraded in place has settings with its present paths.
        store.start().stop()
        settings = (store.data / "settings.json").read_bytes()
        shutil.rmtree(store.data)
        unpack("e07a261", point)
        (store.data / "settings.json").write_bytes(settings)
        subprocess.run(["dd", "if=/dev/zero", f"of={point}/filler", "bs=1M"], capture_output=True)
        store.process.start()
        wait_until(lambda: "No space left" in why_unready(store.admin) or not store.process.is_alive, "the cause", 60)
        advice = why_unready(store.admin)
        assert "Free 1 MiB" in advice and "unsafe-recover" not in advice
        os.truncate(point / "filler", (point / "filler").stat().st_size - (1 << 20))
        store.wait_ready()


@pytest.mark.timeout(3600)
def test_a_kill_at_any_step_of_the_raise_loses_nothing(tmp_path: Path) -> None:
    library = tmp_path / "kill_at_sync.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).parents[1] / "harness" / "kill_at_sync.c", "-ldl"], check=True)

    for step in itertools.count(1):
        folder = tmp_path / str(step)
        unpack("e07a261", folder)
        store = Store(folder, ["server"])
        env = {**os.environ, "LD_PRELOAD": str(library), "KILL_AT_SYNC": str(step)}
        doomed = ManagedProcess("doomed", store.process.argv, folder / "doomed.log", env=env)

        def has_ended_or_finished(doomed: ManagedProcess = doomed, store: Store = store) -> bool:
            """The index's conversion is the last step."""
            return not doomed.is_alive or (http_status(f"http://{store.admin}/health/ready") == 200 and has_converted(store))

        try:
            doomed.start()
            wait_until(has_ended_or_finished, "the kill, or the end of the raise", 120)
            was_killed = not doomed.is_alive
            doomed.kill()
            assert doomed.popen.returncode == -signal.SIGKILL, doomed.log_tail()
            keys = store.start().keys()
            for script, manifest in (("stored.py", "e07a261.json"), ("stored_features.py", "e07a261.level2.json")):
                words = [STORED / script, "check", f"http://{store.endpoint}", keys.access_key, keys.secret_key, STORED / manifest]
                done = subprocess.run([sys.executable, *words], capture_output=True, text=True)
                assert done.returncode == 0, f"step {step}: {done.stdout}{done.stderr}"
        finally:
            doomed.kill()
            store.process.kill()
        shutil.rmtree(folder)
        if not was_killed:
            break
    assert step > 10, "the library has not caught the syncs"


def has_converted(store: Store) -> bool:
    jobs = store.run("jobs")
    processes = json.loads(jobs.stdout)["processes"] if jobs.returncode == 0 else []
    passes = [job["passes"] for it in processes for job in it["jobs"] if job["name"] == "build-index"]
    return bool(passes) and all(passes)


@pytest.mark.timeout(1200)
def test_an_old_node_behind_a_cut_link_corrupts_nothing() -> None:
    """n3 and g2 stay on release 0.5.0. The others are upgraded while no line leads to n3, and then the lines return."""
    old, new, lines = binary_of("c61ef3c5"), os.environ["RINGFORT_BIN"], []

    def advertise(address: str) -> str:
        lines.append(Line(address))
        return lines[-1].address

    def switch(binary: str, *processes: ManagedProcess) -> None:
        for process in processes:
            assert process.terminate() == 0, process.log_tail()
        for process in processes:
            process.restart_argv[0] = binary
            process.start()

    cluster = Cluster(settings=FEW_PARTITIONS, advertise=advertise)
    cluster.binary = old
    cluster.start()
    try:
        (n1, n2, n3), (g1, g2) = cluster.nodes, cluster.gateways
        s3, old_s3 = (s3_client(it, cluster.keys, retries={"mode": "standard"}) for it in cluster.endpoints)
        s3.create_bucket(Bucket="data")
        bodies = {}

        def put(stage: str) -> None:
            for key, size in itertools.product((stage, "overwritten"), (900, 200_000)):
                bodies[f"{key}/{size}"] = hashlib.shake_128(stage.encode()).digest(size)
                s3.put_object(Bucket="data", Key=f"{key}/{size}", Body=bodies[f"{key}/{size}"])

        put("old")

        # Somebody upgrades one node, is told to stop, and can still go back.
        switch(new, n1)
        wait_until(lambda: AS_A_WHOLE in why_unready(cluster.node_admin[0]), "the advice", 60)
        put("mixed")
        switch(old, n1)
        cluster.wait_node_ready(0)
        wait_until(cluster.is_whole, "the node's return to its release", 60)

        lines[2].is_cut = True
        switch(new, n1, n2, g1)
        cluster.wait_gateway_ready(0)
        put("cut")
        s3.delete_object(Bucket="data", Key="old/200000")
        del bodies["old/200000"]

        lines[2].is_cut = False
        for process in (n3, g2):
            wait_until(lambda it=process: AS_A_WHOLE in it.log_path.read_text(), f"the refusal in the log of {process.name}", 60)
        assert error_of(old_s3.put_object, Bucket="data", Key="overwritten/900", Body=b"from the old gateway")[0] == 503
        put("returned")
        assert contents(s3, "data") == bodies

        switch(new, n3, g2)
        cluster.wait_all_ready()
        wait_until(cluster.is_whole, "the last node's replicas", 60)
        cluster.admin("repair")
        assert [it["found"] for it in cluster.admin("verify", "--wait")] == [0, 0, 0]
        n1.kill()
        assert contents(old_s3, "data") == bodies
        assert not cluster.panics()
    except BaseException:
        print(cluster.log_tails())
        raise
    finally:
        for line in lines:
            line.server_close()
        cluster.stop()
