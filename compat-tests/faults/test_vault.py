"""A cluster with its keys in a real Vault: rotations, an outage and an expired token, while clients without retries work."""

import http.client
import itertools
import os
import re
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from harness.clients import error_of, s3_client
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.made import made_bytes
from harness.names import fresh_name
from harness.process import wait_until
from harness.store import Store
from harness.vault import Vault

pytestmark = pytest.mark.timeout(900)
SSE_S3 = {"ServerSideEncryption": "AES256"}
SSE_KMS = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "app"}


class Writer(threading.Thread):
    """Writes objects and reads them back. Notes each refusal with 503; any other failure ends it."""

    def __init__(self, cluster, encryption):
        super().__init__(daemon=True)
        self.s3 = s3_client(cluster.endpoints[0], cluster.keys, retries={"total_max_attempts": 1})
        self.bucket, self.encryption = fresh_name(), encryption
        self.s3.create_bucket(Bucket=self.bucket)
        self.written, self.refusals, self.stopped, self.failure = [], [], threading.Event(), None

    def run(self):
        try:
            for number in itertools.takewhile(lambda _: not self.stopped.wait(0.02), itertools.count()):
                self.step(number)
        except Exception as failure:  # noqa: BLE001
            self.failure = failure

    def step(self, number):
        try:
            self.s3.put_object(Bucket=self.bucket, Key=str(number), Body=body(number), **self.encryption)
            self.written.append(number)
            self.read(self.s3, self.written[len(self.written) // 2])
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] != 503:
                raise
            self.refusals.append(error.response["Error"]["Message"])

    def read(self, s3, number):
        assert s3.get_object(Bucket=self.bucket, Key=str(number))["Body"].read() == body(number)


def body(number):
    return made_bytes(number, 200_000 if number % 5 == 0 else 500)


def wait_for_progress(writers):
    goals = {writer: len(writer.written) + 10 for writer in writers}
    wait_until(lambda: all(w.failure or len(w.written) >= goal for w, goal in goals.items()), "ten more writes of each client", 60)


def wait_for_refusals(writers):
    wait_until(lambda: all(w.refusals for w in writers), "refusals", 60)
    assert {it for w in writers for it in w.refusals} == {"The key store is not available. Please try again."}


def wait_for_cause(cluster: Cluster, pattern: str) -> None:
    """Only operators see the details."""
    argv = [cluster.binary, "trace", "--recent", "--status", "503", "--data", cluster.folder / "n1"]
    wait_until(lambda: re.search(pattern, subprocess.check_output(argv, text=True)), f"a trace that says {pattern!r}", 60, 1)


def readiness(address):
    connection = http.client.HTTPConnection(address.removeprefix("http://"), timeout=10)
    try:
        connection.request("GET", "/health/ready")
        answer = connection.getresponse()
        return f"{answer.status} {answer.read().decode()}"
    except OSError:
        return ""
    finally:
        connection.close()


def current(cluster, name):
    return next(key for key in cluster.admin("kms", "list")["keys"] if key["name"] == name and key["is_current"])


@pytest.fixture(scope="module")
def vault(tmp_path_factory):
    server = Vault(tmp_path_factory.mktemp("vault"))
    try:
        server.start()
        server.issue_token(period="1h")
        yield server
    finally:
        server.process.kill()


@pytest.fixture(scope="module")
def cluster(vault):
    made = Cluster(settings={**FEW_PARTITIONS, **vault.settings(), "RINGFORT_KMS_CACHE_TIME": "2s"}).start()
    try:
        assert made.admin("kms", "create", "app")["source"] == "vault"
        yield made
        assert not made.panics()
        assert not list(made.folder.rglob("keyring*"))
    finally:
        made.stop()


@pytest.fixture
def writers(cluster):
    """The first writes without encryption and must notice nothing. In the end, the other gateway reads all that was acknowledged."""
    started = [Writer(cluster, encryption) for encryption in ({}, SSE_S3, SSE_KMS)]
    for writer in started:
        writer.start()
    wait_for_progress(started)
    yield started
    for writer in started:
        writer.stopped.set()
        writer.join()
    other = s3_client(cluster.endpoints[1], cluster.keys)
    for writer in started:
        assert writer.failure is None
        for number in writer.written:
            writer.read(other, number)
    assert started[0].refusals == []
    print("written", [len(w.written) for w in started], "refused", [len(w.refusals) for w in started])


def test_rotations_fail_no_request_and_a_rewrap_frees_the_old_versions(cluster, vault, writers):
    for name, transit_key in (("master", "ringfort"), ("app", "app")):
        assert cluster.admin("kms", "rotate", name)["vault_version"] == 2
        wait_for_progress(writers)
        vault.call(f"transit/keys/{transit_key}/rotate")
        wait_until(lambda name=name: current(cluster, name)["vault_version"] == 3, "a rotation in Vault to be noticed", 60)
        wait_for_progress(writers)
    wait_until(lambda: current(cluster, "master")["credentials"] > 0, "credentials under the newest generation", 60)
    cluster.admin("rewrite", "rewrap", "--wait")
    for transit_key in ("ringfort", "app"):
        vault.call(f"transit/keys/{transit_key}/config", min_decryption_version=3)
    # This gateway reads everything back, and must have no old generation cached.
    cluster.gateways[1].kill()
    cluster.restart(cluster.gateways[1])
    assert not any(writer.refusals for writer in writers)


def test_an_outage_stops_only_encrypted_objects_and_new_gateways(cluster, vault, writers):
    vault.process.send(signal.SIGSTOP)
    try:
        wait_for_refusals(writers[1:])
        wait_for_cause(cluster, "Vault does not answer")
        cluster.gateways[1].kill()
        cluster.gateways[1].start()
        waiting = "503 waiting for the master key: Vault does not answer"
        wait_until(lambda: readiness(cluster.gateway_admin[1]).startswith(waiting), "a gateway that says what it waits for", 60)
        assert readiness(cluster.endpoints[1]) == "503 no master key\n"
        assert readiness(cluster.endpoints[0]).startswith("200")
        wait_for_progress(writers[:1])
    finally:
        vault.process.send(signal.SIGCONT)
    cluster.wait_gateway_ready(1)
    wait_for_progress(writers)


def test_a_token_is_renewed_and_an_expired_one_is_replaced_without_a_restart(cluster, vault, writers):
    token = vault.issue_token(period="15s")

    def has_outlived_its_period():
        about = vault.call("auth/token/lookup", token=token)["data"]
        return about.get("last_renewal_time", 0) > about["creation_time"] + 15

    wait_until(has_outlived_its_period, "renewals", 60, 0.5)
    assert not any(writer.refusals for writer in writers)
    vault.issue_token(ttl="2s", renewable=False)
    wait_for_refusals(writers[1:])
    wait_for_cause(cluster, "Vault refuses the token")
    wait_for_progress(writers[:1])
    vault.issue_token(period="1h")
    wait_for_progress(writers)


def test_a_key_is_neither_created_by_a_client_nor_mistaken_for_its_namesake(cluster, vault, writers):
    s3, place = writers[0].s3, {"Bucket": writers[0].bucket, "Key": "k"}
    put = {**place, **SSE_KMS, "SSEKMSKeyId": "other", "Body": b"kept"}
    assert error_of(s3.put_object, **put)[0] == 400
    for name in ("other", "namesake"):
        vault.call(f"transit/keys/{name}", exportable=True, allow_plaintext_backup=True)
    s3.put_object(**put)
    original, namesake = (vault.call(f"transit/backup/{name}", "GET")["data"]["backup"] for name in ("other", "namesake"))
    vault.call("transit/restore/other", backup=namesake, force=True)
    uncached = s3_client(cluster.endpoints[1], cluster.keys)
    with pytest.raises(ClientError, match="An encryption key is missing"):
        uncached.get_object(**place)
    wait_for_cause(cluster, "Vault cannot decrypt the KMS key other")
    assert error_of(uncached.put_object, **put)[0] == 503
    vault.call("transit/restore/other", backup=original, force=True)
    assert uncached.get_object(**place)["Body"].read() == b"kept"
    assert not any(writer.refusals for writer in writers)


def test_another_library_decrypts_an_object_with_what_vault_returns(cluster, vault, tmp_path):
    s3, bucket, keys = s3_client(cluster.endpoints[0], cluster.keys), fresh_name(), tmp_path / "keys"
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="by hand", Body=body(0), **SSE_KMS)
    script = Path(__file__).parents[2] / "tools" / "decrypt_object.py"
    command = [sys.executable, script, "by hand", *(cluster.folder / node.name / "disk1" for node in cluster.nodes)]
    advice = subprocess.run(command, capture_output=True, text=True, check=False).stderr
    path, ciphertext = re.findall(r"vault write -field=plaintext (\S+) ciphertext=(\S+)", advice)[0]
    keys.write_text(vault.call(path, ciphertext=ciphertext)["data"]["plaintext"])
    assert subprocess.check_output([*command, "--key-file", keys]) == body(0)


def back_up_and_delete(vault, transit_key):
    vault.call(f"transit/keys/{transit_key}/config", deletion_allowed=True, exportable=True, allow_plaintext_backup=True)
    backup = vault.call(f"transit/backup/{transit_key}", "GET")["data"]["backup"]
    vault.call(f"transit/keys/{transit_key}", "DELETE")
    return backup


def test_lost_keys_come_back_beside_their_successors(cluster, vault):
    s3, bucket, backups = s3_client(cluster.endpoints[0], cluster.keys), fresh_name(), []
    s3.create_bucket(Bucket=bucket)
    key = cluster.admin("kms", "create", "lost")
    for number in range(3):
        s3.put_object(Bucket=bucket, Key=str(number), Body=body(number), **{**SSE_KMS, "SSEKMSKeyId": "lost"})
        if number < 2:
            backups.append((key["transit_key"], back_up_and_delete(vault, key["transit_key"])))
            key = cluster.admin("kms", "rotate", "lost", "--force")
    vault.call(f"transit/restore/{backups[1][0]}", backup=backups[1][1])
    vault.call("transit/keys/lost")
    uncached = s3_client(cluster.endpoints[1], cluster.keys, retries={"total_max_attempts": 1})
    with pytest.raises(ClientError, match="An encryption key is missing"):
        uncached.get_object(Bucket=bucket, Key="0")
    wait_for_cause(cluster, r"never with force.* restore it as _restored-1\.lost")
    vault.call("transit/restore/_restored-1.lost", backup=backups[0][1])
    for number in range(3):
        assert uncached.get_object(Bucket=bucket, Key=str(number))["Body"].read() == body(number)


def test_a_name_that_another_cluster_has_lost_stays_free(cluster, vault, tmp_path):
    other = Store(tmp_path)
    other.process.env = {**os.environ, **FEW_PARTITIONS, **vault.settings()}
    try:
        other.start().ringfort("kms", "create", "shared")
    finally:
        other.process.kill()
    backup = back_up_and_delete(vault, "shared")
    assert cluster.admin("kms", "create", "shared")["transit_key"].startswith("shared-")
    vault.call("transit/restore/shared", backup=backup)


def test_extract_asks_vault_for_the_keys(vault: Vault, tmp_path: Path) -> None:
    store = Store(tmp_path, more=("--bucket", "photos"))
    store.process.env = {**os.environ, **FEW_PARTITIONS, **vault.settings()}
    try:
        store.start().s3().put_object(Bucket="photos", Key="k", Body=body(0), **SSE_S3)
    finally:
        store.process.kill()
    argv = [store.binary, "extract", "--disk", store.data, "--to", tmp_path / "out"]
    assert "give --vault-address" in subprocess.run(argv, capture_output=True, text=True).stdout
    subprocess.run(argv, env=store.process.env, check=True)
    assert (tmp_path / "out/objects/photos/k").read_bytes() == body(0)


def test_a_denied_key_stops_no_other_rewrite(cluster, vault):
    s3, bucket = s3_client(cluster.endpoints[0], cluster.keys), fresh_name()
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="k", Body=b"plain")
    cluster.admin("kms", "create", "denied")
    policy = vault.call("sys/policies/acl/ringfort", "GET")["data"]["policy"]
    vault.call("sys/policies/acl/ringfort", policy=policy + 'path "transit/decrypt/denied" { capabilities = ["deny"] }')
    try:
        done = cluster.admin("rewrite", "encrypt", bucket, "--wait")
    finally:
        vault.call("sys/policies/acl/ringfort", policy=policy)
    assert done["rewrites"][0]["rewritten"] == 1
    assert any("the KMS key denied" in it for it in done["warnings"])


def test_doctor_reports_a_token_near_its_maximum_age(cluster, vault):
    def reported():
        at = ("--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", cluster.admin_token)
        return [it["what"] for it in cluster.run("doctor", "--json", *at, codes=(0, 1))["findings"] if it["code"] == "vault-token"]

    vault.issue_token(period="30m", explicit_max_ttl="48h")
    wait_until(lambda: 0 < cluster.metric(cluster.gateways[0], "ringfort_kms_vault_token_left_seconds") <= 1800, "the new token", 60)
    assert not reported()
    vault.issue_token(ttl="5s", renewable=False)
    wait_until(lambda: len(reported()) == len(cluster.processes), "findings", 60)
    vault.issue_token(period="1h")
    wait_until(lambda: not reported(), "the findings to go", 60)
