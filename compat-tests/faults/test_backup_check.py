"""`backup check`, `extract --to-pin` and the recovery kit, compared with what a restore then does."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from harness.clients import s3_client
from harness.cluster import Cluster, http_status
from harness.made import made_bytes
from harness.process import wait_until
from harness.store import Store

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")

BODIES = {f"large-{n}": made_bytes(n, 300_000) for n in range(4)}


def ringfort(*words: object, code: int = 0) -> str:
    done = subprocess.run([os.environ["RINGFORT_BIN"], *map(str, words)], capture_output=True, text=True)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout or done.stderr


def check(*words: object, code: int = 0) -> Any:
    return json.loads(ringfort("backup", "check", "--json", *words, code=code))


def fill(s3: Any) -> None:
    s3.create_bucket(Bucket="data")
    s3.put_object(Bucket="data", Key="small", Body=b"a small body")
    for key, body in BODIES.items():
        s3.put_object(Bucket="data", Key=key, Body=body, ServerSideEncryption="AES256")


def read_back(s3: Any) -> None:
    assert {key: s3.get_object(Bucket="data", Key=key)["Body"].read() for key in BODIES} == BODIES


def flip(file: Path, text: bytes) -> None:
    if text in (content := file.read_bytes()):
        file.write_bytes(content.replace(text, bytes([text[0] ^ 1]) + text[1:]))


def change_times(folder: Path) -> dict[Path, int]:
    return {it: it.stat().st_ctime_ns for it in folder.rglob("*")}


@pytest.mark.parametrize(("disks", "flags"), [("a", ()), ("abc", ()), ("a", ("--nodes", "3"))], ids=["disk", "disks", "nodes"])
def test_a_server_is_checked_and_comes_back_with_its_kit(tmp_path: Path, disks: str, flags: tuple[str, ...]) -> None:
    store, kit = Store(tmp_path, disks, ("--partitions", "16", *flags)), tmp_path / "kit"
    try:
        fill(s3 := store.start().s3())
        store.ringfort("kms", "export", "--kit", "--output", tmp_path / "stale")
        store.ringfort("kms", "rotate", "master")
        store.ringfort("kms", "export", "--kit", "--output", kit)
        assert kit.stat().st_mode & 0o777 == 0o600
        store.ringfort("backup", "pin", "--for", "1h")
        s3.delete_object(Bucket="data", Key="large-0")
        assert "running process" in ringfort("backup", "check", tmp_path, code=1)
        store.process.kill()
        # A copy has a new witness. The only disk of a store would not return to its pin unasked.
        (store.data / "disk1/member/witness").unlink(missing_ok=True)

        (tmp_path / "links").mkdir()
        (tmp_path / "links/disk1").symlink_to(store.data)
        assert "holds no copy" in ringfort("backup", "check", tmp_path / "links", code=2)
        before = change_times(tmp_path)
        assert check(*store.disks, "--kit", kit)["versions"]["intact"] == 5
        # Only a single disk is sure to be from one moment.
        assert check(*store.disks, "--pin", "none", code=0 if len(disks) == 1 and not flags else 4)["versions"]["intact"] == 4
        assert check(*store.disks, "--kit", tmp_path / "stale", code=4)["is_kit_stale"]
        assert "Give --pin 2" in ringfort("backup", "check", *store.disks, "--pin", "2026-01-01T00:00:00Z", code=2)
        assert change_times(tmp_path) == before

        for damaged in tmp_path.rglob("keyring*"):
            damaged.write_bytes(b"rotten")
        for given in ((), ("--kit", kit)):
            assert "keyring is damaged" in ringfort("backup", "check", *store.disks, *given, code=4)

        for lost in [*tmp_path.rglob("keyring*"), *(it for it in store.data.iterdir() if it.is_file() and not flags)]:
            lost.unlink(missing_ok=True)
        keyless = check(*store.disks, code=4)
        assert keyless["lacks_keys"] and (keyless["versions"]["intact"], keyless["versions"]["lost"]) == (1, 4)
        # The objects have the older generation, but the access keys will need the newer one.
        outdated = check(*store.disks, "--kit", tmp_path / "stale", code=4)
        assert outdated["lacks_keys"] and outdated["versions"]["intact"] == 5
        for flag in ("--kit", "--kms-key-file"):
            assert not check(*store.disks, flag, kit)["lacks_keys"]
        ringfort("cluster", "restore", "--auto", "--kit", kit, *(f"--data={it}" for it in store.disks))
        store.start()
        read_back(s3)
    finally:
        store.process.kill()


def test_a_hole_in_the_only_replica_and_unreadable_settings_are_reported(tmp_path: Path) -> None:
    store = Store(tmp_path, "a", ("--partitions", "16"))
    try:
        fill(store.start().s3())
        store.ringfort("backup", "pin", "--for", "1h")
    finally:
        store.process.kill()
    (store.data / "disk1/index.redb").unlink()
    assert check(store.data)["versions"]["uncertain_partitions"] == 0
    for segment in store.data.glob("disk1/segment-*"):
        flip(segment, b"small")
    versions = check(store.data, code=4)["versions"]
    assert versions["intact"] == 4 and versions["uncertain_partitions"] > 0

    (store.data / "settings.json").write_text("x")
    check(store.data, code=2)
    ringfort("cluster", "restore", "--auto", "--data", store.data, code=2)


@pytest.mark.long
def test_the_check_predicts_the_restore_of_a_coded_cluster_from_its_bare_disks(tmp_path: Path) -> None:
    cluster = Cluster(3, 1, folder=tmp_path, disks=2, settings={"RINGFORT_PARTITIONS": "16", "RINGFORT_CODE": "2+1"}).start()
    try:
        fill(s3 := s3_client(cluster.endpoints[0], cluster.keys))
        kit = tmp_path / "kit"
        ringfort("kms", "export", "--kit", "--output", kit, "--data", tmp_path / "n1")
        cluster.wait_converged()
        cluster.admin("backup", "pin", "--for", "1h")
        s3.delete_object(Bucket="data", Key="large-0")
        for process in cluster.processes:
            process.kill()
        disks = sorted(tmp_path.glob("n?-disk?"))

        flip(tmp_path / "n1/node.crt", b"END CERTIFICATE-----\n-")
        assert check(tmp_path)["versions"]["intact"] == 5
        alone = check(tmp_path / "n1", *disks[:2])
        assert (alone["versions"], alone["missing_nodes"]) == (None, ["n2", "n3"])
        assert check("--kit", kit, *disks[:4], code=4)["versions"]["intact"] == 5
        assert "--kit" in check(*disks, code=2)["nodes"][0]["refusal"]
        ringfort("extract", "--to-pin", "--to", tmp_path / "out", "--kms-key-file", kit, *(f"--disk={it}" for it in disks))
        assert (tmp_path / "out/objects/data/large-0").read_bytes() == BODIES["large-0"]

        for nodes, codes, lost in (("1", [4, 0, 0], []), ("23", [4, 4, 4], ["small"])):
            for segment in tmp_path.glob(f"n[{nodes}]-disk?/segment-*"):
                flip(segment, b"a small body")
            report = check("--kit", kit, *disks, code=4)
            assert [it["restore_exit_code"] for it in report["nodes"]] == codes
            assert [it["key"] for it in report["versions"]["named"]] == lost

        cluster.nodes[0].restart_argv += ["--admin-listen", cluster.node_admin[0]]
        for node, admin in zip(cluster.nodes, cluster.node_admin, strict=True):
            shutil.rmtree(tmp_path / node.name)
            ringfort("cluster", "restore", "--auto", "--kit", kit, "--data", tmp_path / node.name, *cluster._disks(node.name), code=4)
            node.start()
            wait_until(lambda admin=admin: http_status(f"http://{admin}/admin/v1/status") == 401, "the admin API", 60)
        ringfort("unsafe-recover", "--restored", "--data", tmp_path / "n1", "--confirm", cluster.cluster_id)
        cluster.ensure_all_running()
        read_back(s3)
        assert [it["Key"] for it in s3.list_objects_v2(Bucket="data")["Contents"] if it["ETag"] == '"lost"'] == ["small"]
    finally:
        print(cluster.log_tails())
        cluster.stop()
