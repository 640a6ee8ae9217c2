"""Nodes learn from the gateways whether their background work should yield."""

from harness.clients import s3_client
from harness.process import wait_until


def test_every_node_yields_while_a_gateway_has_clients(own_cluster):
    cluster = own_cluster
    cluster.join_node("n4")  # It is not in the control set.
    cluster.wait_node_ready(3)
    s3 = s3_client(cluster.endpoints[0], cluster.keys)

    def yielding():
        return [cluster.metric(node, "ringfort_background_yielding") for node in cluster.nodes]

    def is_noticed():
        for _ in range(10):
            s3.list_buckets()
        return all(yielding())

    wait_until(is_noticed, "that every node yields", 30)
    wait_until(lambda: not any(yielding()), "full speed", 30, 0.5)
