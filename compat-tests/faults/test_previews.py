"""A dry run prints a command that stops if another fault has made the loss grow."""

import re
import shlex
import subprocess

import pytest
from harness.cluster import Cluster
from harness.process import wait_until


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setenv("RINGFORT_PARTITIONS", "32")
    made = Cluster(nodes=5, gateways=1).start()
    yield made
    made.stop()


def test_the_printed_commands_stop_after_another_fault(cluster):
    control = cluster.admin("layout", "show")["control"]
    # The first node need not be in the control set, and then it is killed.
    asked = next(number for number, node in enumerate(cluster.nodes) if node.name in control)

    def run(*words):
        argv = [cluster.binary, *words, "--admin-token", cluster.admin_token]
        return subprocess.run(argv, capture_output=True, text=True, env=cluster.env, timeout=120)

    def printed_by(*words):
        said = run(*words, "--admin-endpoint", f"http://{cluster.node_admin[asked]}").stdout
        assert "readable    32 of 32 partitions now, 32 afterwards" in said and cluster.admin_token not in said, said
        return shlex.split(re.findall("`ringfort (.* --preview .*)`", said)[0])

    first, second = (node for node in cluster.nodes if node.name not in control)
    first.kill()
    commands = [printed_by("layout", "plan", "--out", first.name), printed_by("unsafe-recover", "--give-up", first.name, "--dry-run")]

    second.kill()
    version = cluster.admin("layout", "show", asked=asked)["version"]
    for words in commands:
        done = run(*words)
        assert done.returncode == 1 and "preview is outdated" in done.stderr, done.stderr
    assert cluster.admin("layout", "show", asked=asked)["version"] == version

    cluster.restart(second)
    wait_until(lambda: cluster.status(asked)["partitions"]["without_quorum"] == 0, "every quorum", 60)
    for words in commands:
        done = run(*words)
        assert done.returncode == 0, done.stderr
    assert cluster.admin("layout", "show", asked=asked)["era"] == 1
