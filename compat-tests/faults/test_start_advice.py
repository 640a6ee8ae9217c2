"""A server that refuses to start becomes healthy by the steps that it prints, and by those of `doctor`."""

import os
import re
import shlex
import shutil
import subprocess

import pytest
from harness.process import wait_until
from harness.store import Store

pytestmark = [
    pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own"),
    pytest.mark.timeout(600),
]
BODY = b"x" * 300_000


@pytest.fixture
def stopped(tmp_path, request):
    """A server with one object. The names of its folders need quotes."""
    store = Store(tmp_path, [f"disk {it}" for it in range(request.param)]).start()
    try:
        s3 = store.s3()
        s3.create_bucket(Bucket="kept")
        s3.put_object(Bucket="kept", Key="k", Body=BODY)
        wait_until(store.is_whole, "all replicas", 60)
        store.stop()
        yield store, s3
    finally:
        if store.process.is_alive:
            store.process.kill()


def obey_doctor(store):
    """Runs the commands of the worst problem. Returns whether there was none."""
    done = store.run("doctor")
    if done.returncode == 0 or not done.stdout:
        return done.returncode == 0
    # The test machine's own file system may be nearly full, which also makes held deletions a problem.
    findings = store.ringfort("doctor", codes=(0, 1))["findings"]
    problems = {it["code"] for it in findings if it["is_problem"]}
    if problems - {"deletions-held"} == {"disk-nearly-full"}:
        return True
    for finding in findings[:1]:
        for step in finding["steps"]:
            kind = step["action"]["kind"]
            if kind in ("recover", "change"):
                cluster = store.ringfort("status", codes=(0, 1))["cluster_id"]
                consent = ("--confirm", cluster) if kind == "recover" else ("--yes",)
                done = store.run(*shlex.split(step["command"])[1:], *consent, timeout_seconds=180)
                assert done.returncode == 0, (step, done.stderr)
            # With one replica, a bucket's record may be on the lost disk, and its object on the other. Nobody needs that object.
            if kind == "release" and finding["code"] == "bucket-vanished":
                done = store.run(*shlex.split(step["command"])[1:])
                assert done.returncode == 0, (step, done.stderr)
            # Or the object's row has survived, and its body has not.
            if len(store.disks) == 2 and (step.get("command") or "").startswith("ringfort damage accept"):
                done = store.run(*shlex.split(step["command"])[1:])
                assert done.returncode == 0, (step, done.stderr)
    return False


@pytest.mark.parametrize("stopped", [1], indirect=True)
def test_a_lost_anchor_costs_no_object(stopped):
    store, s3 = stopped
    (store.data / "disk1" / "anchor").unlink()
    code, said = store.refuses_to_start()
    assert code == 2 and "new-disk" not in said, said
    words = shlex.split(re.findall("`ringfort (cluster restore .*?)`", said)[-1])
    assert subprocess.run([store.binary, *words]).returncode == 4
    store.start()
    wait_until(lambda: obey_doctor(store), "no problems", 120)
    assert s3.get_object(Bucket="kept", Key="k")["Body"].read() == BODY


@pytest.mark.parametrize("stopped", [2], indirect=True)
def test_the_welcome_tells_of_an_outage(stopped):
    store, _ = stopped
    shutil.rmtree(store.disks[1])
    store.disks[1].mkdir()
    (store.disks[1] / "new-disk").write_text("lost\n")
    store.process.start()
    assert "partitions lack a quorum" in store.process.log_with("is running, but")


@pytest.mark.long
@pytest.mark.parametrize(("stopped", "lost"), [(2, [0]), (2, [1]), (3, [0, 1]), (3, [1, 2])], indirect=["stopped"])
def test_disks_that_are_lost_for_good_are_replaced(stopped, lost):
    store, s3 = stopped
    for at in lost:
        shutil.rmtree(store.disks[at])
    code, said = store.refuses_to_start()
    commands = re.findall("`(mkdir .*?)`", said)
    assert code == 1 and len(commands) == len(lost) and "[may lose data]" in said, said
    for command in commands:
        subprocess.run(command, shell=True, check=True)
    store.process.start()
    wait_until(lambda: obey_doctor(store), "no problems", 180)
    if len(store.disks) == 3:
        assert s3.get_object(Bucket="kept", Key="k")["Body"].read() == BODY
