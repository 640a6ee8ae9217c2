"""deploy/monitoring: every metric that it names is there from the start, and each alert fires by its cause."""

import json
import os
import re
import shutil
import ssl
import subprocess
import urllib.request
from functools import cached_property
from pathlib import Path
from urllib.parse import urlencode

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from harness.clients import error_of, s3_client
from harness.cluster import FEW_PARTITIONS, Cluster, Keys
from harness.ports import free_ports
from harness.process import ManagedProcess, wait_until
from harness.prometheus import MONITORING, Prometheus, alerts, fires_by_rates, for_kubernetes, promtool
from harness.segments import Disk
from harness.slow import BadSyncs, SlowSyncs


def names_in(text):
    return set(re.findall(r"ringfort_\w+", text))


def dashboard_expressions():
    return [json.loads(it) for it in re.findall(r'"(?:expr|query)": (".*ringfort_.*")', (MONITORING / "dashboard.json").read_text())]


class Server:
    """`ringfort server` with one copy on one disk, and a certificate that ends in two days."""

    def __init__(self, folder):
        if shutil.which("openssl") is None:
            pytest.skip("openssl is missing")
        self.folder, self.data = folder, folder / "data"
        self.certificate = folder / "localhost.pem"
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost"
        files = ["-addext", "subjectAltName=DNS:localhost", "-keyout", folder / "key.pem", "-out", self.certificate]
        subprocess.run([*new.split(), *files], check=True, capture_output=True)
        self.port, self.admin_port = free_ports(2)
        self.binary = str(Path(os.environ["RINGFORT_BIN"]).resolve())
        self.process = self.made()

    def made(self, *more):
        argv = [
            self.binary, "server", "--data", self.data, "--nodes", 1, "--replicas", 1, "--listen", f"127.0.0.1:{self.port}",
            "--admin-listen", f"127.0.0.1:{self.admin_port}", "--tls-cert", self.certificate, "--tls-key", self.folder / "key.pem", *more,
        ]  # fmt: skip
        return ManagedProcess("server", argv, self.folder / "server.log")

    def get(self, port, path, credential=None):
        context = ssl.create_default_context(cafile=self.certificate)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        opener.addheaders = [("Authorization", f"Bearer {credential}")] if credential else []
        with opener.open(f"https://localhost:{port}{path}", timeout=60) as answer:
            return answer.read().decode()

    def is_ready(self):
        assert self.process.is_alive, self.process.log_tail()
        try:
            return self.get(self.admin_port, "/health/ready") is not None
        except OSError:
            return False

    def start(self):
        self.process.start()
        wait_until(self.is_ready, "the server", 60)

    def run(self, *words):
        asked = ["--data", self.data, "--admin-endpoint", f"https://localhost:{self.admin_port}", "--ca-file", self.certificate]
        done = subprocess.run([self.binary, *words, *asked], capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    @cached_property
    def credential(self):
        """As prometheus.yaml says."""
        key = json.loads(self.run("operator", "create", "prometheus", "--read-only", "--json"))
        return f"{key['access_key']}:{key['secret_key']}"

    def metrics(self):
        text = self.get(self.admin_port, "/metrics") + self.get(self.admin_port, "/admin/v1/metrics", self.credential)
        return {re.split(r"[{ ]", line)[0] for line in text.splitlines() if line[:1] != "#"}


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    made = Server(tmp_path_factory.mktemp("server"))
    made.start()
    yield made
    made.process.terminate()


def test_every_metric_is_there_from_the_start(server):
    # Before their first event, but after the first look at the disks.
    # A tier's series begin with the tier, and a quota's with the quota.
    server.run("bucket", "create", "limited")
    for whose in (("bucket", "quota", "limited"), ("account", "quota", "root")):
        server.run(*whose, "--bytes", "1GiB", "--objects", "1000")
    alerted = {name for name in names_in("".join(alerts().values())) if not name.startswith("ringfort_tier_")}
    wait_until(lambda: alerted <= server.metrics(), "the metrics of all alerts", 60)
    # Histograms and what goes up and down with requests come with the first one.
    server.get(server.port, "/health/ready")
    shown = names_in(" ".join(dashboard_expressions()))
    assert len(shown) > 15
    assert not shown - server.metrics()


def test_files_are_valid(tmp_path):
    for name in ("alerts.yaml", "prometheus.yaml"):
        shutil.copy(MONITORING / name, tmp_path)
    (tmp_path / "ringfort-key").touch()
    # Debian's Prometheus has no discovery of pods.
    discovery = "kubernetes_sd_configs:\n      - role: pod\n"
    assert discovery in for_kubernetes()
    (tmp_path / "kubernetes.yaml").write_text(for_kubernetes().replace(discovery, "static_configs: []\n"))
    for file in (tmp_path / "prometheus.yaml", tmp_path / "kubernetes.yaml"):
        checked = promtool("check", "config", file)
        assert checked.returncode == 0, checked.stdout + checked.stderr


def test_health_checks_are_no_requests_that_work(tmp_path):
    """A load balancer asks two gateways once a second; a client asks once a minute."""
    requests = 'ringfort_s3_requests_total{job="ringfort", operation="%s", status="%s"}'
    checks = {requests % ("Health", 200): 120}
    assert fires_by_rates("RingfortRequestsFail", checks | {requests % ("PutObject", 503): 1}, tmp_path)
    assert not fires_by_rates("RingfortRequestsFail", checks | {requests % ("PutObject", 200): 1}, tmp_path)


def test_rate_limits_are_no_failures(tmp_path):
    failed = 'ringfort_s3_requests_total{job="ringfort", operation="PutObject", status="503"}'
    limited = 'ringfort_rate_limited_total{job="ringfort", of="key", effect="refused"}'
    assert not fires_by_rates("RingfortRequestsFail", {failed: 50, limited: 50}, tmp_path)
    assert fires_by_rates("RingfortRequestsFail", {failed: 60, limited: 50}, tmp_path)


def test_early_warnings(tmp_path):
    free, garbage, total = (f'ringfort_disk_{name}_bytes{{job="ringfort", disk="d"}}' for name in ("free", "garbage", "total"))
    assert fires_by_rates("RingfortDiskAlmostFull", {free: 1, garbage: 0, total: 10}, tmp_path)
    assert not fires_by_rates("RingfortDiskAlmostFull", {free: 1, garbage: 1, total: 10}, tmp_path)
    assert fires_by_rates("RingfortFragmentsLost", {'ringfort_rebuild_unrecoverable_total{job="ringfort"}': 1}, tmp_path)
    assert fires_by_rates("RingfortNotMonitored", {'up{job="other"}': 1}, tmp_path)
    assert not fires_by_rates("RingfortNotMonitored", {'up{job="ringfort"}': 1}, tmp_path)


def test_alerts_of_the_health_report(tmp_path):
    for alert, series in [
        ("RingfortProblem", 'ringfort_health_problems{job="ringfort", code="node-silent"}'),
        ("RingfortProblem", 'ringfort_health_problems{job="ringfort", code="key-expiring"}'),
        ("RingfortKeyExpired", 'ringfort_health_problems{job="ringfort", code="key-expired"}'),
        ("RingfortDataUnreadable", 'ringfort_health_claims{job="ringfort", kind="readable", state="broken"}'),
        ("RingfortHealthUnknown", 'ringfort_health_state{job="ringfort", state="unknown"}'),
    ]:
        assert fires_by_rates(alert, {series: 1}, tmp_path)
        assert not fires_by_rates(alert, {series: 0}, tmp_path)


def test_the_alert_for_lost_fragments(tmp_path):
    lost = 'ringfort_rebuild_unrecoverable_total{job="ringfort"}'
    assert fires_by_rates("RingfortFragmentsLost", {lost: 1}, tmp_path)
    assert not fires_by_rates("RingfortFragmentsLost", {lost: 0}, tmp_path)


def test_replication_alerts(tmp_path):
    lag, stalled, parked = (f'ringfort_bucket_replication_{it}{{job="ringfort"}}' for it in ("lag_seconds", "stalled_links", "parked_keys"))
    assert fires_by_rates("RingfortReplicationBehind", {lag: 1000}, tmp_path)
    assert not fires_by_rates("RingfortReplicationBehind", {lag: 1}, tmp_path)
    assert fires_by_rates("RingfortReplicationFails", {stalled: 0, parked: 1}, tmp_path)
    assert not fires_by_rates("RingfortReplicationFails", {stalled: 0, parked: 0}, tmp_path)


def test_alerts_of_event_targets(tmp_path):
    for alert, metric in [
        ("RingfortEventsBehind", "lag_seconds"),
        ("RingfortEventsFail", "failed_deliveries_total"),
        ("RingfortEventsMissed", "gaps_total"),
    ]:
        series = f'ringfort_feed_{metric}{{job="ringfort", subscription="notify/hook"}}'
        assert fires_by_rates(alert, {series: 60}, tmp_path)
        assert not fires_by_rates(alert, {series: 0}, tmp_path)


def test_alerts_of_tiers(tmp_path):
    for alert, metric in [("RingfortTierFails", "errors_total"), ("RingfortTierBehind", "waiting")]:
        series = f'ringfort_tier_{metric}{{job="ringfort", tier="GLACIER"}}'
        assert fires_by_rates(alert, {series: 60}, tmp_path, minutes=13 * 60)
        assert not fires_by_rates(alert, {series: 0}, tmp_path, minutes=13 * 60)


def test_alerts_of_usage(tmp_path):
    used, quota = (f'ringfort_account_{it}{{job="ringfort-usage", account="team"}}' for it in ("objects", "quota_objects"))
    assert fires_by_rates("RingfortQuotaAlmostFull", {used: 90, quota: 100}, tmp_path)
    assert not fires_by_rates("RingfortQuotaAlmostFull", {used: 89, quota: 100}, tmp_path)
    usage, process = (f'up{{job="{job}", instance="n1"}}' for job in ("ringfort-usage", "ringfort"))
    assert fires_by_rates("RingfortUsageUnknown", {usage: 0, process: 0}, tmp_path, start={process: 1})
    assert not fires_by_rates("RingfortUsageUnknown", {usage: 0, process: 0}, tmp_path)


def test_every_alert_has_a_cause_here():
    source = Path(__file__).read_text()
    assert not [name for name in alerts() if f'"{name}"' not in source]


def test_alerts_of_one_server(server, tmp_path):
    keys = json.loads((server.data / "root-key.json").read_text())
    s3 = s3_client(f"https://localhost:{server.port}", Keys(keys["access_key"], keys["secret_key"]), verify=str(server.certificate))
    s3.create_bucket(Bucket="rotten")
    s3.put_object(Bucket="rotten", Key="key", Body=b"a" * 5_000)
    prometheus = Prometheus(tmp_path / "prometheus", [f"localhost:{server.admin_port}"], server.credential, "https", server.certificate)
    prometheus.start()
    try:
        prometheus.wait_fires("RingfortCertificateExpires")
        # Alerts fire here without their delay, so one late ping raises another one for a moment.
        wait_until(lambda: prometheus.firing() == {"RingfortCertificateExpires"}, "no other alert", 60)

        server.run("bucket", "quota", "rotten", "--bytes", "5001")
        assert error_of(s3.put_object, Bucket="rotten", Key="more", Body=b"b" * 6_000)[1] == "QuotaExceeded"
        prometheus.wait_fires("RingfortQuotaAlmostFull", "RingfortQuotaRefuses")
        for expression in dashboard_expressions():
            for variable, value in {"$instance": ".*", "$__rate_interval": "1m"}.items():
                expression = expression.replace(variable, value)
            assert expression.startswith("label_values") or "result" in prometheus.ask("query?" + urlencode({"query": expression}))

        (folder,) = {path.parent for path in server.data.rglob("segment-*")}
        (row,) = [record for record in Disk(folder).rows().values() if record.body().endswith(b"a" * 5_000)]
        with open(row.path, "r+b") as file:
            file.seek(row.end - 100)
            file.write(b"b")
        server.run("verify")
        prometheus.wait_fires("RingfortDamageFound", "RingfortDamageRemains")

        server.process.terminate()
        server.process = server.made("--disk-reserve-mib", 1 << 30)
        server.start()
        prometheus.wait_fires("RingfortDiskFull")
    finally:
        prometheus.stop()


@pytest.fixture(scope="module")
def cluster_and_prometheus(tmp_path_factory):
    settings = {"RINGFORT_GC_INTERVAL": "1s", "RINGFORT_TOMBSTONE_AGE": "1s", "RINGFORT_SLOW_AFTER": "5s"}
    cluster = Cluster(gateways=1, settings={**FEW_PARTITIONS, **settings})
    targets = None
    try:
        cluster.start()
        admins = [*cluster.node_admin, *cluster.gateway_admin]
        targets = Prometheus(tmp_path_factory.mktemp("cluster") / "prometheus", admins, cluster.admin_token)
        targets.start()
        yield cluster, targets
    finally:
        if targets:
            targets.stop()
        cluster.stop()


def put(cluster, key="key"):
    s3 = s3_client(cluster.endpoints[0], cluster.keys, retries={"max_attempts": 0}, read_timeout=20)
    try:
        s3.put_object(Bucket="alerts", Key=key, Body=b"1")
    except (ClientError, BotoCoreError) as error:
        return error
    return None


def test_alerts_of_a_disk(cluster_and_prometheus):
    cluster, prometheus = cluster_and_prometheus
    s3_client(cluster.endpoints[0], cluster.keys).create_bucket(Bucket="alerts")
    wait_until(lambda: prometheus.firing() == set(), "a healthy cluster without alerts", 60)

    def fires(name):
        # A disk that nobody writes to has no fault.
        put(cluster)
        return name in prometheus.firing()

    for name, fault in (
        ("RingfortDiskSlow", lambda pid: SlowSyncs(pid, 0.3)),
        ("RingfortDiskClosed", lambda pid: BadSyncs(pid, "error=EIO")),
    ):
        syncs = fault(cluster.nodes[2].pid)
        try:
            wait_until(lambda name=name: fires(name), name, 60)
        finally:
            syncs.end()


def test_alerts_of_lost_nodes(cluster_and_prometheus):
    cluster, prometheus = cluster_and_prometheus
    s3 = s3_client(cluster.endpoints[0], cluster.keys)
    s3.create_bucket(Bucket="alerts-of-nodes")
    # Each deletion is collected by one node, which must not be the one that is away.
    keys = [f"key-{i}" for i in range(12)]
    for key in keys:
        s3.put_object(Bucket="alerts-of-nodes", Key=key, Body=b"1")
    cluster.nodes[2].kill()
    # What is deleted while all replicas are there is soon forgotten.
    for key in keys:
        s3.delete_object(Bucket="alerts-of-nodes", Key=key)
    prometheus.wait_fires("RingfortProcessDown", "RingfortReplicasMissing", "RingfortGarbageWaits", "RingfortProblem")
    wait_until(lambda: not {"RingfortUnavailable", "RingfortRequestsFail"} & prometheus.firing(), "no alert of an outage", 90)
    cluster.nodes[1].kill()
    prometheus.wait_fires("RingfortUnavailable")
    wait_until(lambda: put(cluster) and "RingfortRequestsFail" in prometheus.firing(), "RingfortRequestsFail", 60)
