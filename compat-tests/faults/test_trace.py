"""`ringfort trace`, the findings about slow disks and links, and the targets of the audit log."""

import json
import os
import re
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from botocore.exceptions import ClientError
from harness.brokers import PASSWORD, USER, Nats
from harness.events import Webhook
from harness.peers import program
from harness.process import wait_until
from harness.slowness import FAULTS, slow_cluster
from harness.store import Store


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store]:
    store = Store(tmp_path_factory.mktemp("trace"), more=("--bucket", "photos")).start()
    yield store
    store.stop()


def main_wait(totals: dict[str, Any]) -> str:
    return str(max(totals["spent_us"], key=totals["spent_us"].get))


def watch(stack: ExitStack, store: Store, *words: str) -> Any:
    argv = [store.binary, "trace", "--for", "60s", "--data", store.data, *words]
    trace: Any = stack.enter_context(subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True))
    stack.callback(trace.kill)
    assert re.match(r"watching \w", trace.stderr.readline())
    return trace.stdout


def test_filters_select_requests_and_names_stay_text(store: Store) -> None:
    s3 = store.s3()
    with ExitStack() as stack:
        lines = watch(stack, store, "--bucket", "photos", "--key", "a", "--status", "4xx", "--caller", "root")
        s3.put_object(Bucket="photos", Key="a")
        for bucket, key in [("other", "a"), ("photos", "b"), ("photos", "a\n\x1b[2J\x9b")]:
            with pytest.raises(ClientError) as refused:
                s3.get_object(Bucket=bucket, Key=key)
        assert r"404 GetObject photos/a\n\u{1b}[2J" in lines.readline()
    assert store.ringfort("trace", refused.value.response["ResponseMetadata"]["RequestId"])["code"] == "NoSuchKey"
    assert r"[2J\u009b" in store.run("trace", "--recent").stdout
    assert store.run("trace", "0000").returncode == 1
    assert "such as 503" in store.run("trace", "--status", "bad").stderr


def test_a_slow_download_shows_while_it_runs_and_without_its_signature(store: Store) -> None:
    s3, size = store.s3(), 24 << 20
    s3.put_object(Bucket="photos", Key="large", Body=bytes(size))
    url = urlsplit(s3.generate_presigned_url("get_object", {"Bucket": "photos", "Key": "large"}))
    with ExitStack() as stack, socket.create_connection(("127.0.0.1", url.port)) as client:
        lines = watch(stack, store, "--key", "large", "--json")
        client.sendall(f"GET {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\nConnection: close\r\n\r\n".encode())
        client.recv(1)
        time.sleep(6)  # The fault.
        while client.recv(1 << 20):
            pass
        assert json.loads(lines.readline())["status"] == 0
        ended = next(it for it in map(json.loads, lines) if it["status"])
    assert ended["totals"]["bytes"] == size and ended["totals"]["spent_us"]["client"] > 3e6
    assert url.query.rpartition("=")[2] not in str(ended)
    assert store.process.log_with("a request was slow")


@pytest.mark.long
def test_mc_prints_the_hint(store: Store, tmp_path: Path) -> None:
    env = {"HOME": str(tmp_path), "MC_HOST_own": f"http://someone:anysecret@{store.endpoint}"}
    done = subprocess.run([program("mc"), "admin", "trace", "own"], env=env, capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and "use `ringfort trace`" in done.stdout


@pytest.mark.parametrize("is_minio", [False, True])
def test_the_audit_log_outlasts_an_outage_of_its_target(tmp_path: Path, is_minio: bool) -> None:
    hook = Webhook(tmp_path)
    flags = ("--certs-dir", tmp_path) if is_minio else ("--audit-target", "siem")
    store = Store(tmp_path, more=(*flags, "--bucket", "photos", "--log-level", "warn"))
    variables = {"ENABLE": "on", "ENDPOINT": hook.url, "AUTH_TOKEN": "sesame"}
    store.process.env = {**os.environ, **{f"MINIO_AUDIT_WEBHOOK_{name}_one": value for name, value in variables.items()}}

    def is_reported() -> bool:
        report = store.run("doctor").stdout
        assert "secret-path" not in report
        return "audit-target-failing" in report

    with ExitStack() as stack:
        stack.callback(store.start().process.kill)
        store.ringfort("target", "create", "siem", hook.url, "--skip-test")
        store.s3().put_object(Bucket="photos", Key="during")
        wait_until(is_reported, "a finding", 60, 3)
        hook.start()
        stack.callback(hook.process.kill)
        wait_until(lambda: not is_reported(), "its end", 60, 1)
        store.s3().delete_objects(Bucket="photos", Delete={"Objects": [{"Key": "last"}]})
        store.stop()
    records = {(it["message"]["message"], it["message"].get("key")) for it in hook.requests()}
    assert records >= {("request", "during"), ("entry", "last"), ("change", None), ("admin", None)}
    assert {it["headers"].get("authorization") for it in hook.requests()} == {"sesame" if is_minio else None}


@pytest.mark.long
def test_a_broker_gets_the_audit_log_across_its_restart(tmp_path: Path) -> None:
    broker, password = Nats(tmp_path), tmp_path / "password"
    store = Store(tmp_path, more=("--audit-target", "siem", "--bucket", "photos"))
    password.write_text(PASSWORD)
    login = ("--user", USER, "--password-file", password, "--target-ca-file", broker.certificates.authority)
    sent: set[str] = set()

    def write() -> None:
        s3 = store.s3()
        sent.update(s3.put_object(Bucket="photos", Key=str(it))["ResponseMetadata"]["RequestId"] for it in range(20))

    def has_all() -> bool:
        return sent <= {it.get("request_id") for it in broker.messages()}

    with ExitStack() as stack:
        stack.callback(broker.stop)
        broker.start()
        broker.prepare()
        stack.callback(store.start().process.kill)
        store.ringfort("target", "create", "siem", broker.url, *login, *broker.destination)
        write()
        wait_until(has_all, "every record", 60, 1)
        broker.process.terminate(60)
        write()
        wait_until(lambda: "audit-target-failing" in store.run("doctor").stdout, "a finding", 60, 3)
        broker.start()
        wait_until(has_all, "the records of the outage", 60, 1)


@pytest.mark.long
@pytest.mark.parametrize("fault", FAULTS)
def test_one_command_names_the_cause(fault: str, tmp_path: Path) -> None:
    with slow_cluster(fault, tmp_path) as cluster:
        if fault in ("disk", "link"):

            def report() -> str:
                at = ("--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token)
                text = json.dumps(cluster.run("doctor", "--json", *at, codes=(0, 1)))
                return text if "node n2 is slow" in text else ""

            # After a brief shortage of CPU time, `processors-busy` hides a slow link for a minute.
            text = wait_until(report, "a finding", 180, 5)
            assert ("of node n2 is slow" in text, "network to node n2" in text) == (fault == "disk", fault == "link")
            assert any("ringfort_peer_calls_total" in it and 'peer="n2"' in it for it in cluster.metrics(cluster.gateways[0]))
            return
        sums = cluster.admin("trace", "--by", "key" if fault == "key" else "caller")["sums"]
        if fault == "tenant":
            assert sums["lab/app"]["bytes"] > 2 * sums["shop/app"]["bytes"]
        else:
            name, wait = {"vault": ("shop/app", "key_store"), "client": ("lab/app", "client"), "key": ("lab/state.json", "same_key")}[fault]
            assert main_wait(sums[name]) == wait, sums
