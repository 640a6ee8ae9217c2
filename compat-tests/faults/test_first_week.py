"""What an operator does in the first week: folders move, nodes start from elsewhere, disks are exchanged, tokens leak."""

import shutil
import subprocess

import pytest
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.process import wait_until

pytestmark = pytest.mark.timeout(1200)


@pytest.fixture(scope="module")
def three():
    made = Cluster(gateways=1, settings=FEW_PARTITIONS).start()
    yield made
    panics = made.panics()
    made.stop()
    assert not panics, panics


def disks(cluster, asked=0):
    nodes = cluster.status(asked=asked)["nodes"]
    return {node["name"]: [disk["id"] for disk in node["disks"]] for node in nodes}


def whole(cluster):
    cluster.wait_all_ready()
    wait_until(cluster.is_whole, "every disk of the cluster", 60)


def refusal(cluster, *args):
    done = subprocess.run([cluster.binary, *map(str, args)], capture_output=True, text=True, env=cluster.env, timeout=240)
    assert done.returncode != 0, done
    return done.returncode, done.stderr


def test_a_node_keeps_its_disk_when_its_folder_moves(three):
    before = disks(three)
    for node in three.nodes:
        node.terminate()
    for node in three.nodes:
        (three.folder / "moved").mkdir(exist_ok=True)
        shutil.move(three.folder / node.name, three.folder / "moved" / node.name)
        # As after a move to a service: another folder, nothing else said.
        node.restart_argv = [three.binary, "node", "--data", str(three.folder / "moved" / node.name)]
        node.start()
    whole(three)
    assert disks(three) == before


def test_a_missing_disk_is_a_refusal_until_somebody_says_that_it_is_new(three):
    node = three.nodes[2]
    data = three.folder / "moved" / node.name
    before = disks(three)["n3"]
    node.terminate()
    kept = three.folder / "unmounted"
    shutil.move(data / "disk1", kept)
    for _ in range(2):
        code, why = refusal(three, "node", "--data", data)
        assert code == 1 and str(data / "disk1") in why and "new-disk" in why, why
    # It is mounted again.
    shutil.move(kept, data / "disk1")
    node.start()
    whole(three)
    assert disks(three)["n3"] == before


def test_a_lost_admin_token_is_replaced_at_the_disk(three):
    node, old = three.nodes[0], three.admin_token
    data = three.folder / "moved" / node.name
    subprocess.run([three.binary, "cluster", "admin-token", "--data", data], check=True, env=three.env, capture_output=True)
    node.terminate()
    three.restart(node)
    at = ["--admin-endpoint", f"http://{three.node_admin[0]}"]
    _, why = refusal(three, "status", *at, "--admin-token", old)
    assert "admin token" in why, why
    wait_until(lambda: three.run("status", "--json", *at, "--data", data, codes=(0, 1))["is_ready"], "the cluster ready", 60)
    # Back to the one that the others have.
    (three.folder / "old-token").write_text(old)
    back = ["cluster", "admin-token", "--data", data, "--admin-token-file", three.folder / "old-token"]
    subprocess.run([three.binary, *back], check=True, env=three.env, capture_output=True)
    node.terminate()
    three.restart(node)


def test_a_join_token_can_be_revoked(three):
    token = three.admin("cluster", "token", "--role", "gateway", "--valid-for", "1h")["token"]
    three.admin("cluster", "revoke-token", "--join", token)
    code, why = refusal(three, "gateway", "--data", three.folder / "late", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--join", token)
    assert code == 2 and "already been used" in why, why
