"""Nodes get new addresses or lose their --data folders, and the cluster keeps its disks."""

import shutil
import subprocess
from collections.abc import Iterator

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster
from harness.made import made_bytes
from harness.ports import free_ports
from harness.process import PATIENCE, ManagedProcess, wait_until

BODIES = {f"k{i}": made_bytes(i, 1 + 30_000 * i) for i in range(6)}


@pytest.fixture
def three() -> Iterator[Cluster]:
    """A cluster that must end with the disks and objects that it began with."""
    made = Cluster(gateways=1, disks=2, settings={"RINGFORT_PARTITIONS": "64"}).start()
    try:
        s3 = s3_client(made.endpoints[0], made.keys, retries={"max_attempts": 10, "mode": "standard"})
        s3.create_bucket(Bucket="data")
        for key, body in BODIES.items():
            s3.put_object(Bucket="data", Key=key, Body=body)
        before = disks(made)
        yield made
        made.wait_all_ready()
        wait_until(made.is_whole, "all replicas", 60)
        assert disks(made) == before
        assert {key: s3.get_object(Bucket="data", Key=key)["Body"].read() for key in BODIES} == BODIES
        assert not made.panics()
    finally:
        made.stop()


def disks(cluster: Cluster) -> set[tuple[str, str, int]]:
    return {(node["name"], disk["id"], disk["partitions"]) for node in cluster.status()["nodes"] for disk in node["disks"]}


def addresses(cluster: Cluster) -> list[str]:
    return [node["address"] for node in sorted(cluster.status()["nodes"], key=lambda node: node["name"])]


def fresh(count: int) -> list[str]:
    return [f"127.0.0.1:{port}" for port in free_ports(count)]


def restart(process: ManagedProcess, *flags: str) -> None:
    """With its --data folder, and only these flags."""
    process.kill()
    process.restart_argv = [*process.argv[:4], *flags]
    process.start()


def refusal(cluster: Cluster, folder: str, *flags: str) -> str:
    argv = [cluster.binary, "node", "--data", cluster.folder / folder, *flags]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=60 * PATIENCE)
    assert done.returncode == 2, done.stderr
    return done.stderr


def remedy(cluster: Cluster, asked: int, code: str) -> str:
    at = ["--admin-endpoint", f"http://{cluster.node_admin[asked]}", "--admin-token", cluster.admin_token]
    findings = cluster.run("doctor", "--json", *at, codes=(1,))["findings"]
    return next(it["remedy"] for it in findings if it["code"] == code)


def test_one_node_moves_and_then_all(three: Cluster) -> None:
    restart(three.nodes[2], "--listen", *fresh(1))
    three.wait_node_ready(2)
    wait_until(three.is_whole, "the moved node", 60)

    old = addresses(three)
    new = [old[1], old[0], *fresh(1)]
    peers = ["--peer", ",".join(new)]
    for process in three.processes:
        process.kill()
    for node, address in zip(three.nodes, new, strict=True):
        restart(node, "--listen", address, *peers)
    wait_until(lambda: f"--moved-from {old[0]}" in three.nodes[0].log_path.read_text(), "the advice", 60)
    assert f"--moved-from {old[0]}" in remedy(three, 0, "node-moving")
    assert "Give up nothing" in remedy(three, 0, "partitions-without-quorum")
    assert addresses(three) == old

    for node, address in zip(three.nodes, old, strict=True):
        restart(node, "--moved-from", address, *peers)
    restart(three.gateways[0], "--peer", new[2])
    three.wait_all_ready()
    wait_until(lambda: addresses(three) == new, "the new addresses", 60)
    for process in three.processes:
        restart(process)


def test_a_clone_exits(three: Cluster) -> None:
    three.nodes[1].kill()
    for suffix in "", "-disk0", "-disk1":
        shutil.copytree(three.folder / f"n2{suffix}", three.folder / f"clone{suffix}")
    settings = three.folder / "clone" / "settings.json"
    settings.write_text(settings.read_text().rstrip().replace("/n2", "/clone"))
    three.restart(three.nodes[1])
    listen, admin = fresh(2)
    flags = ["--listen", listen, "--admin-listen", admin]
    assert f"still runs at {addresses(three)[1]}" in refusal(three, "clone", *flags)
    assert "present address" in refusal(three, "clone", *flags, "--moved-from", listen)
    assert "a host and a port" in refusal(three, "clone", *flags, "--peer", "n1")


def test_a_reinstalled_machine_keeps_its_disks(three: Cluster) -> None:
    old = next(node for node in three.status()["nodes"] if node["name"] == "n2")
    flags = three.nodes[1].restart_argv[4:]
    three.nodes[1].kill()
    shutil.rmtree(three.folder / "n2")
    command = "cluster token --role node --replace n2"
    assert command in remedy(three, 0, "node-silent")
    assert command in refusal(three, "n2", *flags, "--join", three.admin("cluster", "token", "--role", "node")["token"])

    restart(three.nodes[1], *flags, "--join", three.admin(*command.split())["token"])
    wait_until(lambda: old["id"] in three.status().get("revoked", []), "the old node's removal", 60)
    assert sorted(three.status()["control"]["members"]) == ["n1", "n2", "n3"]
