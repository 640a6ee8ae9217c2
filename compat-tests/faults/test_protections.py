"""A start that lacks a setting weakens nothing, and no start brings back a revoked secret."""

import base64
import json
import os
import socket
import ssl
import subprocess
from contextlib import ExitStack

import pytest
import urllib3
from botocore.exceptions import ClientError
from harness import release
from harness.clients import s3_client
from harness.cluster import Cluster, Keys
from harness.process import wait_until
from harness.sites import pair
from harness.store import Store

pytestmark = [pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own"), pytest.mark.timeout(600)]
SMALL = ("--partitions", "4", "--disk-reserve-mib", "1")
LAST_RELEASE = "4b017056"
OLD, NEW, NEWEST = (f"{it}-secret-of-at-least-32-characters" for it in ("old", "new", "newest"))


class Restarted(Store):
    """Each start has only the flags and variables that it is given."""

    def __init__(self, folder, disks=("data",)):
        super().__init__(folder, disks, more=SMALL)
        self.bare = self.process.argv[1:]

    def launch(self, *flags, **variables):
        if self.process.is_alive:
            self.stop()
        self.process.argv = self.process.restart_argv = [self.binary, *self.bare, *map(str, flags)]
        self.process.env = {**os.environ, **variables}
        self.process.start()

    def restart(self, *flags, **variables):
        self.launch(*flags, **variables)
        self.wait_ready()

    def accepts(self, key, secret):
        try:
            s3_client(f"http://{self.endpoint}", Keys(key, secret)).list_buckets()
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
            return False
        return True

    def findings(self, code):
        return [it for it in self.ringfort("doctor", codes=(0, 1))["findings"] if it["code"] == code]

    def finding(self, code):
        return json.dumps(wait_until(lambda: self.findings(code), code, 30))


@pytest.fixture
def store(tmp_path):
    store = Restarted(tmp_path)
    yield store
    store.process.terminate()


def encryption(s3, bucket="data"):
    return s3.put_object(Bucket=bucket, Key="key", Body=b"private").get("ServerSideEncryption")


def takes_token(admin, token):
    return urllib3.request("GET", f"http://{admin}/admin/v1/status", headers={"Authorization": f"Bearer {token}"}).status == 200


def setup_file(folder, **secrets):
    keys = {name: {"secret": secret, "active": True} for name, secret in secrets.items()}
    path = folder / "setup.json"
    path.write_text(json.dumps({"users": {"shop": {"policies": ["AmazonS3FullAccess"], "keys": keys}}}))
    return path


def test_encryption_and_the_region_stay_until_a_start_names_others(store):
    store.restart("--default-encryption", "AES256", "--region", "eu-west-1")
    s3 = s3_client(f"http://{store.endpoint}", store.keys(), region="eu-west-1")
    s3.create_bucket(Bucket="data", CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})
    store.restart()
    assert encryption(s3) == "AES256"
    assert store.ringfort("status")["protections"] == {"default-encryption": "AES256", "region": "eu-west-1"}

    store.restart("--default-encryption", "none")
    assert encryption(s3) is None
    store.process.log_with('action="SetProtection" what="default-encryption" value="none"')
    store.restart()
    assert encryption(s3) is None and not store.findings("settings-conflict")


def test_a_bucket_names_the_region_that_signatures_need(store):
    store.restart()
    s3_client(f"http://{store.endpoint}", store.keys()).create_bucket(Bucket="data")
    store.restart("--region", "eu-west-1")
    s3 = s3_client(f"http://{store.endpoint}", store.keys(), region="eu-west-1")
    assert s3.get_bucket_location(Bucket="data")["LocationConstraint"] == "eu-west-1"
    for answer in (s3.head_bucket(Bucket="data"), s3.list_objects_v2(Bucket="data")):
        assert answer["ResponseMetadata"]["HTTPHeaders"]["x-amz-bucket-region"] == "eu-west-1"
    assert [(it["Name"], it["BucketRegion"]) for it in s3.list_buckets(BucketRegion="eu-west-1")["Buckets"]] == [("data", "eu-west-1")]
    assert not s3.list_buckets(BucketRegion="us-east-1")["Buckets"]


def test_tls_stays_until_a_start_turns_it_off(store):
    def shakes_hands():
        assert store.process.is_alive, store.process.log_tail()
        host, port = store.endpoint.split(":")
        try:
            context = ssl.create_default_context(cafile=store.data / "tls/ca.crt")
            context.wrap_socket(socket.create_connection((host, int(port))), server_hostname=host).close()
        except OSError:
            return False
        return True

    for flags in (["--tls-self-signed"], []):
        store.launch(*flags)
        wait_until(shakes_hands, "a TLS handshake", 60)
    for flags in (["--tls-cert", "none"], []):
        store.restart(*flags)
        store.s3().list_buckets()


def test_gateways_follow_the_record_and_doctor_names_one_that_disagrees(tmp_path):
    cluster = Cluster(nodes=1, replicas=1, folder=tmp_path).start()
    with ExitStack() as undo:
        undo.callback(cluster.stop)
        first, second = (s3_client(it, cluster.keys) for it in cluster.endpoints)
        first.create_bucket(Bucket="data")
        assert encryption(second) is None

        def restart(index, *flags):
            gateway = cluster.gateways[index]
            gateway.terminate()
            gateway.restart_argv += flags
            cluster.restart(gateway)

        restart(0, "--default-encryption", "AES256")
        assert encryption(first) == "AES256"
        wait_until(lambda: encryption(second) == "AES256", "the other gateway to follow", 60, 0.1)

        restart(1, "--default-encryption", "none")
        assert (encryption(second), encryption(first)) == (None, "AES256")
        wait_until(lambda: "settings-conflict" in json.dumps(cluster.admin("doctor", codes=(0, 1))), "the finding", 60, 0.5)


@pytest.mark.parametrize("has_external_key", [False, True])
def test_a_new_root_secret_takes_effect_and_the_old_one_stays_dead(store, tmp_path, has_external_key):
    (tmp_path / "keys").write_text(f"master:{base64.b64encode(os.urandom(32)).decode()}\n")
    (tmp_path / "keys").chmod(0o600)
    flags = ["--kms-key-file", tmp_path / "keys"] if has_external_key else []
    for given, works, dead in [(OLD, OLD, NEW), (NEW, NEW, OLD), (OLD, NEW, OLD)]:
        store.restart(*flags, RINGFORT_ACCESS_KEY="root-key", RINGFORT_SECRET_KEY=given)
        assert store.accepts("root-key", works) and not store.accepts("root-key", dead), given
    assert "key rotate root-key" in store.finding("stale-secret")
    store.launch(*flags, RINGFORT_ACCESS_KEY="another-key", RINGFORT_SECRET_KEY=NEWEST)
    assert store.process.wait(60) == 2 and "(root-key)" in store.process.log_tail()


def test_a_new_admin_token_takes_effect_and_the_old_one_stays_dead(store):
    for given, works, dead in [(OLD, OLD, NEW), (NEW, NEW, OLD), (OLD, NEW, OLD)]:
        store.restart(RINGFORT_ADMIN_TOKEN=given)
        assert takes_token(store.admin, works) and not takes_token(store.admin, dead), given
    assert "RINGFORT_ADMIN_TOKEN" in store.finding("stale-secret")


def test_a_first_disk_that_returns_brings_back_no_old_token_or_setting(tmp_path):
    store = Restarted(tmp_path, ("a", "b", "c"))
    with ExitStack() as undo:
        undo.callback(store.process.terminate)
        store.restart(RINGFORT_ADMIN_TOKEN=OLD)
        keys = store.keys()
        store.s3().create_bucket(Bucket="photos")
        wait_until(lambda: all((it / "store/root-key.made").exists() for it in store.disks[1:]), "the copies", 30)
        store.stop()
        store.data.rename(tmp_path / "away")
        store.data.mkdir()
        store.restart("--base-domain", "s3.example", RINGFORT_ADMIN_TOKEN=NEW)
        store.stop()
        store.data.rmdir()
        (tmp_path / "away").rename(store.data)

        for variables in ({}, {"RINGFORT_ADMIN_TOKEN": OLD}):
            store.restart(**variables)
            assert takes_token(store.admin, NEW) and not takes_token(store.admin, OLD)
            assert store.accepts(keys.access_key, keys.secret_key)
            answer = urllib3.request("GET", f"http://{store.endpoint}/key", headers={"Host": "photos.s3.example"})
            assert b"AccessDenied" in answer.data, answer.data


def test_a_gateway_takes_a_new_admin_token(tmp_path):
    cluster = Cluster(nodes=1, gateways=1, replicas=1, folder=tmp_path).start()
    with ExitStack() as undo:
        undo.callback(cluster.stop)
        gateway = cluster.gateways[0]
        for variables in ({"RINGFORT_ADMIN_TOKEN": NEW}, {}, {"RINGFORT_ADMIN_TOKEN": cluster.admin_token}):
            gateway.terminate()
            gateway.env = {**cluster.env, **variables}
            cluster.restart(gateway)
            assert takes_token(cluster.gateway_admin[0], NEW) and not takes_token(cluster.gateway_admin[0], cluster.admin_token)


def test_a_gateway_reports_a_root_secret_that_it_does_not_apply(tmp_path):
    cluster = Cluster(nodes=1, gateways=1, replicas=1, folder=tmp_path).start()
    with ExitStack() as undo:
        undo.callback(cluster.stop)
        gateway, key = cluster.gateways[0], cluster.keys.access_key
        gateway.terminate()
        gateway.env = {**cluster.env, "RINGFORT_ACCESS_KEY": key, "RINGFORT_SECRET_KEY": NEW}
        cluster.restart(gateway)
        wait_until(lambda: f"key rotate {key}" in json.dumps(cluster.admin("doctor", codes=(0, 1))), "the finding", 60, 0.5)
        s3_client(cluster.endpoints[0], cluster.keys).list_buckets()


def test_a_set_up_file_revives_a_key_only_by_a_command_or_with_a_new_secret(store, tmp_path):
    names = ("rotate", "delete", "disable")
    file = setup_file(tmp_path, **dict.fromkeys(names, OLD))
    store.restart("--setup", file)
    for name in names:
        assert store.accepts(name, OLD)
        store.ringfort("key", name, name)
    store.restart("--setup", file)
    assert not any(store.accepts(name, OLD) for name in names)
    assert f"ringfort apply {file}" in store.finding("stale-secret")

    store.ringfort("apply", file, "--yes")
    assert all(store.accepts(name, OLD) for name in names)
    wait_until(lambda: not store.findings("stale-secret"), "the end of the finding", 60)

    for name in names:
        store.ringfort("key", name, name)
    store.restart("--setup", setup_file(tmp_path, **dict.fromkeys(names, NEW)))
    assert all(store.accepts(name, NEW) for name in names)


def test_a_restart_does_not_reopen_a_bucket_that_its_file_declares_public(store, tmp_path):
    file = tmp_path / "public.yaml"
    file.write_text("buckets: {assets: {policy: download}}")
    store.restart("--setup", file)
    store.s3().delete_bucket_policy(Bucket="assets")

    store.restart("--setup", file)
    with pytest.raises(ClientError, match="NoSuchBucketPolicy"):
        store.s3().get_bucket_policy(Bucket="assets")
    assert "`policy` of the bucket assets" in store.finding("stale-secret")
    store.ringfort("apply", file, "--yes")
    store.s3().get_bucket_policy(Bucket="assets")
    wait_until(lambda: not store.findings("stale-secret"), "the end of the finding", 60)


@pytest.fixture
def other(tmp_path):
    (tmp_path / "other").mkdir()
    store = Restarted(tmp_path / "other")
    yield store
    store.process.terminate()


@pytest.mark.parametrize("way", ["failover", "promote", "unpair"])
def test_a_former_follower_revives_nothing_that_its_leader_has_revoked(store, other, tmp_path, way):
    """The follower has seen the file, but not its later key `unseen`, which is gone before the pairing."""
    other.restart("--setup", setup_file(tmp_path))
    file = setup_file(tmp_path, unseen=OLD, rotate=OLD, delete=OLD)
    store.restart("--setup", file)
    store.s3().create_bucket(Bucket="data")
    store.ringfort("key", "delete", "unseen")
    pair(store, other, "--existing", "remove")
    store.ringfort("site", "sync")
    for name in ("rotate", "delete"):
        assert other.accepts(name, OLD)
        store.ringfort("key", name, name)
    store.ringfort("site", "sync")
    match way:
        case "failover":
            store.ringfort("replication", "failover", "--all")
        case "promote":
            store.stop()
            other.ringfort("replication", "promote", "--all")
        case "unpair":
            other.ringfort("site", "delete")

    other.restart("--setup", file)
    assert not any(other.accepts(name, OLD) for name in ("unseen", "rotate", "delete"))
    assert f"ringfort apply {file}" in other.finding("stale-secret")
    other.restart("--setup", setup_file(tmp_path, rotate=NEW))
    assert other.accepts("rotate", NEW)


def test_a_backup_revives_nothing_in_its_own_store_or_by_a_start_of_another(store, other, tmp_path):
    file, backup = setup_file(tmp_path, rotate=OLD, delete=OLD), tmp_path / "backup"
    store.restart("--setup", file)
    store.ringfort("key", "rotate", "rotate")
    store.ringfort("user", "create", "leaver")
    store.ringfort("backup", "create", "--unsealed", "--output", backup)
    store.ringfort("key", "delete", "delete")
    store.ringfort("user", "delete", "leaver")

    load = ("backup", "restore", backup, "--buckets-and-keys")
    problems = store.ringfort(*load, codes=(1,))["problems"]
    assert [it.partition(":")[0] for it in problems] == ["identity/root/user/leaver", "key/delete"]
    assert not store.accepts("delete", OLD)
    assert [it["name"] for it in store.ringfort("user", "list")] == ["shop"]

    other.restart()
    assert other.ringfort(*load)["problems"] == []
    other.restart("--setup", file)
    assert other.accepts("delete", OLD) and not other.accepts("rotate", OLD)
    other.finding("stale-secret")


def test_the_shells_aws_key_is_not_adopted(store):
    store.restart(AWS_ACCESS_KEY_ID="AKIAEXAMPLE", AWS_SECRET_ACCESS_KEY=OLD)
    assert not store.accepts("AKIAEXAMPLE", OLD)
    assert subprocess.run(["grep", "-rq", OLD, store.data], check=False).returncode == 1


@release.long_unless_built(LAST_RELEASE)
def test_an_upgrade_revives_nothing_and_can_be_rolled_back(store, tmp_path):
    new, old = store.binary, release.binary_of(LAST_RELEASE)
    store.binary = old
    store.restart("--setup", setup_file(tmp_path, shop=OLD))
    store.s3().create_bucket(Bucket="data")
    store.ringfort("key", "delete", "shop")

    store.binary = new
    store.restart("--setup", setup_file(tmp_path, shop=OLD), "--default-encryption", "AES256", "--base-domain", "s3.example")
    assert not store.accepts("shop", OLD)
    store.finding("stale-secret")
    store.restart("--setup", setup_file(tmp_path, shop=NEWEST))
    assert store.accepts("shop", NEWEST) and encryption(store.s3()) == "AES256"

    store.binary = old
    store.restart()
    assert store.s3().get_object(Bucket="data", Key="key")["Body"].read() == b"private"
