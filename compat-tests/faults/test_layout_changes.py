"""Changes of the layout that come one right after the other, through whichever process."""

import os
import subprocess

import pytest
from harness.cluster import Cluster


@pytest.fixture
def cluster(request):
    if os.environ.get("RINGFORT_ENDPOINTS"):
        pytest.skip("needs processes of its own")
    cluster = Cluster(nodes=3, settings=getattr(request, "param", {})).start()
    yield cluster
    panics = cluster.panics()
    cluster.stop()
    assert not panics, panics


def apply(cluster, address, *flags):
    argv = [cluster.binary, "layout", "apply", *flags, "--yes"]
    argv += ["--admin-endpoint", f"http://{address}", "--admin-token", cluster.admin_token]
    return subprocess.run(argv, capture_output=True, text=True, timeout=300)


def test_a_change_is_judged_on_the_one_before_it(cluster):
    """Whoever is asked may not have heard of that one yet."""
    asked = [*cluster.gateway_admin, *cluster.node_admin]
    for i in range(10):
        flag = ("--maintenance", "--in")[i % 2]
        done = apply(cluster, asked[i % len(asked)], flag, "n1")
        assert done.returncode == 0, (i, flag, done.stderr)


@pytest.mark.parametrize("cluster", [{"RINGFORT_BACK_AFTER": "2s"}], indirect=True, ids=["quick-return"])
def test_the_wait_for_a_node_that_is_given_up_fails_once_it_is_back(cluster):
    done = apply(cluster, cluster.node_admin[0], "--out", "n3", "--wait")
    assert done.returncode == 1 and "--drain n3" in done.stderr, done.stderr
