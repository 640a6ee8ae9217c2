"""`ringfort apply`, `export`, `--setup` and `key rotate` against real processes."""

import base64
import json
import os
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness.clients import error_of, s3_client
from harness.cluster import Cluster, Keys
from harness.process import wait_until
from harness.store import Store

REPOSITORY = Path(__file__).resolve().parents[2]
GUIDE = re.search(r"```yaml\n(.*?)```", (REPOSITORY / "docs/guide/setup.md").read_text(), re.S)[1]
SHOP = Keys("shop-key", "00001234")


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Starts a server, or only prepares one."""
    monkeypatch.setenv("SHOP_SECRET", SHOP.secret_key)
    with ExitStack() as stack:

        def start(name, *more, is_started=True):
            (tmp_path / name).mkdir()
            store = Store(tmp_path / name, more=more)
            stack.callback(store.process.kill)
            return store.start() if is_started else store

        yield start


def written(path, text, encoding="utf-8"):
    path.write_bytes(text.encode(encoding))
    return path


def test_a_server_starts_with_the_guides_file(start, tmp_path):
    file = written(tmp_path / "setup.yaml", GUIDE.replace("\n", "\r\n"), "utf-16")
    store = start("store", "--setup", file)
    shop = s3_client(f"http://{store.endpoint}", SHOP)
    assert shop.put_object(Bucket="uploads", Key="a", Body=b"a")["ServerSideEncryption"] == "AES256"
    assert error_of(lambda: shop.put_object(Bucket="assets", Key="a", Body=b"a")) == (403, "AccessDenied")
    assert store.ringfort("apply", file)["changes"] == []

    wrong = GUIDE.replace("[write-uploads]", "[write-upload]").replace("assets:", "other:")
    refused = store.run("apply", written(file, wrong))
    line = 1 + wrong[: wrong.index("[write-upload]")].count("\n")
    assert refused.returncode == 2 and f"line {line}: user shop" in refused.stderr
    assert [it["Name"] for it in store.s3().list_buckets()["Buckets"]] == ["assets", "uploads"]

    store.ringfort("apply", written(file, "{}"), "--prune")
    assert [it["Name"] for it in store.s3().list_buckets()["Buckets"]] == ["uploads"]
    assert error_of(lambda: shop.get_object(Bucket="uploads", Key="a")) == (403, "InvalidAccessKeyId")


def test_an_export_gives_a_namesake_no_rights(start):
    store = start("store")
    allow = {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::root:user/ann"}, "Action": "s3:GetObject"}
    policy = {"Bucket": "hers", "Policy": json.dumps({"Statement": allow | {"Resource": "arn:aws:s3:::hers/*"}})}
    store.ringfort("user", "create", "ann")
    store.s3().create_bucket(Bucket="hers")
    store.s3().put_bucket_policy(**policy)
    store.ringfort("user", "delete", "ann")
    assert store.run("export").returncode == 0

    store.ringfort("user", "create", "ann")
    refused = store.run("export")
    assert refused.returncode == 1 and "user/ann" in refused.stderr and not refused.stdout, refused.stderr
    store.s3().put_bucket_policy(**policy)
    assert store.run("export").returncode == 0


def test_an_export_of_every_setting_makes_an_equal_store(start, tmp_path, monkeypatch):
    far, first, second = (start(name) for name in ("far", "first", "second"))
    far.s3().create_bucket(Bucket="cold")
    monkeypatch.setenv("SECRET", "from-the-variable")
    written(tmp_path / "read.json", '{"Statement": {"Effect": "Allow", "Action": "s3:Get*", "Resource": "*"}}')
    everything = (REPOSITORY / "gateway/services/setup/src/tests/everything.yaml").read_text()
    # A store refuses a link to a provider that it does not have.
    first.ringfort("apply", written(tmp_path / "most.yaml", re.sub(r"(?m)^ +links: .*\n", "", everything)))
    there = {"endpoint": f"http://{far.endpoint}", "access_key": far.keys().access_key, "secret_key": far.keys().secret_key}
    rest = {
        "remotes": {"far": there | {"bandwidth": "1MiB", "accounts": ["root", "acme"]}},
        "tiers": {"GLACIER": there | {"bucket": "cold", "prefix": "site", "requires_restore": True}},
        "buckets": {"plain": {"replication": "far/copy"}},
    }
    first.ringfort("apply", written(tmp_path / "rest.json", json.dumps(rest, indent="\t")))
    key = written(tmp_path / "key", base64.b64encode(os.urandom(32)).decode())

    def export(store):
        done = store.run("export", "--secrets", "--key-file", key)
        assert done.returncode == 0 and far.keys().secret_key not in done.stdout, done.stderr
        return done.stdout

    file = written(tmp_path / "export.json", export(first))
    second.ringfort("apply", file, "--key-file", key, "--prune")
    assert export(second) == file.read_text()
    assert first.ringfort("apply", file, "--key-file", key, "--prune")["changes"] == []

    # An export could hide what it fails to read, so S3 must agree.
    clients = [s3_client(f"http://{store.endpoint}", first.keys()) for store in (first, second)]
    settings = "acl cors encryption lifecycle_configuration notification_configuration ownership_controls policy tagging versioning website"
    calls = [(f"get_bucket_{name}", "photos") for name in settings.split()]
    calls += [("get_object_lock_configuration", "photos"), ("get_public_access_block", "photos"), ("get_bucket_replication", "plain")]
    for call, bucket in calls:
        one, other = (getattr(s3, call)(Bucket=bucket) | {"ResponseMetadata": None} for s3 in clients)
        assert one == other and len(one) > 1, call


def test_a_mistake_stops_only_a_new_store(start, tmp_path):
    file = written(tmp_path / "setup.yaml", "buckets:\n  one: {}\nusers:\n  ann:\n    groups: [team]\n")
    store = start("store", "--setup", file, is_started=False)
    code, log = store.refuses_to_start()
    assert code == 2 and "line 5: user ann" in log
    written(file, file.read_text() + "groups: {team: {}}\n")
    store.start().stop()
    written(file, "users:\n  bob:\n    groups: [other]\n")
    store.start().s3().head_bucket(Bucket="one")
    assert "line 3: user bob" in store.run("jobs").stdout


def test_a_doubtful_file_is_explained_and_stops_no_start(start, tmp_path):
    file = written(tmp_path / "setup.yaml", GUIDE + '      typo-key:\n        secret: "${SHOP_SECRET}"\n')
    store = start("store", "--setup", file)
    refused = store.run("apply", file)
    assert refused.returncode == 2 and "{env: NAME}" in refused.stderr
    assert "typo-key" in store.run("jobs").stdout and "typo-key" not in store.run("key", "list").stdout

    written(file, GUIDE.replace("{Prefix: tmp/}", "{Prefix: }"))
    refused = store.run("apply", file)
    assert refused.returncode == 2 and "a blank `Prefix`" in refused.stderr
    store.stop()
    assert "tmp/" in str(store.start().s3().get_bucket_lifecycle_configuration(Bucket="uploads")["Rules"])

    written(file, GUIDE.replace("{Prefix: tmp/}", '{Prefix: ""}').replace("download", "null").replace("shop-key", "new-key"))
    plan = subprocess.run([store.binary, "apply", file, "--dry-run", "--data", store.data], capture_output=True, text=True, check=True)
    shown = " ".join(plan.stdout.split())
    assert store.admin in shown and SHOP.secret_key not in shown
    assert '- Prefix: tmp/ + Prefix: "" ! deletes objects: expires every object in the whole bucket' in shown
    assert "shop-key of the user shop: it is not revoked" in shown and "`policy`, which makes it public" in shown
    assert "`policy` is null" in plan.stderr


def test_the_first_keys_secret_changes_and_does_not_come_back(start, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    store = start("store", is_started=False)

    def start_with(secret):
        store.process.env = os.environ | {"RINGFORT_ACCESS_KEY": "first", "RINGFORT_SECRET_KEY": secret}
        store.start()

    def client(secret):
        return s3_client(f"http://{store.endpoint}", Keys("first", secret))

    def command(*words):
        return subprocess.run([store.binary, *words], capture_output=True, text=True, check=True).stdout

    start_with("first-secret")
    store.stop()
    start_with("second-secret")
    assert error_of(client("first-secret").list_buckets) == (403, "SignatureDoesNotMatch")

    command("profile", "create", "own", "--admin-endpoint", f"http://{store.admin}", "--admin-token", "first:second-secret")
    third = json.loads(command("key", "rotate", "first", "--profile", "own", "--json"))["secret_key"]
    assert "operator: true" in command("export", "--profile", "own")
    wait_until(lambda: store.keys().secret_key == third, "the new secret in root-key.json", 60)
    store.stop()
    start_with("second-secret")
    assert error_of(client("second-secret").list_buckets) == (403, "SignatureDoesNotMatch")
    client(third).list_buckets()

    for fields, is_operator in (("secret: fourth-secret", True), ("operator: false", False)):
        store.ringfort("apply", written(tmp_path / "setup.yaml", f"keys: {{first: {{{fields}}}}}"))
        assert store.ringfort("key", "show", "first")["is_operator"] == is_operator


def test_all_processes_of_a_cluster_apply_one_file_at_once(tmp_path):
    file = written(tmp_path / "setup.yaml", GUIDE)
    settings = {"RINGFORT_SETUP": str(file), "SHOP_SECRET": SHOP.secret_key}
    cluster = Cluster(folder=tmp_path, settings=settings).start()
    try:
        for endpoint in cluster.endpoints:
            s3_client(endpoint, SHOP).put_object(Bucket="uploads", Key="a", Body=b"a")
        assert cluster.admin("apply", file)["changes"] == []
    finally:
        cluster.stop()
