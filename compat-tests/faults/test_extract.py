"""`ringfort extract` on the folders of every release, and `cluster init` on used disks."""

import hashlib
import json
import os
import shutil
import subprocess
import tarfile
from pathlib import Path
from typing import Any

import pytest
from harness.made import made_bytes
from harness.process import wait_until
from harness.store import Store

STORED = Path(__file__).resolve().parents[2] / "tests" / "stored"

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")


def ringfort(*words: object, code: int) -> str:
    done = subprocess.run([os.environ["RINGFORT_BIN"], *map(str, words)], capture_output=True, text=True)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def extract(to: Path, *flags: object, code: int = 0) -> dict[str, Any]:
    """The report's objects by BUCKET/KEY/VERSION, with the digests of their files."""
    ringfort("extract", "--to", to, *flags, code=code)
    lines = [json.loads(line) for line in (to / "report.jsonl").read_bytes().splitlines()]
    assert lines[-1]["is_complete"] == (code == 0)
    objects = [it for it in lines if it["type"] == "object" and it["status"] != "delete-marker"]
    assert {it for it in to.glob("[!.]*/**/*") if it.is_file()} == {to / it["path"] for it in objects if it["path"]}
    return {"{bucket}/{key}/{version_id}".format(**it): it | {"sha256": it["path"] and sha256(to / it["path"])} for it in objects}


def sha256(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


def unpack(release: str, folder: Path) -> Path:
    with tarfile.open(STORED / f"{release}.tar.xz") as packed:
        packed.extractall(folder, filter="data")
    (folder / "customer.key").write_text((b"k" * 32).hex())
    return folder / "server"


def manifest(name: str) -> dict[str, Any]:
    return json.loads((STORED / f"{name}.json").read_text())


def change_times(folder: Path) -> dict[Path, int]:
    return {it: it.stat().st_ctime_ns for it in folder.rglob("*")}


@pytest.mark.parametrize("release", ["4182d6f", "e07a261"])
def test_the_first_releases_give_their_objects_and_stay_untouched(release: str, tmp_path: Path) -> None:
    server = unpack(release, tmp_path)
    before = change_times(server)
    found = extract(tmp_path / "out", "--disk", server).values()
    assert {(it["bucket"], it["key"]): (it["sha256"], it["headers"].get("content-type", "binary/octet-stream")) for it in found} == {
        (bucket, key): (it["sha256"], it["ContentType"]) for bucket, of in manifest(release).items() for key, it in of["objects"].items()
    }
    assert change_times(server) == before


def test_two_of_three_disks_give_what_level_3_stored(tmp_path: Path) -> None:
    server = unpack("3fc2004b", tmp_path)
    disks = ("--disk", server / "node-2/disk1", "--disk", server / "node-3/disk1", "--versions")
    assert "locked" in {it["status"] for it in extract(tmp_path / "out", *disks, code=1).values()}
    keys = ("--keyring", server / "node-1/keyring", "--sse-c-key-file", tmp_path / "customer.key")
    found = extract(tmp_path / "out", *disks, *keys, code=1)
    assert {it["status"] for it in found.values()} == {"written", "tiered"}
    for name, expected in manifest("3fc2004b.level3").items():
        if "/" in name:
            assert found[name]["sha256"] == expected[0] or (found[name]["status"], found[name]["storage_class"]) == ("tiered", expected[6])
    assert "different clusters" in ringfort("extract", *disks, "--disk", tmp_path / "other", "--to", tmp_path / "out", code=2)


def test_links_snapshots_and_clones_of_level_4(tmp_path: Path) -> None:
    shutil.rmtree(unpack("6e5e649f", tmp_path) / "node-2")
    stored = manifest("6e5e649f.level4")
    for site, names in stored["buckets"].items():
        buckets = [it for it in names if not it.endswith("-s3alias")]
        flags = ("--versions", "--sse-c-key-file", tmp_path / "customer.key", *(f"--bucket={it}" for it in buckets))
        found = extract(tmp_path / f"{site}.out", "--disk", tmp_path / site, *flags)
        assert {name: it["sha256"] for name, it in found.items()} == {
            "/".join([bucket, *name.rsplit(" ", 1)]): it["sha256"]
            for bucket in buckets
            for name, it in stored["state"][f"{site}/{bucket}"].items()
            if "sha256" in it
        }


def test_a_killed_server_an_export_of_its_keys_and_rot(tmp_path: Path) -> None:
    store, out = Store(tmp_path, more=("--partitions", "16", "--bucket", "photos")).start(), tmp_path / "out"
    flags = ("--disk", store.data / "disk1", "--kms-key-file", tmp_path / "keys")
    try:
        store.s3().put_object(Bucket="photos", Key="a/sealed", Body=made_bytes(1, 300_000), ServerSideEncryption="AES256", Tagging="a=b")
        store.s3().put_object(Bucket="photos", Key="rots", Body=made_bytes(2, 500))
        store.s3().put_object(Bucket="photos", Key="../last", Body=b"last")
        store.ringfort("kms", "export", "--output", tmp_path / "keys")
        assert "stop that first" in ringfort("extract", *flags, "--to", out, code=1)
    finally:
        store.process.kill()
    assert "lies inside" in ringfort("extract", *flags, "--to", store.data / "disk1/out", code=2)
    assert "photos/a/sealed\nListed 1 object," in ringfort("extract", *flags, "--to", out, "--list", "--prefix", "a/", code=0)
    assert extract(out, *flags)["photos/a/sealed/null"]["tags"] == {"a": "b"}
    assert (out / "objects/photos/a/sealed").read_bytes() == made_bytes(1, 300_000)

    for segment in store.data.glob("disk1/segment-*"):
        segment.write_bytes(segment.read_bytes().replace(made_bytes(2, 500), bytes(500)))
    found = extract(tmp_path / "rotten", *flags, code=1).values()
    assert {it["key"]: it["status"] for it in found} == {"a/sealed": "written", "rots": "lost", "../last": "written"}


def test_cluster_init_refuses_what_an_earlier_cluster_has_left(tmp_path: Path) -> None:
    disk = unpack("e07a261", tmp_path) / "disk1"
    before = change_times(disk)
    assert f"ringfort extract --disk {disk}" in ringfort("cluster", "init", "--data", tmp_path / "old", "--disk", disk, code=2)
    assert change_times(disk) == before

    ringfort("cluster", "init", "--data", tmp_path / "old", code=0)
    (tmp_path / "new").mkdir()
    for name in ("authority.key", "authority.crt"):
        shutil.copy(tmp_path / "old" / name, tmp_path / "new")
    for _ in range(2):
        assert "move them away" in ringfort("cluster", "init", "--data", tmp_path / "new", code=2)


def test_a_minority_of_the_disks_is_a_gap(tmp_path: Path) -> None:
    store = Store(tmp_path, more=("--nodes", "3", "--partitions", "16", "--bucket", "photos")).start()
    try:
        store.s3().put_object(Bucket="photos", Key="a", Body=b"a")
        wait_until(store.is_whole, "all replicas", 60)
    finally:
        store.stop()
    one, two = (f"--disk={store.data}/node-{number}/disk1" for number in (1, 2))
    assert "read from a minority" in ringfort("extract", one, "--to", tmp_path / "one", code=1)
    assert list(extract(tmp_path / "two", one, two)) == ["photos/a/null"]
