"""Name servers that fall silent. Each test runs again in namespaces of its own, where it provides both name servers."""

import os
import socket
import subprocess
import sys
import threading

import pytest
from harness.brokers import PASSWORD, USER, Kafka, Nats, RabbitMq
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.events import Webhook
from harness.imports import running_target
from harness.process import wait_until

pytestmark = pytest.mark.timeout(900)
FIRST, SECOND = "127.0.0.53", "127.0.0.54"
NAME = "host.store.test"


class NameServers:
    """Every name has `address`. The first server is silent from the start."""

    def __init__(self):
        self.address, self.silent = "127.0.0.1", {FIRST}
        for at in (FIRST, SECOND):
            server = socket.socket(type=socket.SOCK_DGRAM)
            server.bind((at, 53))
            threading.Thread(target=self.serve, args=(at, server), daemon=True).start()

    def serve(self, at, server):
        while True:
            query, client = server.recvfrom(512)
            question = query[12 : query.index(0, 12) + 5]
            count = int(question.endswith(bytes.fromhex("0001 0001")))
            header = query[:2] + bytes.fromhex(f"8180 0001 000{count} 0000 0000")
            record = bytes.fromhex("c00c 0001 0001 00000000 0004") + socket.inet_aton(self.address)
            if at not in self.silent:
                server.sendto(header + question + record * count, client)


@pytest.fixture
def dns(request, tmp_path):
    """The name servers; None outside the namespaces, once the test has passed inside."""
    if "RINGFORT_TEST_OWN_DNS" in os.environ:
        return NameServers()
    if os.geteuid() != 0:
        pytest.skip("needs root")
    (tmp_path / "resolv.conf").write_text(f"nameserver {FIRST}\nnameserver {SECOND}\n")
    set_up = 'ip link set lo up && mount --bind "$0" /etc/resolv.conf && hostname localhost && exec "$@"'
    again = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", f"{__file__}::{request.node.name}"]
    env = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    argv = ["unshare", "--mount", "--net", "--uts", "sh", "-c", set_up, tmp_path / "resolv.conf", *again]
    done = subprocess.run(argv, env={**env, "RINGFORT_TEST_OWN_DNS": "1"}, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    if "1 passed" not in done.stdout:
        pytest.skip(done.stdout)
    return None


def test_a_cluster_forms_with_one_name_server_and_heals_with_none(dns, request):
    if not dns:
        return
    cluster = Cluster(gateways=1, settings=FEW_PARTITIONS, advertise=lambda it: it.replace("127.0.0.1", NAME)).start()
    request.addfinalizer(cluster.stop)
    s3_client(cluster.endpoints[0], cluster.keys).create_bucket(Bucket="named")
    assert cluster.nodes[1].log_with("a DNS look-up took")

    def errors(asked):
        return [it["error"] for it in cluster.status(asked)["nodes"] if it["error"]]

    dns.silent.add(SECOND)
    cluster.nodes[2].kill()
    wait_until(lambda: errors(0), "a node that is down", 30)
    cluster.nodes[2].start()
    wait_until(lambda: not errors(0), "the node at its last address", 30)
    wait_until(lambda: f"DNS look-up of {NAME}" in cluster.nodes[2].log_path.read_text(), "the reason", 30)


@pytest.mark.parametrize("kind", [Webhook, Nats, RabbitMq, Kafka])
def test_a_target_keeps_its_address_and_follows_a_new_one(dns, kind, tmp_path, request):
    if not dns:
        return
    target, more = kind(tmp_path), []
    request.addfinalizer(target.process.kill if kind is Webhook else target.stop)
    target.start()
    if kind is not Webhook:
        target.prepare()
        (tmp_path / "password").write_text(PASSWORD)
        login = ["--user", USER, "--password-file", tmp_path / "password"]
        more = [*login, "--target-ca-file", target.certificates.authority, *target.destination]

    with running_target(tmp_path / "store") as store:

        def refusal(name=NAME):
            done = store.run("target", "add", "app", target.url.replace("127.0.0.1", name), "--replace", *more)
            return done.stderr if done.returncode else ""

        assert refusal() == ""
        dns.silent, dns.address = set(), "127.0.0.2"
        wait_until(lambda: "refused" in refusal(), "an address where nothing listens", 30)
        dns.address = "127.0.0.1"
        wait_until(lambda: not refusal(), "the first address", 30)
        dns.silent = {FIRST, SECOND}
        assert "DNS look-up of new.store.test" in refusal("new.store.test")
        assert refusal() == ""
