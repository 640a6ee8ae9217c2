"""What lies around a process fails: the sink of its log, or its clock."""

import glob
import http.client
import json
import os
import signal
import subprocess
import urllib.request
from contextlib import closing

import pytest
from harness.clients import s3_client
from harness.process import wait_until
from harness.store import Store


@pytest.fixture
def store(tmp_path):
    store = Store(tmp_path, more=["--log-format", "json"])
    yield store
    store.process.kill()


def start(process, stderr, stdout=subprocess.DEVNULL):
    process.popen = subprocess.Popen(process.restart_argv, stdout=stdout, stderr=stderr, env=process.env)


def make_lines(store, count):
    """Requests whose audit records have more than 1 KiB each. A pipe holds 64 KiB."""
    with closing(http.client.HTTPConnection(store.endpoint, timeout=60)) as connection:
        for number in range(count):
            connection.request("GET", f"/nowhere/{number}/{'k' * 1000}")
            answer = connection.getresponse()
            assert answer.read() and answer.status in (403, 404)


def log_findings(admin, token):
    request = urllib.request.Request(f"http://{admin}/admin/v1/doctor", headers={"Authorization": f"Bearer {token}"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as answer:
        return [it for it in json.load(answer)["findings"] if it["code"].startswith("log-")]


def log_codes(store):
    return [it["code"] for it in log_findings(store.admin, (store.data / "admin-token").read_text().strip())]


def test_a_late_reader_gets_every_line_at_a_stop(store):
    start(store.process, subprocess.PIPE)
    store.wait_ready()
    make_lines(store, 200)
    store.process.send(signal.SIGTERM)
    lines = [json.loads(it) for it in store.process.popen.communicate()[1].splitlines()]
    assert [int(it["path"].split("/")[2]) for it in lines if it["message"] == "request"] == list(range(200))
    assert "stopped" in [it["message"] for it in lines] and store.process.wait(60) == 0


def test_a_full_device_stops_nothing_and_changes_no_exit_code(store):
    with open("/dev/full", "w") as full:
        start(store.process, full, full)
        store.wait_ready()
        make_lines(store, 3)
        wait_until(lambda: log_codes(store) == ["log-failing"], "a problem", 30)
        store.stop()
        assert subprocess.run([*store.process.argv, "--kms-key-file", store.folder / "none"], stderr=full).returncode == 2


def test_a_new_reader_learns_of_the_gap(store):
    os.mkfifo(pipe := store.folder / "log")
    with open(pipe, "r+b", buffering=0), open(pipe, "w") as sink:
        start(store.process, sink)
    store.wait_ready()
    make_lines(store, 3)
    wait_until(lambda: log_codes(store) == ["log-failing"], "a problem", 30)
    with open(pipe) as reader:
        notice = next(it for it in map(json.loads, reader) if it["message"] == "log lines were dropped")
        assert notice["lines"] > 0 and "Broken pipe" in notice["cause"]
        wait_until(lambda: log_codes(store) == ["log-lines-dropped"], "a note", 30)


def test_a_stalled_reader_is_reported_and_does_not_prevent_the_stop(store):
    start(store.process, subprocess.PIPE)
    store.wait_ready()
    make_lines(store, 200)
    wait_until(lambda: log_codes(store) == ["log-failing"], "a problem", 30)
    store.process.send(signal.SIGTERM)
    assert store.process.wait(30) == 0


def test_a_cluster_reports_the_log_of_each_process_everywhere(own_cluster):
    cluster = own_cluster
    for process in (cluster.nodes[1], cluster.gateways[0]):
        process.kill()
        with open("/dev/full", "w") as full:
            start(process, full)
        cluster.wait_all_ready()
        assert cluster.metric(process, "ringfort_log_dropped_lines_total") > 0
    admins = [*cluster.node_admin, *cluster.gateway_admin]
    wait_until(lambda: all(len(log_findings(it, cluster.admin_token)) == 2 for it in admins), "both problems", 60)


def test_a_cluster_takes_back_a_node_that_boots_in_1970(own_cluster, tmp_path):
    libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    if not libraries:
        pytest.skip("needs libfaketime")
    cluster, node, clock = own_cluster, own_cluster.nodes[2], tmp_path / "clock"
    clock.write_text("@1970-01-01 00:00:05")
    faked = {"FAKETIME_TIMESTAMP_FILE": str(clock), "FAKETIME_CACHE_DURATION": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    node.kill()
    node.env = {**node.env, **faked, "LD_PRELOAD": libraries[0], "TZ": "UTC"}
    node.start()

    def clock_is_reported():
        assert node.is_alive, node.log_tail()
        asked = ("--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token)
        return any("clock" in it["code"] for it in cluster.run("doctor", "--json", *asked, codes=(0, 1))["findings"])

    wait_until(clock_is_reported, "the wrong clock", 60)
    s3 = s3_client(cluster.endpoints[1], cluster.keys)
    s3.create_bucket(Bucket="early")
    (tmp_path / "set").write_text("+0")
    (tmp_path / "set").replace(clock)
    wait_until(lambda: not clock_is_reported() and cluster.is_whole(), "the node", 60)
    cluster.nodes[0].kill()
    s3.put_object(Bucket="early", Key="key", Body=b"body")
    assert s3.get_object(Bucket="early", Key="key")["Body"].read() == b"body"
