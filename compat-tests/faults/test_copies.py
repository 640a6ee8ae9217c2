"""The copies that people make of a store on one disk. Each is repeated to the same place, and the last must restore exactly."""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from botocore.exceptions import ClientError
from harness.clients import s3_client
from harness.cluster import Keys
from harness.made import made_bytes
from harness.process import wait_until
from harness.store import Store

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")

# Deletions leave no trace after seconds, as they do after a day by default.
FLAGS = ("--partitions", "16", "--tombstone-age", "1s", "--gc-interval", "1s")
# These run in the test's folder. The store is `live/data`, and its copy ends up as `copy/data`.
RESTIC = "RESTIC_PASSWORD=test restic --quiet --no-cache --repo ../repo"
TOOLS = {
    "cp": "cp -a live/data copy/",
    "tar": "tar -C live -cSf copy.tar data && tar -C copy -xf copy.tar",
    "restic": f"cd live && {{ test -d ../repo || {RESTIC} init; }} && {RESTIC} backup data && {RESTIC} restore latest --target ../copy",
    # 24: a running process has renamed a small file.
    "rsync": "rsync -a live/data copy/ || test $? = 24",
    "rsync-delete": "rsync -a --delete live/data copy/",
    "snapshot": "btrfs subvolume snapshot -r live/data live/snapshot && rsync -a live/snapshot/ copy/data && "
    "btrfs subvolume delete live/snapshot",
}
CASES = [
    ("cp", "stopped"),
    *(pytest.param(it, "stopped", marks=pytest.mark.long) for it in ("tar", "restic", "rsync", "rsync-delete")),
    pytest.param("rsync", "pinned", marks=pytest.mark.long),
    pytest.param("snapshot", "running", marks=pytest.mark.long),
]


def shell(folder: Path, line: str) -> None:
    done = subprocess.run(line, shell=True, cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def ringfort(*words: object, code: int = 0) -> str:
    done = subprocess.run([os.environ["RINGFORT_BIN"], *map(str, words)], capture_output=True, text=True)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout or done.stderr


def segments(store: Store) -> set[str]:
    return {it.name for it in store.data.glob("disk1/segment-*")}


def contents(s3: Any) -> dict[str, bytes]:
    keys = [it["Key"] for it in s3.list_objects_v2(Bucket="data")["Contents"]]
    return {key: s3.get_object(Bucket="data", Key=key)["Body"].read() for key in keys}


def dropped_rows(store: Store) -> float:
    with urlopen(f"http://{store.admin}/metrics") as answer:
        lines = answer.read().decode().splitlines()
    return sum(float(it.split()[-1]) for it in lines if it.startswith("ringfort_gc_rows_dropped_total"))


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as undo:
        yield undo


def stores(folder: Path, stack: ExitStack) -> tuple[Store, Store]:
    live, copy = Store(folder / "live", more=FLAGS), Store(folder / "copy", more=FLAGS)
    for store in (live, copy):
        store.folder.mkdir(exist_ok=True)
        stack.callback(store.process.kill)
    return live, copy


def mount_btrfs(folder: Path, stack: ExitStack) -> None:
    if os.geteuid() != 0 or not shutil.which("mkfs.btrfs") or not Path("/dev/loop-control").exists():
        pytest.skip("needs root, Btrfs and loop devices")
    shell(folder, "truncate -s 8G image && mkfs.btrfs -q -K image && mkdir live && mount -o loop image live")
    stack.callback(shell, folder, "umount live && rm image")
    shell(folder, "btrfs subvolume create live/data")


def forget(store: Store, doomed: list[str], access_key: str) -> None:
    """Deletes objects and a key. Then overwrites until compaction has dropped every segment that mentions them."""
    s3 = store.s3()
    store.ringfort("key", "delete", access_key)
    s3.delete_objects(Bucket="data", Delete={"Objects": [{"Key": it} for it in doomed]})
    wait_until(lambda: dropped_rows(store) > len(doomed), "the end of the tombstones", 60)
    old = segments(store)

    def churn() -> bool:
        for number in range(50):
            s3.put_object(Bucket="data", Key="busy", Body=made_bytes(number, 30_000))
        return not old & segments(store)

    wait_until(churn, "compaction", 120)


@pytest.mark.parametrize(("tool", "state"), CASES)
def test_the_last_of_repeated_copies_restores_exactly(tmp_path: Path, stack: ExitStack, tool: str, state: str) -> None:
    if tool == "snapshot":
        mount_btrfs(tmp_path, stack)
    live, copy = stores(tmp_path, stack)
    s3 = live.start().s3()
    s3.create_bucket(Bucket="data")
    revoked, kept = (live.ringfort("key", "create") for _ in range(2))
    doomed = [f"doomed/{it}" for it in range(100)]
    for key in doomed:
        s3.put_object(Bucket="data", Key=key, Body=made_bytes(key, 30_000))

    for night in range(2):
        if night:
            forget(live, doomed, revoked["access_key"])
        s3.put_object(Bucket="data", Key=f"large/{night}", Body=made_bytes(night, 300_000), ServerSideEncryption="AES256")
        expected = contents(s3)
        if state == "stopped":
            live.stop()
        elif state == "pinned":
            live.ringfort("backup", "pin", "--for", "1h")
            s3.put_object(Bucket="data", Key="after-the-pin", Body=made_bytes(night, 100))
        shell(tmp_path, TOOLS[tool])
        if state == "stopped":
            live.start()
        elif state == "pinned":
            live.ringfort("backup", "unpin")
    assert tool == "rsync-delete" or min(segments(copy)) not in segments(live)

    versions = json.loads(ringfort("backup", "check", "--json", copy.data))["versions"]
    assert (versions["intact"], versions["intact_bytes"]) == (len(expected), sum(map(len, expected.values())))
    if state != "pinned":
        ringfort("extract", "--disk", copy.data, "--to", tmp_path / "out")
        files = tmp_path / "out/objects/data"
        assert {str(it.relative_to(files)): it.read_bytes() for it in files.rglob("*") if it.is_file()} == expected
    for _ in range(2):
        assert "The copy is whole" in ringfort("cluster", "restore", "--data", copy.data)

    def client(key: dict[str, str]) -> Any:
        return s3_client(f"http://{copy.endpoint}", Keys(key["access_key"], key["secret_key"]))

    copy.start()
    assert contents(client(kept)) == expected
    with pytest.raises(ClientError, match="InvalidAccessKeyId"):
        client(revoked).list_objects_v2(Bucket="data")


def test_a_restore_asks_before_it_undoes_writes_to_the_copy(tmp_path: Path, stack: ExitStack) -> None:
    live, copy = stores(tmp_path, stack)
    s3 = live.start().s3()
    s3.create_bucket(Bucket="data")
    s3.put_object(Bucket="data", Key="old", Body=b"old")
    live.ringfort("backup", "pin", "--for", "1h")
    assert "cluster restore" not in live.run("doctor").stdout
    s3.put_object(Bucket="data", Key="of-the-original", Body=b"later")
    live.process.kill()
    shell(tmp_path, TOOLS["cp"])

    assert len(contents(copy.start().s3())) == 2
    assert "cluster restore" in copy.run("doctor").stdout
    copy.stop()
    assert '"of-the-original"' in ringfort("cluster", "restore", "--data", copy.data, code=2)
    copy.start().s3().put_object(Bucket="data", Key="of-the-copy", Body=b"new")
    copy.s3().create_bucket(Bucket="new")
    copy.stop()

    preview = ringfort("cluster", "restore", "--data", copy.data, code=2)
    assert '"of-the-copy"' in preview and '"bucket/new"' in preview and "of-the-original" not in preview
    # The copy has run without a restore, so nothing tells what it lacked.
    ringfort("cluster", "restore", "--pin", "none", "--data", copy.data, code=4)
    assert contents(copy.start().s3())["of-the-copy"] == b"new"


def put(store: Store, key: str) -> None:
    s3 = store.s3()
    if not s3.list_buckets()["Buckets"]:
        s3.create_bucket(Bucket="data")
    s3.put_object(Bucket="data", Key=key, Body=b"x")


def restored_keys(copy: Store, *flags: str) -> set[str]:
    ringfort("backup", "check", *flags, copy.data)
    ringfort("cluster", "restore", *flags, "--data", copy.data)
    return set(contents(copy.start().s3()))


def erase_notes(store: Store) -> None:
    """Leaves the inventory as 0.6.0 writes it, without a record of the last start."""
    count_at = 49
    for path in store.data.glob("disk1/inventory*"):
        old = path.read_bytes()
        count = int.from_bytes(old[count_at : count_at + 4], "little")
        path.write_bytes(old[: count_at + 4 + 8 * count + 4].ljust(len(old), b"\0"))


@pytest.mark.parametrize("end", ["stop", "stop of an earlier release", "crash", "restart and crash"])
def test_only_a_backup_returns_to_its_pin_unasked(tmp_path: Path, stack: ExitStack, end: str) -> None:
    live, copy = stores(tmp_path, stack)
    put(live.start(), "old")
    revoked = live.ringfort("key", "create")["access_key"]
    live.ringfort("backup", "pin", "--for", "1h")
    later = {f"after/{it}" for it in range(12)}
    for key in later:
        put(live, key)
    live.ringfort("key", "delete", revoked)
    shell(tmp_path, TOOLS["rsync"])
    for words in (("backup", "check"), ("cluster", "restore", "--data")):
        said = ringfort(*words, copy.data)
        assert revoked in said and '"after/0"' in said

    if end.startswith("stop"):
        live.stop()
    else:
        live.process.kill()
    if end == "stop of an earlier release":
        erase_notes(live)
    elif end == "restart and crash":
        live.start().process.kill()
    ringfort("backup", "check", live.data, code=2)
    preview = ringfort("cluster", "restore", "--data", live.data, code=2)
    assert revoked in preview and '"after/0"' in preview
    assert restored_keys(live, "--pin", "none") == later | {"old"}


def test_the_pin_of_a_trial_is_not_that_of_the_next_backup(tmp_path: Path, stack: ExitStack) -> None:
    live, copy = stores(tmp_path, stack)
    put(live.start(), "old")
    live.ringfort("backup", "pin", "--for", "1h")
    shell(tmp_path, TOOLS["rsync"])
    live.ringfort("backup", "unpin")
    assert "to the pin" in ringfort("cluster", "restore", "--data", copy.data)

    put(live, "new")
    live.stop()
    shell(tmp_path, "rsync -a --checksum live/data copy/")
    for _ in range(2):
        assert "kept every write" in ringfort("cluster", "restore", "--data", copy.data)
    assert set(contents(copy.start().s3())) == {"old", "new"}


def test_a_start_by_an_earlier_release_needs_consent_too(tmp_path: Path, stack: ExitStack) -> None:
    live, copy = stores(tmp_path, stack)
    put(live.start(), "old")
    live.ringfort("backup", "pin", "--for", "1h")
    # These fill more than one segment, so a new segment alone does not prove a start.
    for n in range(3):
        live.s3().put_object(Bucket="data", Key="of-the-original", Body=made_bytes(n, 4 << 20))
    live.process.kill()
    shell(tmp_path, TOOLS["cp"])
    erase_notes(copy)
    ringfort("backup", "check", copy.data)

    put(copy.start(), "of-the-copy")
    copy.stop()
    erase_notes(copy)
    ringfort("backup", "check", copy.data, code=2)
    assert '"of-the-copy"' in ringfort("cluster", "restore", "--data", copy.data, code=2)


def test_rsync_sees_a_write_in_the_second_of_its_earlier_pass(tmp_path: Path, stack: ExitStack) -> None:
    live, copy = stores(tmp_path, stack)
    put(live.start(), "first")
    shell(tmp_path, TOOLS["rsync"])
    put(live, "last")
    # As if the pass had run in the second of that write.
    newest = f"disk1/{max(segments(live))}"
    second = int((live.data / newest).stat().st_mtime)
    os.utime(copy.data / newest, (second, second))
    live.stop()
    shell(tmp_path, TOOLS["rsync-delete"])
    assert restored_keys(copy) == {"first", "last"}


@pytest.mark.parametrize("is_same_store", [True, False])
def test_a_trial_in_the_mirror_does_not_spoil_the_next_backup(tmp_path: Path, stack: ExitStack, is_same_store: bool) -> None:
    live, copy = stores(tmp_path, stack)
    put(live.start(), "old")
    live.stop()
    shell(tmp_path, TOOLS["rsync"])
    assert restored_keys(copy) == {"old"}
    copy.stop()

    if not is_same_store:
        shutil.rmtree(live.data)
    put(live.start(), "new")
    live.stop()
    shell(tmp_path, "rsync -a --checksum live/data copy/")
    assert restored_keys(copy) == ({"old", "new"} if is_same_store else {"new"})


def test_the_command_that_unpin_prints_works_after_a_restart(tmp_path: Path, stack: ExitStack) -> None:
    live, copy = stores(tmp_path, stack)
    put(live.start(), "old")
    live.ringfort("backup", "pin", "--for", "1h")
    live.stop()
    put(live.start(), "later")
    shell(tmp_path, TOOLS["rsync"])
    said = ringfort("backup", "unpin", "--data", live.data, "--admin-endpoint", f"http://{live.admin}")
    (flags,) = re.findall(r"`ringfort cluster restore(.*?)`", said)
    assert restored_keys(copy, *flags.split()) == {"old"}
