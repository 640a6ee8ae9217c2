"""What 0.5.0 stored at feature level 5: aligned indexes, an index in another folder, a pinned backup, the rule for leading slashes,
a rotated first key, a site's snapshot schedule, and ACLs at a follower.

`main1` to `main3` are the disks of one server with the code 2+1, which was killed. `other` follows that server, and has its index in
`ssd`. `backup1` to `backup3` were copied from the running server while it was pinned, before the sites were paired.
"""

import hashlib
import os
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness.clients import error_of, s3_client
from harness.cluster import Keys
from harness.ports import STORED_LEVEL5_PORTS, stored_ports
from harness.process import wait_until
from harness.store import Store

STORED = Path(__file__).resolve().parents[2] / "tests" / "stored"
MAIN_DISKS = ("main1", "main2", "main3")
BACKUP_DISKS = ("backup1", "backup2", "backup3")
FORMER_SECRET = "formersecret0000"
# The objects in the bucket `data` at the time of the pin.
SIZES = {"empty": 0, "small": 900, "slash": 40, "public": 50, "sealed": 3000, "coded": 300_000}
PINNED_BODIES = {key: hashlib.shake_128(key.encode()).digest(size) for key, size in SIZES.items()}
ALL_BODIES = PINNED_BODIES | {"after-the-pin": b"later"}

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    with tarfile.open(STORED / "c61ef3c5.tar.xz") as packed:
        packed.extractall(tmp_path, filter="data")
    return tmp_path


@pytest.fixture
def sites(folder: Path) -> Iterator[tuple[Store, Store]]:
    """The leader and its follower, both running."""
    main = Store(folder, MAIN_DISKS, port=STORED_LEVEL5_PORTS["main"])
    other = Store(folder, ["other"], ["--index-dir", folder / "ssd"], STORED_LEVEL5_PORTS["other"])
    with stored_ports("c61ef3c5"), ExitStack() as stack:
        for store in (other, main):
            stack.callback(store.process.terminate)
            store.start()
        yield main, other


def run_in(folder: Path, *words: str) -> None:
    done = subprocess.run([os.environ["RINGFORT_BIN"], *words], cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def check_contents(store: Store, bodies: dict[str, bytes]) -> None:
    """Checks that the store has exactly these objects, and has kept its rule for slashes, an ACL and the rotation of its key."""
    s3 = store.s3()
    listed = [it["Key"] for it in s3.list_objects_v2(Bucket="data")["Contents"]]
    assert {key: s3.get_object(Bucket="data", Key=key)["Body"].read() for key in listed} == bodies
    assert s3.get_object(Bucket="data", Key="/slash")["Body"].read() == bodies["slash"]

    grants = s3.get_object_acl(Bucket="data", Key="public")["Grants"]
    assert [it["Permission"] for it in grants if "AllUsers" in it["Grantee"].get("URI", "")] == ["READ"]

    former = s3_client(f"http://{store.endpoint}", Keys(store.keys().access_key, FORMER_SECRET))
    assert error_of(former.list_buckets) == (403, "SignatureDoesNotMatch")


def has_snapshots(store: Store) -> bool:
    return bool(store.ringfort("snapshot", "list", "data")["snapshots"])


@pytest.mark.parametrize("is_raised", [False, True], ids=["as-stored", "raised"])
def test_both_sites_open_whole_and_switch(sites: tuple[Store, Store], is_raised: bool) -> None:
    main, other = sites
    if is_raised:
        for store in sites:
            store.raise_level()
            store.stop()
            store.start()

    for store in sites:
        check_contents(store, ALL_BODIES)
    # This bucket's quota is one object, which the stored sums of the indexes already count.
    assert error_of(main.s3().put_object, Bucket="local-full", Key="second")[1] == "QuotaExceeded"
    assert has_snapshots(other)
    assert not has_snapshots(main)

    wait_until(lambda: main.run("replication", "failover", "--all").returncode == 0, "the switch of sites", 90)
    other.s3().put_object(Bucket="data", Key="new", Body=b"switched")
    other.ringfort("replication", "show", "data", "--wait")
    check_contents(main, ALL_BODIES | {"new": b"switched"})
    wait_until(lambda: has_snapshots(main), "a scheduled snapshot at the new follower", 90)


def test_the_backup_restores_to_its_pin(folder: Path) -> None:
    run_in(folder, "cluster", "restore", "--to-pin", *(f"--data={disk}" for disk in BACKUP_DISKS))
    store = Store(folder, BACKUP_DISKS)
    try:
        check_contents(store.start(), PINNED_BODIES)
        assert store.ringfort("status", codes=(0, 1))["features"]["level"] == 6
    finally:
        store.process.terminate()


def test_auto_restores_the_backup_at_level_6_and_holds_deletions(folder: Path) -> None:
    run_in(folder, "cluster", "restore", "--auto", "--raise-level", *(f"--data={disk}" for disk in BACKUP_DISKS))
    store = Store(folder, BACKUP_DISKS)
    try:
        check_contents(store.start(), PINNED_BODIES)
        assert store.ringfort("status", codes=(0, 1))["features"]["level"] == 6
        assert "deletions-held" in {it["code"] for it in store.ringfort("doctor", codes=(0, 1))["findings"]}
    finally:
        store.process.terminate()


def test_extract_reads_every_body(folder: Path) -> None:
    run_in(folder, "extract", "--to", "files", *(f"--disk={disk}" for disk in MAIN_DISKS))
    assert {it.name: it.read_bytes() for it in (folder / "files/objects/data").iterdir()} == ALL_BODIES
