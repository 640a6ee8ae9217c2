"""`ringfort kms` and sealed backups, as an operator uses them: lost, wrong and moved keys."""

import os
import shutil

import pytest
from botocore.exceptions import ClientError
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Cluster, Keys, http_status
from harness.events import Webhook
from harness.ports import free_ports
from harness.process import wait_until
from harness.store import Store

BODY = os.urandom(200_000)


@pytest.fixture
def make_store(tmp_path):
    made = []

    def make(name, disks=("data",), **variables):
        (tmp_path / name).mkdir()
        made.append(Store(tmp_path / name, disks))
        made[-1].process.env = {**os.environ, **FEW_PARTITIONS, **variables}
        return made[-1].start()

    yield make
    for store in made:
        store.process.kill()


def fill(s3):
    s3.create_bucket(Bucket="sealed")
    s3.put_object(Bucket="sealed", Key="s3", Body=BODY, ServerSideEncryption="AES256")
    s3.put_object(Bucket="sealed", Key="kms", Body=BODY, ServerSideEncryption="aws:kms", SSEKMSKeyId="app")
    s3.put_object(Bucket="sealed", Key="plain", Body=BODY)


def read(s3, keys=("s3", "kms", "plain")):
    for key in keys:
        assert s3.get_object(Bucket="sealed", Key=key)["Body"].read() == BODY


def findings(store):
    return {it["code"] for it in store.ringfort("doctor", codes=(0, 1))["findings"] if "key" in it["code"]}


def remove_keyrings(store):
    store.process.kill()
    for path in list(store.folder.rglob("keyring*")):
        path.unlink()


def start_without_master_key(store, reason):
    store.process.start()
    wait_until(lambda: reason in store.process.log_tail(), "the log to name the missing key", 60)
    wait_until(lambda: http_status(f"http://{store.endpoint}/health/ready") == 503, "a store that is not ready", 60)
    assert not store.is_ready()


def test_an_export_brings_back_lost_keys_and_can_serve_as_a_key_file(make_store, tmp_path):
    store, saved = make_store("store"), tmp_path / "saved"
    assert findings(store) == set()
    store.ringfort("kms", "create", "app")
    fill(store.s3())
    assert store.ringfort("kms", "rotate", "master")["generation"] == 2
    assert [key["credentials"] > 0 for key in store.ringfort("kms", "list")["keys"]] == [False, False, True]
    assert findings(store) == {"kms-key-not-exported", "kms-key-beside-data"}
    store.ringfort("kms", "export", "--output", saved)
    assert saved.stat().st_mode & 0o777 == 0o600
    assert "already exists" in store.run("kms", "export", "--output", saved).stderr
    assert findings(store) == {"kms-key-beside-data"}

    remove_keyrings(store)
    start_without_master_key(store, "ringfort kms import")
    # A new store's first scheduled verification may record the same.
    store.ringfort("verify", "--objects", "--quick", codes=(1,))
    wait_until(lambda: "versions-lack-key" in findings(store), "a record of the versions that lack their key", 60)
    assert store.ringfort("kms", "import", saved)["added"] == 3
    store.wait_ready()
    read(store.s3())

    remove_keyrings(store)
    store.process.env["RINGFORT_KMS_KEY_FILE"] = str(saved)
    read(store.start().s3())
    store.ringfort("damage", "check")
    assert findings(store) == set()


def test_a_wrong_key_file_loses_nothing_and_given_secrets_stay_off_the_disk(make_store, tmp_path):
    master, app, wrong, secret, token = (os.urandom(32).hex() for _ in range(5))
    file = tmp_path / "keys"
    file.write_text(f"\ufeff{master} \r\napp:{app}\r\n")
    given = {"RINGFORT_ACCESS_KEY": "first", "RINGFORT_SECRET_KEY": secret, "RINGFORT_ADMIN_TOKEN": token}
    store = make_store("store", RINGFORT_KMS_KEY_FILE=str(file), **given)
    s3 = s3_client(f"http://{store.endpoint}", Keys("first", secret))
    fill(s3)
    store.process.kill()
    file.write_text(f"{wrong}\napp:{wrong}")
    start_without_master_key(store, "does not contain the KMS key master")
    wait_until(lambda: "is running, but waiting for the master key" in store.process.log_tail(), "a welcome that says so", 60)
    file.write_text(f"{master}\napp:{wrong}")
    store.wait_ready()
    read(s3, ("s3", "plain"))
    with pytest.raises(ClientError, match="An encryption key is missing"):
        read(s3, ("kms",))
    wait_until(lambda: "does not contain the KMS key app" in store.process.log_path.read_text(), "the details in the log", 60)
    file.write_text(f"{master}\napp:{app}")
    read(s3)
    store.process.kill()
    for content in (path.read_bytes() for path in store.folder.rglob("*") if path.is_file()):
        assert not any(it in content for it in (secret.encode(), token.encode(), bytes.fromhex(master)))


def test_doctor_says_why_a_new_store_gets_no_master_key(tmp_path):
    store = Store(tmp_path, ("data",))
    vault = {"RINGFORT_VAULT_ADDRESS": f"http://127.0.0.1:{free_ports(1)[0]}", "VAULT_TOKEN": "token"}
    store.process.env = {**os.environ, **FEW_PARTITIONS, **vault}
    store.process.start()
    try:
        wait_until(lambda: "waiting for the master key to seal the first access key" in store.process.log_tail(), "the reason", 60)
        wait_until(lambda: "kms-key-unavailable" in findings(store), "a finding", 60)
    finally:
        store.process.kill()


def test_a_forced_rotation_reopens_a_store_whose_master_key_is_lost(make_store, tmp_path, request):
    store, webhook = make_store("store"), Webhook(tmp_path)
    webhook.start()
    request.addfinalizer(webhook.process.kill)
    store.ringfort("target", "add", "hook", webhook.url)
    store.ringfort("kms", "create", "app")
    fill(store.s3())
    store.s3().list_objects_v2(Bucket="sealed", MaxKeys=1)
    remove_keyrings(store)
    start_without_master_key(store, "ringfort kms import")
    rotation = store.ringfort("kms", "rotate", "master", "--force")
    assert (rotation["lost_access_keys"], rotation["lost_destinations"]) == ([store.keys().access_key], ["target/hook"])
    assert store.ringfort("target", "add", "hook", webhook.url, "--replace")["signing_secret"]
    key = store.ringfort("key", "create", "--role", "admin")
    store.wait_ready()
    s3 = s3_client(f"http://{store.endpoint}", Keys(key["access_key"], key["secret_key"]))
    read(s3, ("plain",))
    assert [it["key"] for it in store.ringfort("verify", "--objects", "--quick", codes=(1,))["unreadable"]] == ["kms", "s3"]
    assert s3.list_objects_v2(Bucket="sealed", MaxKeys=1)["NextContinuationToken"]
    store.ringfort("backup", "create", "--unsealed", "--output", store.folder / "backup")


def test_keys_survive_the_first_disk_and_a_sealed_backup_restores_elsewhere(make_store, tmp_path):
    store, backup, key_file = make_store("store", ("a", "b", "c")), tmp_path / "backup", tmp_path / "backup.key"
    s3, keys = store.s3(), store.keys()
    store.ringfort("kms", "create", "app")
    fill(s3)
    key_file.write_text(os.urandom(32).hex())
    store.ringfort("backup", "create", "--output", backup, "--key-file", key_file)
    assert keys.secret_key.encode() not in backup.read_bytes()
    store.process.kill()
    shutil.rmtree(store.data)
    store.start()
    read(s3)

    empty = make_store("empty")
    empty.ringfort("backup", "restore", backup, "--buckets-and-keys", "--key-file", key_file)
    s3_client(f"http://{empty.endpoint}", keys).head_bucket(Bucket="sealed")


def test_keys_survive_the_loss_of_the_whole_control_set():
    cluster = Cluster(gateways=1, settings={**FEW_PARTITIONS, "RINGFORT_SWEEP_INTERVAL": "2s"}).start()
    try:
        cluster.admin("layout", "apply", "--control", "n1", "--yes", "--wait")
        cluster.nodes[2].terminate()
        cluster.admin("kms", "rotate", "master")
        cluster.admin("kms", "create", "app")
        s3 = s3_client(cluster.endpoints[0], cluster.keys, retries={"max_attempts": 5, "mode": "standard"})
        fill(s3)
        cluster.restart(cluster.nodes[2])
        cluster.wait_converged()
        for process in (*cluster.nodes[:2], *cluster.gateways):
            process.kill()
        cluster.admin("unsafe-recover", "--give-up", "n1", "--give-up", "n2", "--confirm", cluster.cluster_id, asked=2)
        cluster.restart(cluster.gateways[0])
        read(s3)
    finally:
        cluster.stop()


def test_a_rotation_needs_the_new_line_on_every_gateway(tmp_path):
    shared, own = tmp_path / "shared", tmp_path / "own"
    lines = [f"master:{os.urandom(32).hex()}\n" for _ in range(3)]
    for file in (shared, own):
        file.write_text(lines[0])
    cluster = Cluster(nodes=1, replicas=1, settings={**FEW_PARTITIONS, "RINGFORT_KMS_KEY_FILE": str(shared)}).start()
    at = ("--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token)

    def codes():
        return {it["code"] for it in cluster.run("doctor", "--json", *at, codes=(0, 1))["findings"] if "kms" in it["code"]}

    try:
        cluster.gateways[1].kill()
        cluster.gateways[1].env["RINGFORT_KMS_KEY_FILE"] = str(own)
        cluster.restart(cluster.gateways[1])
        wait_until(lambda: codes() == set() and "unsupported" not in str(cluster.admin("jobs")), "all reports", 60)
        shared.write_text(lines[0] + lines[1])
        own.write_text(lines[0] + lines[2])
        with pytest.raises(AssertionError, match="has a different key file"):
            cluster.admin("kms", "rotate", "master")
        assert cluster.admin("kms", "rotate", "master", "--skip-gateway-check")["generation"] == 2
        wait_until(lambda: codes() == {"kms-key-unavailable", "kms-files-differ"}, "findings about the other gateway", 60)
        for file in (shared, own):
            file.write_text("".join(lines))
        rotation = cluster.admin("kms", "rotate", "master")
        assert (rotation["generation"], rotation["warnings"]) == (3, [])
        wait_until(lambda: codes() == set(), "the findings to go", 60)
    finally:
        cluster.stop()


def test_the_export_of_a_full_store_is_imported(make_store, tmp_path):
    full, new, given, saved = make_store("full"), make_store("new"), tmp_path / "given", tmp_path / "saved"
    given.write_text("".join(f"{max(number, 1_000):064}:{os.urandom(32).hex()}\n" for number in range(1, 5_000)))
    assert full.ringfort("kms", "import", given, timeout_seconds=300)["added"] == 4_999
    assert "at most 5000 generations" in full.run("kms", "create", "more").stderr
    full.ringfort("kms", "export", "--output", saved, timeout_seconds=300)
    assert new.ringfort("kms", "import", saved, timeout_seconds=300)["added"] == 5_000
    assert len(new.ringfort("kms", "list")["keys"]) == 5_000


def test_a_destroyed_generation_is_a_problem_until_it_is_retired(make_store, tmp_path):
    file, (old, new) = tmp_path / "keys", (f"master:{os.urandom(32).hex()}\n" for _ in range(2))
    file.write_text(old)
    store = make_store("store", RINGFORT_KMS_KEY_FILE=str(file))
    store.s3().create_bucket(Bucket="sealed")
    store.s3().put_object(Bucket="sealed", Key="a", Body=b"a", ServerSideEncryption="AES256")
    file.write_text(old + new)
    store.ringfort("kms", "rotate", "master")
    retire = ("kms", "retire", "master", "--generation", "1")
    assert "ringfort rewrite rewrap" in store.run(*retire).stderr
    store.ringfort("rewrite", "rewrap", "--wait")
    file.write_text(new)
    assert "kms-key-unavailable" in findings(store)
    for _ in range(2):
        assert [it["generation"] for it in store.ringfort(*retire)["retired"]] == [1]
    assert "kms-key-unavailable" not in findings(store)
    assert [it["is_retired"] for it in store.ringfort("kms", "list")["keys"]] == [True, False]
