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


def test_a_change_is_judged_on_the_one_before_it(cluster):
    """Whoever is asked may not have heard of that one yet."""
    asked = [*cluster.gateway_admin, *cluster.node_admin]
    for i in range(10):
        flag = ("--maintenance", "--in")[i % 2]
        argv = [cluster.binary, "layout", "apply", flag, "n1", "--yes"]
        argv += ["--admin-endpoint", f"http://{asked[i % len(asked)]}", "--admin-token", cluster.admin_token]
        done = subprocess.run(argv, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, (i, flag, done.stderr)


@pytest.mark.parametrize("cluster", [{"RINGFORT_BACK_AFTER": "2s"}], indirect=True, ids=["quick-return"])
def test_the_wait_for_a_node_that_is_given_up_fails_once_it_is_back(cluster):
    argv = [cluster.binary, "layout", "apply", "--out", "n3", "--yes", "--wait"]
    argv += ["--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=300)
    assert done.returncode == 1 and "--drain n3" in done.stderr, done.stderr
