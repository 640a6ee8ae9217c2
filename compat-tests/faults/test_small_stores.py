"""docs/guide/small-stores.md on real processes: a move to a new disk, and a server with two disks."""

import os
import shutil
import subprocess

import pytest
from harness.made import made_bytes
from harness.process import wait_until
from harness.store import Store

pytestmark = pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own")
BODIES = {f"k{number}": made_bytes(number, 40_000 * number) for number in range(8)}


@pytest.fixture
def server(tmp_path):
    made = []

    def make(*disks):
        made.append(Store(tmp_path, disks=disks, more=("--partitions", "8", "--drain-delay", "0s", "--sweep-interval", "2s")))
        return made[-1]

    yield make
    for store in made:
        store.process.terminate()


def fill_and_stop(store):
    s3 = store.start().s3()
    s3.create_bucket(Bucket="kept")
    for key, body in BODIES.items():
        s3.put_object(Bucket="kept", Key=key, Body=body, ServerSideEncryption="AES256")
    assert store.run("kms", "export", "--output", store.folder / "keys").returncode == 0
    store.stop()


def assert_kept(store):
    s3 = store.s3()
    for key, body in BODIES.items():
        assert s3.get_object(Bucket="kept", Key=key)["Body"].read() == body
    assert store.ringfort("layout", "show")["era"] == 0


def disk_ids(store, count):
    def ids():
        return [disk["id"] for disk in store.ringfort("layout", "show")["nodes"][0]["disks"]]

    wait_until(lambda: len(ids()) == count, "the new disk in the layout", 60)
    return ids()


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_a_server_moves_to_a_new_disk_without_a_recovery(server, is_interrupted):
    fill_and_stop(server("old"))
    both, alone = server("old", "new").start(), server("new")
    old, new = disk_ids(both, 2)
    wait_until((alone.data / "store/server.json").exists, "the copy of the server's own files", 60)
    both.stop()
    code, said = alone.refuses_to_start()
    assert code == 2 and "drain its disk" in said, said

    both.start().ringfort("layout", "apply", "--use", new, "--drain", old, "--yes", "--wait", timeout_seconds=180)
    both.ringfort("layout", "apply", "--remove", old, "--yes")
    assert alone.refuses_to_start()[0] == 2
    both.stop()
    assert server("new", "old").refuses_to_start()[0] == 2
    if is_interrupted:
        (alone.data / "disk1.moving").mkdir()
        (alone.data / "anchor").rename(alone.data / "disk1.moving/anchor")

    assert_kept(alone.start())
    alone.stop()
    assert both.refuses_to_start()[0] == 2
    shutil.rmtree(both.data)
    assert_kept(alone.start())
    alone.ringfort("layout", "pause")
    alone.ringfort("layout", "resume")

    def problems():
        return {it["code"] for it in alone.ringfort("doctor", codes=(0, 1))["findings"] if it["is_problem"]}

    # The test machine's own file system may be nearly full.
    wait_until(lambda: problems() <= {"disk-nearly-full"}, "a healthy store", 30, 1)


def test_a_third_disk_lets_any_disk_fail(server):
    fill_and_stop(server("a", "b"))
    store = server("a", "b", "c").start()
    store.ringfort("layout", "apply", "--use", disk_ids(store, 3)[2], "--replicas", "3", "--yes", "--wait", timeout_seconds=180)
    store.stop()
    shutil.rmtree(store.disks[1])
    assert_kept(store.start())


def test_an_existing_store_starts_with_two_folders_and_no_flag(server):
    store = server("a", "b")
    fill_and_stop(store)
    argv = store.process.restart_argv
    at = argv.index("--replicas")
    del argv[at : at + 2]
    assert_kept(store.start())


def test_a_script_removes_no_disk_whose_plan_it_cannot_see(server):
    fill_and_stop(server("old"))
    store = server("old", "new").start()
    removal = ("layout", "apply", "--yes", "--remove", disk_ids(store, 2)[1])
    token = "{access_key}:{secret_key}".format(**store.ringfort("operator", "create", "blind", "--right", "ChangeLayout"))
    argv = [store.binary, *removal, "--admin-endpoint", f"http://{store.admin}", "--admin-token", token]
    refused = subprocess.run(argv, capture_output=True, text=True, timeout=60)
    assert refused.returncode == 1 and "admin:ReadCluster" in refused.stderr, refused.stderr
    disk_ids(store, 2)
    store.ringfort(*removal)
