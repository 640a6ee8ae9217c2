"""Removing a node passes on its seat in the control set."""

import pytest
from harness.cluster import FEW_PARTITIONS, Cluster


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
