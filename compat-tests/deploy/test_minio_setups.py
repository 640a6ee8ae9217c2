"""Public projects start MinIO in many ways. Each row is our own equivalent of one, with Ringfort's image in place of MinIO's.

A row keeps the shape of the command, the mounts, the health check and the steps that follow. The real `mc` stands in for the projects'
init containers and applications. It has only today's verbs, so `alias set`, `anonymous set` and `policy attach` replace older ones.
"""

import os
import shlex
import shutil
from dataclasses import dataclass, field

import pytest
from harness.minio_volume import consent
from harness.packages import is_dynamic
from harness.peers import minio, program

ROOT, APP = ("the-root", "the-root-password"), ("the-app", "the-app-password")
WITH_CONSOLE = "server /data --console-address :9001"
VOLUME, HOST_FOLDER = "-v data:/data", "-v /srv/data:/data"
MC_READY, CURL = "mc ready local", "curl -f http://localhost:9000/minio/health/live"
CREATE = "mc mb it/files"
PUBLISH = f"{CREATE}; mc anonymous set public it/files"
ADD_USER = f"mc admin user add it {APP[0]} {APP[1]}; mc admin policy attach it readwrite --user {APP[0]}"
SHOW_USER = f"mc admin user info it {APP[0]}"
ALIAS = f"mc alias set it http://localhost:9000 {ROOT[0]} {ROOT[1]}"


@dataclass
class SetUp:
    command: str
    options: str = ""
    health: str = ""
    # What `mc` runs beside the container, with the alias `it`.
    init: str = CREATE
    # Runs in the container at once, as a hook of Kubernetes does.
    hook: str = ""
    # Runs on the host before the start.
    host: str = ""
    env: dict = field(default_factory=dict)
    has_old_variables: bool = False
    bucket: str = "files"
    port: int = 9000
    key: tuple = ROOT
    user: int = 10001
    is_for_browsers: bool = False
    # Whether the first start asks, because the store survives less than MinIO would.
    needs_consent: bool = False


def shell(script, flags="-c", options=VOLUME, **rest):
    return SetUp(f"{flags} {shlex.quote(script)}", f"--entrypoint /bin/sh {options}", **{"init": "", **rest})


DOMAIN = {"MINIO_DOMAIN": "minio"}
SET_UPS = {
    "argo": SetUp(
        "server --console-address :9001 /data", "--entrypoint minio", init="", hook="mkdir -p /data/files", has_old_variables=True
    ),
    "clickhouse": shell(
        "cd /tmp; mkdir -p ./store; minio --version; minio server --address :11111 ./store",
        port=11111, init=f"{ADD_USER}; {PUBLISH}", key=APP,
    ),
    "docs-compose": SetUp(
        "minio server --console-address :9001 /data", f"--entrypoint '' --user 1000 {HOST_FOLDER}", MC_READY,
        f"{CREATE}; mc version enable it/files", host="install -d -o 1000 /srv/data", user=1000,
    ),
    "duckdb": SetUp(
        WITH_CONSOLE, f"{HOST_FOLDER} -v /srv/config:/root/.minio",
        init=f"{ADD_USER}; mc admin user list it; {SHOW_USER}; {CREATE}; mc anonymous set download it/files; mc anonymous get it/files",
        env={"MINIO_REGION_NAME": "eu-west-1", "MINIO_ACCESS_KEY": ROOT[0], "MINIO_SECRET_KEY": ROOT[1], **DOMAIN}, key=APP,
    ),
    "ente": SetUp("server /data --address :3200 --console-address :3201", VOLUME, port=3200, is_for_browsers=True),
    "iceberg-rust": shell(
        "mkdir -p /data/files && /usr/bin/minio server /data", options="",
        env={"MINIO_ADDRESS": ":9000", "MINIO_CONSOLE_ADDRESS": ":9001"},
    ),
    "invenio": SetUp(WITH_CONSOLE, HOST_FOLDER, CURL),
    "kubeflow": SetUp(
        "server /data", f"--user 1000:0 --cap-drop ALL {HOST_FOLDER}",
        host="install -d -m 2775 /srv/data", has_old_variables=True, user=1000,
    ),
    "langfuse": shell(
        'mkdir -p /data/files && minio server --address ":9000" --console-address ":9001" /data', health=MC_READY, is_for_browsers=True
    ),
    "laravel-sail": SetUp("minio server /data/minio --console-address :8900", "-v data:/data/minio", CURL),
    "litestream": SetUp(WITH_CONSOLE),
    "loki": shell(
        "mkdir -p /data/files && \\\nmkdir -p /data/rules && \\\nminio server /data\n", "-euc", HOST_FOLDER,
        health=CURL, env={"MINIO_PROMETHEUS_AUTH_TYPE": "public", "MINIO_UPDATE": "off"}, has_old_variables=True,
    ),
    "milvus": SetUp("minio server /minio_data", "-v /srv/data:/minio_data", CURL, has_old_variables=True),
    "mimir": shell("mkdir -p /data/files && minio server --quiet /data"),
    "minio-helm": shell(
        "/usr/bin/docker-entrypoint.sh minio server /export -S /etc/minio/certs/ --address :9000 --console-address :9001",
        "-ce", "--user 1000:1000 -v /srv/data:/export", host="install -d -g 1000 -m 2775 /srv/data", health=MC_READY, user=1000, key=APP,
        init=f"if {SHOW_USER}; then exit 1; fi; {ADD_USER.replace('readwrite', 'consoleAdmin')}; {CREATE}",
    ),
    "plane": SetUp("server /export --console-address :9090", "-v data:/export"),
    "pyiceberg": SetUp(WITH_CONSOLE, init=PUBLISH, env=DOMAIN),
    "restic": shell(
        "mkdir -m 700 /tmp/config /tmp/root; minio server --address 127.0.0.1:9000 --config-dir /tmp/config /tmp/root",
        init=CREATE, has_old_variables=True,
    ),
    "spark-iceberg": SetUp(WITH_CONSOLE, init=f"mc rm -r --force it/files || true; {PUBLISH}", env=DOMAIN),
    "stoat": SetUp("server /data", HOST_FOLDER, init=f"mc ready it; {CREATE}", env=DOMAIN),
    "supabase": SetUp("server --console-address :9001 /data", HOST_FOLDER, MC_READY, "mc mb --ignore-existing it/files"),
    "supabase-storage": SetUp(
        "server --console-address :9001 /data", health="timeout 5s bash -c ':> /dev/tcp/127.0.0.1/9000' || exit 1",
        init=PUBLISH.replace("files", "warehouse--table-s3"), bucket="warehouse--table-s3", env=DOMAIN,
    ),
    "tf-provider": SetUp("server --console-address :9001 '/data{0...3}'", health=MC_READY, env={"MINIO_CI_CD": "1"}, needs_consent=True),
    "velero": SetUp("server /storage --config-dir=/config", "-v /srv/data:/storage", host="mkdir -m 777 /srv/data", has_old_variables=True),
}  # fmt: skip


def beside(engine, tmp_path, script, port=9000, key=ROOT):
    alias = f"mc alias set it http://127.0.0.1:{port} {key[0]} {key[1]}"
    mc = f'mc() {{ {shlex.quote(program("mc"))} --config-dir {shlex.quote(str(tmp_path))} "$@"; }}'
    return engine.beside(["bash", "-e", "-o", "pipefail", "-c", f"{mc}\n{alias}\n{script}"])


def put_and_get(engine, tmp_path, bucket="files", **where):
    script = f'echo kept | mc pipe it/{bucket}/a; test "$(mc cat it/{bucket}/a)" = kept'
    done = beside(engine, tmp_path, script, **where)
    assert done.returncode == 0, f"{done.stdout}{done.stderr}\n{engine.logs()}"


def root_key(has_old_variables=False):
    names = ("MINIO_ACCESS_KEY", "MINIO_SECRET_KEY") if has_old_variables else ("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD")
    return dict(zip(names, ROOT, strict=True))


@pytest.mark.parametrize("name", SET_UPS)
def test_only_the_image_changes(engine, tmp_path, name):
    it = SET_UPS[name]
    engine.run(it.host)
    env = root_key(it.has_old_variables) | it.env
    if it.needs_consent:
        engine.start(it.command, it.options, **env)
        engine.wait_for_log("RINGFORT_TAKEOVER_CONSENT=")
        env |= consent(engine.run("cat /run/store.log"))
        engine.remove()
    engine.start(it.command, it.options, **env)
    if it.hook:
        engine.run(f"docker exec store {it.hook}")
    engine.wait_for(f"curl -fs http://127.0.0.1:{it.port}/minio/health/ready", "the server")
    if it.health:
        engine.wait_for(f"docker exec store /bin/sh -c {shlex.quote(it.health)}", "a healthy container")
    if it.hook:
        engine.wait_for_log("created the bucket")
    assert engine.server_user() == it.user
    done = beside(engine, tmp_path, it.init, it.port)
    assert done.returncode == 0, done.stdout + done.stderr
    put_and_get(engine, tmp_path, it.bucket, port=it.port, key=it.key)
    if it.is_for_browsers:
        preflight = "-X OPTIONS -H 'Origin: http://app.test' -H 'Access-Control-Request-Method: PUT'"
        assert "Access-Control-Allow-Origin: http://app.test" in engine.run(f"curl -fsi {preflight} http://127.0.0.1:{it.port}/files/b")


@pytest.mark.parametrize("place", ["data", "old"])
def test_the_image_takes_over_a_volume(engine, tmp_path, place):
    """MinIO's drive is the container's /data, or lies beside it, as the guide advises if there is no room."""
    with minio(tmp_path / "minio") as peer:
        s3 = peer.client()
        s3.create_bucket(Bucket="files")
        s3.put_bucket_versioning(Bucket="files", VersioningConfiguration={"Status": "Enabled"})
        first = s3.put_object(Bucket="files", Key="old", Body=b"first")["VersionId"]
        s3.put_object(Bucket="files", Key="old", Body=b"second", ServerSideEncryption="AES256")
        peer.mc("admin", "user", "add", "peer", *APP)
        peer.mc("admin", "policy", "attach", "peer", "readwrite", "--user", APP[0])
    shutil.copytree(peer.folder / "data", engine.folder / "data/srv" / place)

    variables = {name: peer.env[name] for name in ("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD", "MINIO_KMS_SECRET_KEY")}
    if place == "data":
        engine.start(WITH_CONSOLE, HOST_FOLDER, **variables)
    else:
        engine.start(f"{WITH_CONSOLE} --takeover-from /old", f"{VOLUME} -v /srv/old:/old", **variables)
    engine.wait_until_ready()
    done = beside(engine, tmp_path, f"mc cat --version-id {first} it/files/old; mc cat it/files/old", key=APP)
    assert done.stdout.endswith("firstsecond"), f"{done.stdout}{done.stderr}\n{engine.logs()}"
    put_and_get(engine, tmp_path, key=APP)


def fill_volume(engine, tmp_path, *commands, key=ROOT):
    """Lets MinIO write /srv/data, with the object files/old."""
    with minio(tmp_path / "minio", dict(zip(root_key(), key, strict=True), MINIO_KMS_SECRET_KEY="")) as peer:
        peer.access_key, peer.secret_key = key
        peer.client().create_bucket(Bucket="files")
        peer.client().put_object(Bucket="files", Key="old", Body=b"from MinIO")
        for command in commands:
            peer.mc(*command.split())
    shutil.copytree(peer.folder / "data", engine.folder / "data/srv/data")


def assert_taken_over(engine, tmp_path, health, key=ROOT):
    engine.wait_until_ready()
    engine.run(f"docker exec store {health}")
    assert beside(engine, tmp_path, "mc cat it/files/old", key=key).stdout.endswith("from MinIO"), engine.logs()
    put_and_get(engine, tmp_path, key=key)


def test_huly_has_no_root_password_and_is_told_which_to_set(engine, tmp_path):
    command, default = "server /data --address :9000 --console-address :9001", ("minioadmin", "minioadmin")
    fill_volume(engine, tmp_path, key=default)
    engine.start(command, HOST_FOLDER)
    engine.wait_for_log("MINIO_ROOT_USER and MINIO_ROOT_PASSWORD as MinIO had them. Its default for both is minioadmin")
    engine.remove()
    engine.start(command, HOST_FOLDER, **dict.fromkeys(root_key(), "minioadmin"))
    assert_taken_over(engine, tmp_path, MC_READY, default)


def test_ente_keeps_its_stored_origins_and_region_after_the_clean_up(engine, tmp_path):
    settings = ["api cors_allow_origin=http://photos.test,http://museum.test", "site region=eu-central-2"]
    fill_volume(engine, tmp_path, *(f"admin config set peer {it}" for it in settings))
    for step, last in ("run", "the takeover is complete"), ("clean-up", "MinIO's files are deleted"):
        engine.start(f"takeover {step} /data", HOST_FOLDER, **root_key())
        engine.wait_for_log(last)
        engine.remove()
    engine.start(WITH_CONSOLE, HOST_FOLDER, **root_key(), MINIO_BROWSER_REDIRECT_URL="https://console.test")
    assert_taken_over(engine, tmp_path, MC_READY)
    assert "eu-central-2" in engine.run("cat /run/store.log")
    for origin, is_allowed in ("http://photos.test", True), ("http://other.test", False):
        answer = engine.run(
            f"curl -si -X OPTIONS -H 'Origin: {origin}' -H 'Access-Control-Request-Method: PUT' http://127.0.0.1:9000/files/b"
        )
        assert (f"Access-Control-Allow-Origin: {origin}" in answer) == is_allowed


@pytest.mark.parametrize("is_new", [False, True], ids=["filled", "new"])
def test_trigger_dev_has_bitnamis_folder_and_no_command(engine, tmp_path, is_new):
    if not is_new:
        fill_volume(engine, tmp_path)
        # Bitnami's image runs as user 1001, and keeps the root key beside the buckets.
        engine.run(f"cd /srv/data; echo {ROOT[0]} >.root_user; echo {ROOT[1]} >.root_password; chown -R 1001:0 .")
    engine.run("mkdir -p /srv/data")
    engine.start("", "-v /srv/data:/bitnami/minio/data", **root_key(), MINIO_DEFAULT_BUCKETS="packets", MINIO_BROWSER="on")
    engine.wait_until_ready()
    if not is_new:
        assert_taken_over(engine, tmp_path, CURL)
    put_and_get(engine, tmp_path, "packets")
    engine.run(f"test -e /srv/data/{'' if is_new else '.ringfort/'}server.json")


def test_azimutts_old_policy_command_publishes_nothing(engine, tmp_path):
    """Current releases of `mc` ignore `policy download`, so the bucket was private under MinIO."""
    engine.start(WITH_CONSOLE, VOLUME, **root_key(), MINIO_BROWSER_REDIRECT_URL="https://console.test")
    engine.wait_until_ready()
    script = f"{ALIAS.replace('alias set', 'config host add')}; mc mb -p it/files; mc policy download it/files; exit 0"
    engine.run(f"docker exec store sh -c {shlex.quote(script)}")
    put_and_get(engine, tmp_path)
    assert engine.run("curl -s -o /dev/null -w '%{http_code}' http://127.0.0.1:9000/files/a").strip() == "403"


def test_a_key_that_only_root_can_read_keeps_a_new_store_root(engine):
    engine.run(
        "mkdir -p /srv/config/certs; cd /srv/config/certs;"
        "openssl req -x509 -newkey rsa:2048 -nodes -keyout private.key -out public.crt -subj /CN=localhost; chmod 600 private.key"
    )
    engine.start(WITH_CONSOLE, f"{VOLUME} -v /srv/config:/root/.minio", **root_key())
    engine.wait_for_log("API: https://")
    assert engine.server_user() == 0


def test_the_stand_in_sets_up_the_server_of_its_container(engine, tmp_path):
    engine.start(WITH_CONSOLE, "", **root_key())
    engine.wait_until_ready()
    engine.run(f"docker exec store sh -ec {shlex.quote(f'{ALIAS}; {ADD_USER}; {PUBLISH}; mc version enable it/files')}")
    put_and_get(engine, tmp_path, key=APP)


def test_the_stand_in_names_a_way_out_that_works(engine, tmp_path):
    """WunderGraph runs `mc` in the server's image, with a command that the stand-in lacks."""
    script = f"{ADD_USER} && {SHOW_USER} && {PUBLISH}"
    inside = f"docker exec store sh -ec {shlex.quote(f'{ALIAS}; {script}')}"
    engine.start(WITH_CONSOLE, "", **root_key())
    engine.wait_until_ready()
    refused = engine.run(inside, check=False)
    # After a refusal within an && list, the shell goes on, and a later command fails with its own code.
    assert refused.returncode == 1 and "/usr/local/bin/mc" in refused.stderr, refused
    engine.clear()

    if is_dynamic(program("mc")) and not is_dynamic(os.environ["RINGFORT_BIN"]):
        pytest.skip("this mc needs a C library, and the image of a static binary has none")
    with open(program("mc"), "rb") as real, open(engine.folder / "data/srv/mc", "wb") as copy:
        copy.write(real.read())
    engine.run("chmod 755 /srv/mc")
    engine.start(WITH_CONSOLE, "-v /srv/mc:/usr/local/bin/mc", **root_key())
    engine.wait_until_ready()
    engine.run(inside)
    put_and_get(engine, tmp_path, key=APP)
