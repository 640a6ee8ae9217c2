"""A node forgets an ordered repair or scrub when it restarts. The command must not wait for it for ever."""

import contextlib
import http.client
import http.server
import os
import subprocess
import threading

import pytest
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.process import wait_until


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


@contextlib.contextmanager
def restart_after_the_order(cluster):
    """A proxy for the gateway's admin port. It restarts the node before it passes on the reply to a POST."""

    class Proxy(http.server.BaseHTTPRequestHandler):
        def forward(self):
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            with contextlib.closing(http.client.HTTPConnection(cluster.gateway_admin[0])) as admin:
                admin.request(self.command, self.path, body, dict(self.headers))
                reply = admin.getresponse()
                content = reply.read()
            if self.command == "POST":
                cluster.nodes[0].kill()
                cluster.restart(cluster.nodes[0])
            self.send_response(reply.status)
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_POST = forward

        def log_message(self, *_):
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.mark.parametrize("command", ["repair", "scrub --wait --rate-mib 1", "verify --wait --rate-mib 1"])
def test_the_command_names_a_node_that_restarted(filled_cluster, command):
    cluster = filled_cluster
    wait_until(cluster.is_whole, "the node's disk", 60)
    with restart_after_the_order(cluster) as endpoint:
        argv = [cluster.binary, *command.split(), "--admin-endpoint", endpoint, "--admin-token", cluster.admin_token]
        done = subprocess.run(argv, capture_output=True, text=True)
    assert done.returncode == 1 and "node n1 restarted" in done.stderr, done
