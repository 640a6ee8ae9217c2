"""The control set follows the layout: it grows with the replicas, and a removed node passes on its seat."""

import json

import pytest
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.fetch import fetch
from harness.process import wait_until


def test_the_only_member_is_removed_and_its_successor_admits_nodes():
    cluster = Cluster(nodes=1, replicas=1, gateways=1, settings=FEW_PARTITIONS).start()
    try:
        cluster.join_node("n2")
        cluster.wait_node_ready(1)
        with pytest.raises(AssertionError, match="still holds"):
            cluster.admin("layout", "apply", "--yes", "--remove", "n1", "--preview", "0", asked=1)
        assert cluster.admin("layout", "show", asked=1)["control"] == ["n1"]

        cluster.admin("layout", "apply", "--yes", "--wait", "--use", "n2", "--drain", "n1", asked=1)
        assert "the control set becomes n2" in cluster.admin("layout", "plan", "--remove", "n1", asked=1)["warnings"]
        cluster.admin("layout", "apply", "--yes", "--remove", "n1", asked=1)
        layout = cluster.admin("layout", "show", asked=1)
        assert (layout["control"], [node["name"] for node in layout["nodes"]]) == (["n2"], ["n2"])
        assert cluster.admin("cluster", "token", "--role", "node", asked=1)["token"]
        assert not cluster.panics()
    finally:
        cluster.stop()


def test_the_admin_api_grows_the_control_set_with_the_replicas():
    cluster = Cluster(nodes=3, replicas=1, gateways=1, settings=FEW_PARTITIONS).start()
    try:
        assert len(cluster.admin("layout", "show")["control"]) == 1
        headers = {"authorization": f"Bearer {cluster.admin_token}", "content-type": "application/json"}
        body = json.dumps({"changes": [{"replicas": {"count": 3}}]})
        assert fetch("POST", f"http://{cluster.gateway_admin[0]}/admin/v1/layout/changes", body, headers)[0] == 200
        wait_until(lambda: sorted(cluster.admin("layout", "show")["control"]) == ["n1", "n2", "n3"], "three members", 60)
    finally:
        cluster.stop()
