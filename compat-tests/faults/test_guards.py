"""Ordinary mistakes of an operator: deleted lock files, a command run as root, and a low limit on open files."""

import os
import re
import shutil
import socket
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness.store import Store

NOBODY = 65534


def write_and_read(store, key):
    body = os.urandom(300_000)
    s3 = store.s3()
    s3.create_bucket(Bucket=key)
    s3.put_object(Bucket=key, Key=key, Body=body)
    assert s3.get_object(Bucket=key, Key=key)["Body"].read() == body
    return body


def launch_through(store, *launcher):
    store.process.argv[:1] = store.process.restart_argv[:1] = [str(word) for word in launcher]


@pytest.fixture
def stores():
    """Makes servers in one folder that every user can reach."""
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        os.chmod(folder, 0o777)

        def make(*disks):
            store = Store(Path(folder), disks, more=["--partitions", "16"])
            stack.callback(store.process.kill)
            return store

        yield make


def test_deleted_lock_files_let_no_second_process_in(stores):
    first = stores("a", "b", "c").start()
    for path in list(first.folder.rglob("lock")):
        path.unlink()
    code, log = stores("a", "b", "c").refuses_to_start()
    assert code == 2 and "in use by another process" in log
    write_and_read(first, "after")


@pytest.mark.skipif(os.geteuid() != 0, reason="it needs root")
def test_root_leaves_a_store_to_its_user(stores):
    service = stores("a", "b", "c")
    binary = shutil.copy(service.binary, service.folder)
    launch_through(service, "setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", binary)
    service.start().stop()
    for path in list(service.folder.rglob("lock")):
        path.unlink()

    as_root = stores("a", "b", "c").start()
    body = write_and_read(as_root, "root")
    as_root.stop()
    for command in (["node", "rebuild-index"], ["cluster", "restore", "--atomic"]):
        subprocess.run([binary, *command, "--data", service.data], check=True)
    assert [path for disk in service.disks for path in disk.rglob("*") if path.stat().st_uid != NOBODY] == []
    assert service.start().s3().get_object(Bucket="root", Key="root")["Body"].read() == body


@pytest.mark.skipif(os.geteuid() != 0, reason="it needs root")
def test_a_start_says_how_to_take_files_back_from_root(stores):
    service = stores("with space")
    binary = shutil.copy(service.binary, service.folder)
    launch_through(service, "setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", binary)
    service.start().stop()
    for pattern in ("anchor", "admin-token", "*"):
        for path in service.data.rglob(pattern):
            os.chown(path, 0, 0)
        code, log = service.refuses_to_start()
        assert code != 0
        subprocess.run(re.findall("`(chown [^`]*)`", log.rpartition("=== start")[2])[-1], shell=True, check=True)
        service.start().stop()


def test_idle_connections_cannot_use_up_the_open_files(stores):
    store = stores("a", "b", "c")
    launch_through(store, "prlimit", "--nofile=256", store.binary)
    store.start().process.log_with("ulimit -n")
    with ExitStack() as stack:
        for address in (store.endpoint, store.admin):
            host, port = address.split(":")
            connections = [stack.enter_context(socket.create_connection((host, int(port)), 60)) for _ in range(300)]
            assert connections[0].recv(1) == b"", "the oldest connection is evicted"
        write_and_read(store, "crowded")
        assert store.is_ready()
        assert len(os.listdir(f"/proc/{store.process.pid}/fd")) < 200
