"""Three equal nodes that serve S3, and the certificates of processes that are removed from their cluster."""

import json
import os
import subprocess
from pathlib import Path
from urllib.request import Request

import pytest
from botocore.exceptions import ClientError
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Cluster, free_ports, http_status
from harness.made import made_bytes
from harness.names import fresh_name
from harness.process import ManagedProcess, wait_until

MIB = 1 << 20


class ServingNodes(Cluster):
    """Every node also serves S3 and websites."""

    def __init__(self):
        super().__init__(gateways=1, settings=FEW_PARTITIONS)
        self.s3_at, self.website_at = {}, {}

    def _process(self, name, args, token=None):
        if args[0] == "node":
            s3, website = (f"127.0.0.1:{port}" for port in free_ports(2))
            self.s3_at[name], self.website_at[name] = f"http://{s3}", f"http://{website}"
            args = [*args, "--s3-listen", s3, "--website-listen", website, "--default-object-ownership", "ObjectWriter"]
        return super()._process(name, args, token)

    def s3(self, name):
        return s3_client(self.s3_at[name], self.keys)

    def command(self, *args, **variables):
        env = {**self.env, "RINGFORT_DATA": str(self.folder / "n1"), **variables}
        return subprocess.run([self.binary, *args], capture_output=True, text=True, env=env, timeout=120, check=False)

    def wait_for_layout(self, version):
        wait_until(lambda: all(self.status(i)["layout_version"] >= version for i in range(3)), "the new layout", 60)


@pytest.fixture(scope="module")
def three():
    cluster = ServingNodes().start()
    yield cluster
    panics = cluster.panics()
    cluster.stop()
    assert not panics


@pytest.fixture
def name(three):
    bucket = fresh_name()
    three.s3("n1").create_bucket(Bucket=bucket)
    return bucket


def test_a_node_reads_its_own_disk_and_any_node_can_stop(three, name):
    body = made_bytes("equal", 12 * MIB)
    three.s3("n1").put_object(Bucket=name, Key="a", Body=body)
    three.wait_converged()
    received = 'ringfort_wire_received_bytes_total{lane="chunks"}'
    before = three.metrics(three.nodes[1])[received]
    for _ in range(4):
        assert three.s3("n2").get_object(Bucket=name, Key="a")["Body"].read() == body
    # Without the preference, two thirds would cross the network. Some may: a slow read is also sent to another replica.
    assert three.metrics(three.nodes[1])[received] - before < 4 * len(body) / 3

    three.nodes[0].terminate()
    assert three.nodes[0].popen.returncode == 0
    three.s3("n2").put_object(Bucket=name, Key="a", Body=body[MIB:])
    three.restart(three.nodes[0])
    for node in ("n1", "n3"):
        assert three.s3(node).get_object(Bucket=name, Key="a")["Body"].read() == body[MIB:]


def test_gateway_settings_apply_or_are_refused(three, name):
    rules = three.s3("n2").get_bucket_ownership_controls(Bucket=name)["OwnershipControls"]["Rules"]
    assert rules == [{"ObjectOwnership": "ObjectWriter"}]
    three.s3("n2").put_bucket_website(Bucket=name, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
    three.s3("n2").put_object(Bucket=name, Key="index.html", Body=b"hello", ACL="public-read")
    assert http_status(Request(three.website_at["n2"], headers={"Host": name}), 60) == 200
    refused = three.command("node", "--check", "--base-domain", "s3.localhost")
    assert refused.returncode == 2 and "--base-domain needs --s3-listen" in refused.stderr
    shared = three.command("node", "--check", RINGFORT_BASE_DOMAIN="s3.localhost")
    assert shared.returncode == 0 and "ignoring RINGFORT_BASE_DOMAIN" in shared.stderr
    clash = three.command("node", "--check", "--s3-listen", three.node_admin[0])
    assert clash.returncode == 2 and "both use port" in clash.stderr


def test_commands_use_no_proxy(three):
    closed = f"http://127.0.0.1:{free_ports(1)[0]}"
    listed = three.command("key", "list", HTTP_PROXY=closed, ALL_PROXY=closed, NO_PROXY="", no_proxy="")
    assert listed.returncode == 0, listed.stderr


def assert_shut_out(cluster, endpoint, bucket):
    with pytest.raises(ClientError) as refusal:
        s3_client(endpoint, cluster.keys).put_object(Bucket=bucket, Key="a", Body=b"after")
    assert refusal.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
    assert cluster.s3("n1").get_object(Bucket=bucket, Key="a")["Body"].read() == b"before"
    wait_until(lambda: http_status(f"{endpoint}/health/ready") == 503, "load balancers turned away", 60)


def test_a_removed_node_is_shut_out(three, name):
    three.join_node("n4")
    three.wait_node_ready(3)
    three.s3("n4").put_object(Bucket=name, Key="a", Body=b"before")
    assert "--remove n4" in three.command("cluster", "revoke-certificate", "n4").stderr
    assert "another endpoint" in three.admin("layout", "plan", "--remove", "n4")["warnings"][-1]
    three.wait_for_layout(three.admin("layout", "apply", "--remove", "n4", "--yes", asked=3)["version"])
    assert_shut_out(three, three.s3_at["n4"], name)


def test_a_revoked_gateway_is_shut_out_for_good(three, name):
    s3_client(three.endpoints[0], three.keys).put_object(Bucket=name, Key="a", Body=b"before")
    gateway = json.loads((three.folder / "g1" / "identity.json").read_text())["id"]
    assert gateway in three.command("status", "--verbose").stdout
    assert "32 digits" in three.command("cluster", "revoke-certificate", gateway[:8]).stderr
    for _ in range(2):
        three.wait_for_layout(three.admin("cluster", "revoke-certificate", gateway)["version"])
    assert_shut_out(three, three.endpoints[0], name)
    three.nodes[0].terminate()
    three.restart(three.nodes[0])
    status = three.status()
    assert status["gateways"] == [] and gateway in status["revoked"]


def test_a_node_that_restarts_without_its_flags_says_what_is_off(tmp_path: Path) -> None:
    binary, data = os.environ["RINGFORT_BIN"], tmp_path / "n1"
    peers, admin, s3 = (f"127.0.0.1:{port}" for port in free_ports(3))
    init = [binary, "cluster", "init", "--data", data, "--listen", peers, "--admin-listen", admin]
    subprocess.run(init, check=True, capture_output=True, env=os.environ | FEW_PARTITIONS)

    def notices(start: str, *flags: str) -> list[str]:
        log = tmp_path / f"{start}.log"
        node = ManagedProcess(start, [binary, "node", "--data", data, "--drain-delay", "0s", *flags], log)
        node.start()
        try:
            wait_until(lambda: "the storage node is running" in log.read_text(), "the start", 60)
        finally:
            node.terminate()
        return [it for it in ("serves no S3",) if it in log.read_text()]

    usual = ("--s3-listen", s3, "--tls-self-signed")
    assert notices("plain", "--s3-listen", s3) == notices("first", *usual) == notices("same", *usual) == []
    assert notices("bare") == ["serves no S3"]
    assert json.loads((data / "admin-endpoint.json").read_text())["certificates"], "the admin port has lost its TLS"
