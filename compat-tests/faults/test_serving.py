"""`doctor` has a problem while clients cannot use the store, and none after the cure."""

import os
import selectors
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError
from harness.clients import s3_client
from harness.cluster import Cluster
from harness.incidents import faked_clock, without_inodes
from harness.process import wait_until
from harness.slow import SmallDisk
from harness.store import Store


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    store = Store(tmp_path)
    yield store
    store.process.kill()


@pytest.fixture
def small(store: Store) -> Iterator[Path]:
    disk = SmallDisk(store.folder, 512)
    yield disk.folder
    store.process.kill()
    disk.unmount()


@pytest.fixture
def pair() -> Iterator[Cluster]:
    cluster = Cluster(nodes=1, gateways=1, replicas=1, settings={"RINGFORT_PARTITIONS": "16"}).start()
    yield cluster
    cluster.stop()


def report(of: Store | Cluster) -> Any:
    if isinstance(of, Store):
        return of.ringfort("doctor", codes=(0, 1))
    return of.run("doctor", "--json", "--data", of.folder / "n1", codes=(0, 1))


def problems(of: Store | Cluster) -> dict[str, str]:
    """Without the room on this machine's own disk."""
    return {it["code"]: it["what"] for it in report(of)["findings"] if it["is_problem"] and it["code"] != "disk-nearly-full"}


def await_problem(of: Store | Cluster, code: str) -> str:
    return str(wait_until(lambda: problems(of).get(code), code, 30, 1))


def await_served(of: Store | Cluster) -> None:
    wait_until(lambda: report(of)["claims"][0]["state"] == "confirmed" and not problems(of), "no problems", 30, 1)


@pytest.mark.parametrize(("clock", "words"), [("@1970-01-02 00:00:00", "is not set"), ("+1h", "this machine's shows")])
def test_a_server_with_a_wrong_clock_is_critical(store: Store, clock: str, words: str) -> None:
    store.process.env = {**os.environ, **faked_clock(clock)}
    with pytest.raises(ClientError, match="RequestTimeTooSkewed"):
        store.start().s3().list_buckets()
    assert words in problems(store)["clock-wrong"] and report(store)["state"] == "critical"


def test_five_kills_are_a_problem_and_restarts_are_none(store: Store) -> None:
    for _ in range(5):
        store.start().process.kill()
    assert "5 times" in problems(store.start())["process-crashing"]
    store.stop()
    assert "process-crashing" not in problems(store.start())


@pytest.mark.long
def test_large_writes_that_find_no_inode_are_a_problem(store: Store, small: Path) -> None:
    s3 = s3_client(f"http://{store.endpoint}", store.start().keys(), retries={"total_max_attempts": 1})
    s3.create_bucket(Bucket="data")
    await_served(store)

    def problems_after_a_write() -> dict[str, str]:
        with suppress(ClientError):
            s3.put_object(Bucket="data", Key="large", Body=bytes(3 << 20))
        return problems(store)

    with without_inodes(small):
        assert "no free inodes" in await_problem(store, "folder-unwritable")
        assert "disks are full" in wait_until(lambda: problems_after_a_write().get("requests-failing"), "the writes", 30, 2)
    wait_until(lambda: not problems_after_a_write(), "no problems", 30, 2)


@pytest.mark.long
def test_a_full_folder_and_its_failing_job_are_problems(tmp_path: Path) -> None:
    system = SmallDisk(tmp_path / "n1", 8)
    cluster = Cluster(nodes=1, gateways=1, replicas=1, folder=tmp_path, disks=2, settings={"RINGFORT_PARTITIONS": "16"})
    try:
        s3 = s3_client(cluster.start().endpoints[0], cluster.keys)
        s3.create_bucket(Bucket="data")

        def failing_job() -> str | None:
            with suppress(OSError), open(system.folder / "other", "ab") as file:
                file.write(bytes(8 << 20))
            s3.put_object(Bucket="data", Key="key", Body=b"")
            return problems(cluster).get("job-failing")

        assert "store-horizons" in wait_until(failing_job, "the job", 60, 3)
        assert "is full" in problems(cluster)["folder-unwritable"]
        (system.folder / "other").unlink()
        await_served(cluster)
    finally:
        cluster.stop()
        system.unmount()


@pytest.mark.long
def test_an_expired_certificate_is_a_problem_until_it_is_renewed(pair: Cluster) -> None:
    gateway, key, certificate = pair.gateways[0], pair.folder / "key", pair.folder / "crt"

    def issue(clock: str) -> None:
        words = "openssl req -x509 -newkey rsa:2048 -nodes -days 90 -subj /CN=s3 -addext subjectAltName=DNS:s3.test"
        subprocess.run([*words.split(), "-keyout", key, "-out", certificate], env={**os.environ, **faked_clock(clock)}, check=True)

    issue("-91d")
    gateway.terminate()
    gateway.restart_argv += ["--tls-cert", str(certificate), "--tls-key", str(key)]
    gateway.start()
    await_problem(pair, "certificate-invalid")
    issue("-85d")
    await_served(pair)
    assert "certificate-expiring" in [it["code"] for it in report(pair)["findings"]]


@pytest.mark.long
def test_a_stopped_gateway_is_not_missed_but_s3_is(pair: Cluster) -> None:
    pair.gateways[0].terminate()
    await_problem(pair, "s3-not-served")
    assert list(problems(pair)) == ["s3-not-served"]
    pair.restart(pair.gateways[0])
    await_served(pair)


@pytest.mark.long
def test_a_removed_node_that_starts_again_is_a_problem(pair: Cluster) -> None:
    node = pair.join_node("n2")
    pair.wait_node_ready(1)
    pair.admin("layout", "apply", "--yes", "--remove", "n2")
    await_served(pair)
    node.terminate()
    node.start()
    await_problem(pair, "removed-node-running")
    node.terminate()
    await_served(pair)


@pytest.mark.parametrize("seconds", [0, pytest.param(25, marks=pytest.mark.long)])
def test_strangers_who_never_finish_their_forms_leave_room_for_clients(store: Store, seconds: int) -> None:
    host, port = store.start().endpoint.split(":")
    head = b"POST / HTTP/1.1\r\nHost: s3\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 9999\r\n\r\nAction="
    with ExitStack() as stack, selectors.DefaultSelector() as answers:
        for _ in range(520):
            stranger = stack.enter_context(socket.create_connection((host, int(port))))
            stranger.sendall(head)
            answers.register(stranger, selectors.EVENT_READ, stranger)
        (first, _), *_ = wait_until(lambda: answers.select(0), "a refusal", 30)
        assert first.data.recv(12) == b"HTTP/1.1 503"
        store.s3().create_bucket(Bucket="served")
        # The fault lasts longer than failures need to become a finding. The forms trickle in just fast enough.
        for _ in range(seconds):
            with socket.create_connection((host, int(port))) as another:
                another.sendall(head)
                assert another.recv(12) == b"HTTP/1.1 503"
            for key in answers.get_map().values():
                with suppress(OSError):
                    key.data.send(b"x" * 300)
            time.sleep(1)
        assert "requests-failing" not in problems(store)
