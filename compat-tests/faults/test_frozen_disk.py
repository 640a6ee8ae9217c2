"""One of a young store's three file systems freezes at a random moment, under light load. The other two must keep serving.

Each run prints its seed. RINGFORT_FREEZE_SEED repeats the moment, and the requests of each client.
"""

import json
import os
import random
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest
from harness.clients import s3_client
from harness.cluster import http_status
from harness.process import wait_until
from harness.store import Store

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount and freeze file systems")

DISKS = ("a", "b", "c")
CLIENTS = 2
YOUNG_SECONDS = 20
# A disk that takes no writes begins a checkpoint within a minute. In a young store, that checkpoint resizes the index.
FROZEN_SECONDS = 70


def run(*argv):
    subprocess.run(argv, check=True)


@pytest.fixture
def store(tmp_path):
    with ExitStack() as undo:
        for name in DISKS:
            image, mount = tmp_path / f"{name}.img", tmp_path / name
            mount.mkdir()
            run("truncate", "--size", "2G", image)
            undo.callback(image.unlink)
            run("mkfs.ext4", "-q", image)
            run("mount", "-o", "loop,noinit_itable", image, mount)
            undo.callback(run, "umount", mount)
        made = Store(tmp_path, [f"{name}/data" for name in DISKS])
        undo.callback(made.process.kill)
        yield made.start()


@contextmanager
def frozen(mount):
    assert mount.is_mount()
    run("fsfreeze", "--freeze", mount)
    try:
        yield
    finally:
        run("fsfreeze", "--unfreeze", mount)


def use(s3, bucket, rng, stop):
    """Sends requests until `stop` is set, checks each response, and returns their number."""
    s3.create_bucket(Bucket=bucket)
    stored, count = {}, 0
    while not stop.wait(rng.uniform(0, 0.2)):
        count += 1
        key = f"k{rng.randrange(60)}"
        where = {"Bucket": bucket, "Key": key}
        action = rng.choice(["put", "get", "get", "head", "delete", "list", "bucket"]) if key in stored else "put"
        if action == "put":
            stored[key] = rng.randbytes(rng.choice([0, 3_000, 3_000, 400_000]))
            s3.put_object(**where, Body=stored[key])
        elif action == "get":
            assert s3.get_object(**where)["Body"].read() == stored[key]
        elif action == "head":
            assert s3.head_object(**where)["ContentLength"] == len(stored[key])
        elif action == "delete":
            s3.delete_object(**where)
            del stored[key]
        elif action == "list":
            assert [it["Key"] for it in s3.list_objects_v2(Bucket=bucket)["Contents"]] == sorted(stored)
        elif rng.random() < 0.2:
            s3.create_bucket(Bucket=f"{bucket}-{count}")
            s3.delete_bucket(Bucket=f"{bucket}-{count}")
    return count


def hung_disks(store):
    """The disks that `doctor` calls hung. It names them by their ids."""
    findings = [json.dumps(it) for it in store.ringfort("doctor", codes=(0, 1))["findings"]]
    opened = re.findall(r"opened a disk disk=(\w+) folder=(\S+)", store.process.log_path.read_text())
    named = [folder for disk, folder in opened if any("the disk hangs" in it and disk in it for it in findings)]
    return [disk for disk in store.disks if any(it.startswith(str(disk)) for it in named)]


@pytest.mark.parametrize("trial", range(20))
def test_no_request_fails_and_doctor_names_the_disk(store, trial):
    seed = int(os.environ.get("RINGFORT_FREEZE_SEED") or random.randrange(1 << 32))
    # Most moments are early, while the store still sets itself up.
    moment = YOUNG_SECONDS * random.Random(seed).random() ** 2
    disk = store.disks[trial % len(DISKS)]
    print(f"RINGFORT_FREEZE_SEED={seed}: disk {disk.parent.name} freezes after {moment:.2f} s")

    s3 = s3_client(f"http://{store.endpoint}", store.keys(), retries={"total_max_attempts": 1})
    stop = threading.Event()
    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(use, s3, f"client-{it}", random.Random(f"{seed}/{it}"), stop) for it in range(CLIENTS)]
        try:
            time.sleep(moment)
            with frozen(disk.parent):
                for _ in range(FROZEN_SECONDS // 5):
                    time.sleep(5)
                    assert http_status(f"http://{store.endpoint}/health/live") == 200
                    assert http_status(f"http://{store.admin}/health/ready") == 200
                assert hung_disks(store) == [disk], store.run("doctor").stdout
            wait_until(lambda: not hung_disks(store), "the disk's return", 30, 1)
        finally:
            stop.set()
        print(sum(it.result() for it in clients), "requests")

    store.stop()
    assert "panicked at" not in store.process.log_path.read_text(), store.process.log_tail()
