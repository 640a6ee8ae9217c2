"""A node forgets an ordered repair or scrub when it restarts. The command must not wait for it for ever."""

import os
import subprocess

import pytest
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.process import wait_until
from harness.relay import Relay


@pytest.fixture(scope="module")
def filled_cluster():
    if os.environ.get("RINGFORT_ENDPOINTS"):
        pytest.skip("needs processes of its own")
    cluster = Cluster(nodes=1, gateways=1, replicas=1, settings=FEW_PARTITIONS).start()
    try:
        s3 = s3_client(cluster.endpoints[0], cluster.keys)
        s3.create_bucket(Bucket="filled")
        # A scrub at 1 MiB/s needs two minutes for this.
        s3.put_object(Bucket="filled", Key="large", Body=bytes(120 << 20))
        yield cluster
    finally:
        cluster.stop()


class RestartingRelay(Relay):
    """Stands before the gateway's admin port. It restarts the node before it passes on the reply to a POST."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster.gateway_admin[0])
        self.cluster, self.has_order = cluster, False

    def observe(self, source: object, data: bytes) -> None:
        self.has_order |= data.startswith(b"POST ")
        if self.has_order and data.startswith(b"HTTP/"):
            self.has_order = False
            self.cluster.nodes[0].kill()
            self.cluster.restart(self.cluster.nodes[0])


@pytest.mark.parametrize("command", ["repair", "scrub --wait --rate-mib 1", "verify --wait --rate-mib 1"])
def test_the_command_names_a_node_that_restarted(filled_cluster, command):
    cluster = filled_cluster
    wait_until(cluster.is_whole, "the node's disk", 60)
    with RestartingRelay(cluster) as relay:
        argv = [cluster.binary, *command.split(), "--admin-endpoint", f"http://{relay.address}", "--admin-token", cluster.admin_token]
        done = subprocess.run(argv, capture_output=True, text=True)
    assert done.returncode == 1 and "node n1 restarted" in done.stderr, done
