"""Runs the guide's recipes for applications, and has each application store something and read it back."""

import base64
import hashlib
import json
import os
import re
import shutil
import signal
import tempfile
import urllib.request
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest
from harness import peers
from harness.cli import aws_binary
from harness.clients import error_of
from harness.cluster import Keys, http_status
from harness.minio_volume import Volume
from harness.minio_workload import policy, statement
from harness.page import DOCS, blocks
from harness.ports import free_ports
from harness.process import ManagedProcess, wait_until
from harness.recipe import environment, run, script
from harness.store import Store

pytestmark = pytest.mark.long
BODY = hashlib.shake_128(b"recipes").digest(12 << 20)
PATH = os.environ.get("RINGFORT_APPLICATIONS", "") + os.pathsep + os.environ["PATH"]
# Gitea and PostgreSQL refuse root.
AS_USER = ["unshare", "--map-user=nobody", "--map-group=nogroup"] if os.geteuid() == 0 else []


def recipe(heading, program, page="applications.md"):
    if shutil.which(program, path=PATH) is None:
        pytest.skip(f"{program} is not installed")
    (block,) = blocks(heading, page)
    return block


@pytest.fixture
def env():
    # Short enough for the name of a socket.
    with tempfile.TemporaryDirectory() as home:
        (Path(home) / "photos").mkdir()
        (Path(home) / "photos/a b.jpg").write_bytes(BODY)
        yield environment(Path(home), PATH=PATH)


@pytest.fixture
def store(tmp_path, request):
    made = Store(tmp_path, more=["--bucket", "my-bucket", *getattr(request, "param", [])])
    made.process.start()
    try:
        wait_until(lambda: " is ready." in made.process.log_path.read_text(), "the welcome", 60)
        yield made
    finally:
        made.process.kill()


def against(store, commands, scheme="http"):
    return AS_USER + script(commands, f"{scheme}://{store.endpoint}", store.keys())


def actions_of(application):
    (actions,) = re.findall(rf"^\| .*{application}.* \| `(.*)` \|$", (DOCS / "applications.md").read_text(), re.MULTILINE)
    return actions


def limited(store, env, application, bucket="my-bucket"):
    """Commands that switch to a key with only the actions that the guide lists for the application."""
    (block,) = blocks("Give it a limited key", "applications.md")
    commands = f'ringfort() {{ {store.binary} "$@" --data {store.data} --json; }}\n{block.replace("my-bucket", bucket)}'
    key = json.loads(run(["bash", "-euc", commands], env | {"ACTIONS": actions_of(application)}))
    return f"export AWS_ACCESS_KEY_ID={key['access_key']} AWS_SECRET_ACCESS_KEY={key['secret_key']}\n"


def sizes(store):
    return [it["Size"] for it in store.s3().list_objects_v2(Bucket="my-bucket")["Contents"]]


@contextmanager
def serving(store, commands, env, url):
    process = ManagedProcess("application", ["setsid", *against(store, f"cd\n{commands}")], store.folder / "application.log", env=env)
    process.start()
    try:
        wait_until(lambda: not process.is_alive or http_status(url) == 200, url, 60)
        assert process.is_alive, process.log_tail()
        yield
    finally:
        if process.is_alive:
            os.killpg(process.pid, signal.SIGKILL)
        process.kill()


def call(method, url, body=None, **headers):
    request = urllib.request.Request(url, body, {"Content-Type": "application/octet-stream", **headers}, method=method)
    with urllib.request.urlopen(request, timeout=240) as response:
        return response.headers, response.read()


def test_rclone(store, env):
    run(against(store, limited(store, env, "rclone") + recipe("rclone", "rclone", "connect.md")), env)
    assert store.s3().get_object(Bucket="my-bucket", Key="photos/a b.jpg")["Body"].read() == BODY


def test_restic(store, env):
    store.s3().create_bucket(Bucket="backups")
    commands = limited(store, env, "restic", "backups") + recipe("restic", "restic", "connect.md")
    run(against(store, commands), env | {"RESTIC_PASSWORD": "secret"})
    assert Path(env["HOME"], "restored/photos/a b.jpg").read_bytes() == BODY


def test_duckdb(store, env):
    # conda-forge builds the extension itself, so it lacks DuckDB's signature.
    commands = limited(store, env, "DuckDB") + recipe("DuckDB", "duckdb").replace("duckdb", "duckdb -unsigned")
    assert "499500" in run(against(store, commands), env)
    assert len(sizes(store)) == 1


def test_mlflow(store, env):
    env |= {"MLFLOW_DISABLE_TELEMETRY": "true", "MLFLOW_TRACKING_URI": "./runs"}
    assert run(against(store, limited(store, env, "MLflow") + recipe("MLflow", "mlflow")), env).endswith("hello\n")
    assert sizes(store) == [5]


@contextmanager
def gitea(store, env, key):
    """Yields a function that uploads a package, and returns one that downloads it."""
    (port,), home = free_ports(1), env["HOME"]
    Path(home, "app.ini").write_text(
        f"WORK_PATH = {home}\n[server]\nHTTP_ADDR = 127.0.0.1\nHTTP_PORT = {port}\nDISABLE_SSH = true\n[database]\nDB_TYPE = sqlite3\n"
        "[security]\nINSTALL_LOCK = true\n[cron.update_checker]\nENABLED = false\n"
    )
    api, login = f"http://127.0.0.1:{port}/api", "Basic " + base64.b64encode(b"ci:long-secret").decode()

    def push(body):
        url = f"{api}/packages/ci/generic/tool/1.{len(body)}/tool.bin"
        call("PUT", url, body, Authorization=login)
        return lambda: call("GET", url, Authorization=login)[1]

    with serving(store, key + recipe("Gitea", "gitea"), env, f"{api}/v1/version"):
        run(against(store, "gitea --config ~/app.ini admin user create --username ci --password long-secret --email ci@example.com"), env)
        yield push


@contextmanager
def registry(store, env, key):
    """Yields a function that pushes a tagged image with one layer, and returns one that pulls it."""
    (port,) = free_ports(1)
    api, kind = f"http://127.0.0.1:{port}/v2/", "application/vnd.oci.image.manifest.v1+json"

    def push_blob(body, media_type):
        digest = "sha256:" + hashlib.sha256(body).hexdigest()
        upload, _ = call("POST", f"{api}app/blobs/uploads/", b"")
        upload, _ = call("PATCH", upload["Location"], body)
        call("PUT", f"{upload['Location']}&digest={digest}", b"")
        return {"mediaType": f"application/vnd.oci.image.{media_type}", "digest": digest, "size": len(body)}

    def push(body):
        tag, config, layer = f"v{len(body)}", push_blob(b"{}", "config.v1+json"), push_blob(body, "layer.v1.tar")
        manifest = {"schemaVersion": 2, "mediaType": kind, "config": config, "layers": [layer]}
        call("PUT", f"{api}app/manifests/{tag}", json.dumps(manifest).encode(), **{"Content-Type": kind})
        return lambda: pull(tag)

    def pull(tag):
        assert tag in json.loads(call("GET", f"{api}app/tags/list")[1])["tags"]
        (layer,) = json.loads(call("GET", f"{api}app/manifests/{tag}", Accept=kind)[1])["layers"]
        return call("GET", f"{api}app/blobs/{layer['digest']}")[1]

    with serving(store, key + recipe("A container registry", "docker-registry").replace(":5000", f":{port}"), env, api):
        yield push


each_service = pytest.mark.parametrize(
    ("name", "service"), [("Gitea", gitea), ("A container registry", registry)], ids=["gitea", "registry"]
)


@each_service
def test_service(store, env, name, service):
    with service(store, env, limited(store, env, name)) as push:
        assert push(BODY)() == BODY
    assert len(BODY) in sizes(store)


@each_service
def test_service_keeps_running_while_ringfort_replaces_minio(tmp_path, env, name, service):
    volume, keys = Volume(tmp_path, has_kms=False), Keys("app", "app-password")
    store = SimpleNamespace(endpoint=volume.address, folder=tmp_path, keys=lambda: keys)
    with ExitStack() as running:
        with volume.on_minio(peers.program("minio")):
            volume.s3.create_bucket(Bucket="my-bucket")
            admin = volume.administrator()
            admin.policy_add("app", policy=policy(statement("Allow", actions_of(name), "my-bucket my-bucket/*")))
            admin.user_add(keys.access_key, keys.secret_key)
            admin.policy_set("app", user=keys.access_key)
            push = running.enter_context(service(store, env, ""))
            pull = push(BODY)
        with volume.serving():
            assert pull() == BODY
            assert push(BODY * 3)() == BODY * 3
            assert error_of(volume.client(keys.access_key, keys.secret_key).create_bucket, Bucket="other") == (403, "AccessDenied")


@pytest.mark.parametrize("store", [["--tls-self-signed"]], indirect=True)
def test_pgbackrest(store, env):
    commands = f"""
{limited(store, env, "pgBackRest")}
export PGDATA=~/db PGHOST=~ PGDATABASE=postgres AWS_CA_BUNDLE={store.data}/tls/ca.crt
export PGBACKREST_CONFIG=~/pgbackrest.conf PGBACKREST_LOG_PATH=~ PGBACKREST_LOCK_PATH=~ PGBACKREST_SPOOL_PATH=~
initdb --no-sync
echo "listen_addresses = ''
unix_socket_directories = '$HOME'
archive_mode = on
archive_command = 'pgbackrest --stanza=main archive-push %p'" >>db/postgresql.conf
pg_ctl start -l log
trap 'pg_ctl stop -s -m immediate' EXIT
psql -c 'CREATE TABLE numbers AS SELECT generate_series(0, 999) AS n'
{recipe("pgBackRest", "pgbackrest").replace("/etc/", "~/")}
pg_ctl stop
rm -r db
pgbackrest --stanza=main restore
pg_ctl start -l log
psql -Atc 'SELECT sum(n) FROM numbers'
"""
    store.endpoint = store.endpoint.replace("127.0.0.1", "localhost")
    assert run(against(store, commands, "https"), env).endswith("499500\n")


def test_a_projects_own_tests(env):
    s3, admin = (f"127.0.0.1:{port}" for port in free_ports(2))
    home = env["HOME"]
    Path(home, "ringfort").symlink_to(os.environ["RINGFORT_BIN"])
    env |= {"PATH": f"{home}:{PATH}", "TMPDIR": home, "RINGFORT_LISTEN": s3, "RINGFORT_ADMIN_LISTEN": admin}
    commands = f"{recipe('Your own tests', 'curl')}\n{aws_binary()} s3 ls"
    assert run(script(commands, f"http://{s3}", Keys("tests", "tests-secret")), env).endswith(" my-bucket\n")
    assert not list(Path(home).glob("tmp.*"))
