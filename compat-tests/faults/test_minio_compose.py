"""A server that is started as MinIO's compose files start theirs."""

import json
import os
import subprocess
from http.client import HTTPConnection

import pytest
from harness.clients import client_of, error_of, s3_client
from harness.cluster import Keys, http_status
from harness.minio_volume import Volume
from harness.ports import free_ports
from harness.process import ManagedProcess, wait_until

ROOT = Keys("admin@example.com", "a secret with spaces")


class Container:
    """The image's links and variables, in a folder."""

    def __init__(self, folder):
        self.folder = folder
        self.address, console = (f"127.0.0.1:{port}" for port in free_ports(2))
        self.endpoint = f"http://{self.address}"
        for name in ("ringfort", "sh", "mc", "curl"):
            (folder / name).symlink_to(os.path.abspath(os.environ["RINGFORT_BIN"]))
        (folder / "preset").mkdir()
        (folder / "password").write_text(ROOT.secret_key + "\r\n")
        (folder / "env").write_text(f'\ufeffexport MINIO_ROOT_USER="{ROOT.access_key}"\r\n# MINIO_DOMAIN=x\r\nMINIO_DOMAIN=s3.test\r\n')
        self.env = {
            "HOME": str(folder),
            "RINGFORT_DATA": str(folder / "preset"),
            "MINIO_CONFIG_ENV_FILE": str(folder / "env"),
            "MINIO_ROOT_PASSWORD_FILE": str(folder / "password"),
            "MINIO_DEFAULT_BUCKETS": "minio, open:download",
            "MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN": "hidden-token",
        }
        script = f"minio server {folder}/d{{1...3}} --address '{self.address}' --console-address {console} --quiet"
        self.process = ManagedProcess("server", [folder / "sh", "-c", script], folder / "log", env=self.env)

    def run(self, command, **env):
        name, *words = command.split()
        options = {"env": self.env | env, "cwd": self.folder, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.run([self.folder / name, *words], text=True, timeout=60, check=False, **options)

    def is_ready(self):
        assert self.process.is_alive, self.process.log_tail()
        return self.run("mc ready local").returncode == 0

    def get(self, path, **headers):
        connection = HTTPConnection(self.address, timeout=60)
        connection.request("GET", path, headers=headers)
        answer = connection.getresponse()
        result = answer.status, answer.read()
        connection.close()
        return result


@pytest.fixture(scope="module")
def container(tmp_path_factory):
    container = Container(tmp_path_factory.mktemp("compose"))
    container.process.start()
    try:
        wait_until(container.is_ready, "a healthy container", 60)
        yield container
    finally:
        container.process.kill()
    assert container.run("mc ready local").returncode == 1


def test_health_checks_and_commands_find_the_server(container):
    for check in ("live", "ready", "cluster", "cluster/read"):
        assert container.get(f"/minio/health/{check}")[0] == 200
    assert container.get("/minio/health/cluster?maintenance=true")[0] == 412
    assert container.run(f"curl -f {container.endpoint}/minio/health/live").returncode == 0
    assert container.run("ringfort status").returncode == 0
    assert sorted(path.name for path in container.folder.glob("d*")) == ["d1", "d2", "d3"]


def test_clients_keep_their_key_region_and_buckets(container):
    s3 = s3_client(container.endpoint, ROOT, region="auto")
    s3.create_bucket(Bucket="more", CreateBucketConfiguration={"LocationConstraint": "eu-west-3"})
    assert [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]] == ["minio", "more", "open"]
    for bucket, anonymous in (("open", 200), ("minio", 403)):
        s3.put_object(Bucket=bucket, Key="file", Body=b"x")
        assert container.get(f"/{bucket}/file")[0] == anonymous
    for client in (s3, s3_client(container.endpoint, ROOT, signature_version="s3")):
        assert http_status(client.generate_presigned_url("get_object", {"Bucket": "minio", "Key": "file"}), 60) == 200


def test_minios_routes_hide_no_objects(container):
    s3 = s3_client(container.endpoint, ROOT)
    for bucket, key in (("minio", "health/live"), ("minio", "admin/v3/info"), ("open", "minio/health/live")):
        s3.put_object(Bucket=bucket, Key=key, Body=b"object")
        assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == b"object"
    assert container.get("/minio/health/live", Host="open.s3.test") == (200, b"object")


def test_mc_admin_learns_the_command(container):
    status, body = container.get("/minio/admin/v3/heal/", Authorization="AWS4-HMAC-SHA256 Credential=a/20260101//s3/aws4_request")
    assert status == 501
    assert "`ringfort repair`" in json.loads(body)["Message"]


def test_only_unused_variables_get_a_warning(container):
    log = container.process.log_with("ignoring MINIO_")
    assert log.count("ignoring MINIO_") == log.count("ignoring MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN") == 1
    assert "hidden-token" not in log
    assert ROOT.secret_key not in log


@pytest.mark.parametrize(
    ("words", "variables", "code", "message"),
    [
        ("stop", {}, 2, "--data stop"),
        ("new{1..4}", {}, 2, "three dots"),
        ("http://minio{1...4}/data", {}, 2, "--node-listen"),
        ("./new --data other", {}, 2, "--data already"),
        ("./new --address :1 --listen :2", {}, 2, "give one of them"),
        ("./new", {"MINIO_ROOT_USER": "admin"}, 2, "MINIO_ROOT_PASSWORD"),
        ("./new", {"MINIO_DEFAULT_BUCKETS": "one:open"}, 2, "download"),
        ("./new", {}, 0, "no default key"),
        ("d{1...3}", {"MINIO_ROOT_USER": "other", "MINIO_ROOT_PASSWORD": "password"}, 2, "not the first access key"),
        ("--data d{1...3}", {"MINIO_ROOT_USER": "other", "MINIO_ADDRESS": "nonsense"}, 0, "ignoring MINIO_ROOT_USER"),
        ("--data d{1...3}", {"MINIO_DEFAULT_BUCKETS": "theirs:public"}, 0, "ignoring MINIO_DEFAULT_BUCKETS"),
    ],
)
def test_mistakes_are_explained(container, words, variables, code, message):
    unset = {name: "" for name in container.env if name.startswith("MINIO_")}
    done = container.run(f"ringfort server --check {words}", **unset | variables)
    assert (done.returncode, message in done.stdout) == (code, True), done.stdout


def preflight(endpoint, path):
    connection = HTTPConnection(endpoint.removeprefix("http://"), timeout=60)
    connection.request("OPTIONS", path, headers={"Origin": "http://app.test", "Access-Control-Request-Method": "PUT"})
    allowed = connection.getresponse().getheader("Access-Control-Allow-Origin")
    connection.close()
    return allowed == "http://app.test"


def test_every_page_is_admitted_unless_a_bucket_has_rules(container):
    s3 = s3_client(container.endpoint, ROOT)
    s3.create_bucket(Bucket="own--table-s3")
    assert preflight(container.endpoint, "/") and preflight(container.endpoint, "/own--table-s3/key")
    rule = {"AllowedOrigins": ["http://other.test"], "AllowedMethods": ["PUT"]}
    s3.put_bucket_cors(Bucket="own--table-s3", CORSConfiguration={"CORSRules": [rule]})
    assert not preflight(container.endpoint, "/own--table-s3/key")
    s3.delete_bucket(Bucket="own--table-s3")
    assert error_of(s3.create_bucket, Bucket="own-s3alias")[1] == "InvalidBucketName"


def test_an_existing_store_opens_only_on_request(tmp_path):
    """Its first start stands for that of an earlier release, which also dropped the quotes."""
    address, console = (f"127.0.0.1:{port}" for port in free_ports(2))
    endpoint, data = f"http://{address}", str(tmp_path / "data")
    quoted = {"MINIO_ROOT_PASSWORD": f"'{ROOT.secret_key}'"}
    for words, env, is_open in (
        (["--data", data], {"MINIO_ROOT_PASSWORD": ROOT.secret_key}, False),
        ([data], quoted, False),
        ([data], quoted | {"MINIO_API_CORS_ALLOW_ORIGIN": "https://a.test,http://*.test"}, True),
    ):
        argv = [os.environ["RINGFORT_BIN"], "server", *words, "--listen", address, "--admin-listen", console, "--partitions", "16"]
        server = ManagedProcess("server", argv, tmp_path / "log", env={"HOME": str(tmp_path), "MINIO_ROOT_USER": ROOT.access_key} | env)
        server.start()
        try:
            wait_until(lambda: http_status(f"http://{console}/health/ready") == 200, "the server", 60)
            s3_client(endpoint, ROOT).list_buckets()
            assert preflight(endpoint, "/") == is_open
        finally:
            server.kill()


def test_a_new_store_gets_minios_code_and_says_what_it_survives(container):
    capacity = json.loads(container.run("ringfort status --json").stdout)["capacity"]
    assert capacity["bodies"][0]["code"] == "2+1"
    # Its folders share a device.
    assert "while all disks are up: NO MARGIN" in container.process.log_with("  failures  ")


def open_uploads(s3):
    return [it["Key"] for it in s3.list_multipart_uploads(Bucket="media").get("Uploads", [])]


def stale_passes(volume):
    """How often the job has looked for stale uploads; None if it does not run."""
    argv = [os.environ["RINGFORT_BIN"], "jobs", "--json", "--data", volume.drives[0]]
    jobs = json.loads(subprocess.run(argv, env=volume.env, capture_output=True, text=True, check=True).stdout)
    return next((job["passes"] for process in jobs["processes"] for job in process["jobs"] if job["name"] == "stale-uploads"), None)


@pytest.mark.parametrize("is_new", [True, False], ids=["new", "upgraded"])
def test_only_a_new_store_removes_stale_uploads(tmp_path, is_new):
    """A store that `--data` has created stands for one of an earlier release."""
    volume = Volume(tmp_path, has_kms=False)
    volume.env |= {"MINIO_API_STALE_UPLOADS_CLEANUP_INTERVAL": "1s", "RINGFORT_PARTITIONS": "4"}
    minios = volume.arguments
    if not is_new:
        volume.arguments = ["server", "--data", volume.pattern, "--listen", volume.address, "--admin-listen", volume.admin]
    with volume.serving():
        volume.s3.create_bucket(Bucket="media")
        volume.s3.put_object(Bucket="media", Key="film", Body=b"kept")
        upload = volume.s3.create_multipart_upload(Bucket="media", Key="film")["UploadId"]
        volume.s3.upload_part(Bucket="media", Key="film", UploadId=upload, PartNumber=1, Body=b"part")
        if is_new:
            wait_until(lambda: stale_passes(volume) >= 2, "a whole pass", 60)
        assert open_uploads(volume.s3) == ["film"]
    volume.arguments = minios
    with volume.serving(MINIO_API_STALE_UPLOADS_EXPIRY="1s") as process:
        if is_new:
            wait_until(lambda: not open_uploads(volume.s3), "the upload's removal", 60)
        else:
            assert stale_passes(volume) is None and "lifecycle rule" in process.log_with("ignoring MINIO_API_STALE_UPLOADS_EXPIRY")
        assert volume.s3.get_object(Bucket="media", Key="film")["Body"].read() == b"kept"


def test_a_console_that_is_off_listens_only_on_loopback(tmp_path):
    """127.0.0.2 stands for the machine's other addresses."""
    volume = Volume(tmp_path, has_kms=False)
    port = volume.admin.rpartition(":")[2]
    volume.arguments[-1] = f":{port}"
    for browser, outside in (("off", None), ("on", 200)):
        with volume.serving(MINIO_BROWSER=browser, RINGFORT_PARTITIONS="4"):
            assert [http_status(f"http://127.0.0.{host}:{port}/health/live") for host in (1, 2)] == [200, outside]


def test_bitnamis_variables_count_without_a_command(tmp_path):
    volume, (port, console) = Volume(tmp_path, has_kms=False), free_ports(2)
    preset = tmp_path / "preset"
    for folder in preset, volume.drives[0]:
        folder.mkdir()
    volume.arguments = ["server", "--listen", f"127.0.0.1:{port}", "--admin-listen", "127.0.0.1:1"]
    volume.env |= {
        "RINGFORT_DATA": str(preset),
        "RINGFORT_PARTITIONS": "4",
        "MINIO_DATA_DIR": volume.pattern,
        "MINIO_API_PORT_NUMBER": str(volume.port),
        "MINIO_CONSOLE_PORT_NUMBER": str(console),
    }
    code, log = volume.refusal(MINIO_SCHEME="https")
    assert code == 2 and "public.crt" in log, log
    for _ in range(2):
        with volume.serving():
            assert http_status(f"http://127.0.0.1:{console}/health/live") == 200
    assert [(it / "server.json").exists() for it in (volume.drives[0], preset)] == [True, False]


def test_a_sessions_policy_means_what_it_does_in_minio(container):
    s3 = s3_client(container.endpoint, ROOT)
    s3.put_object(Bucket="minio", Key="secret", Body=b"x")
    statements = [
        {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::minio/*"},
        {"Effect": "Deny", "Action": ["s3:GetObject", "s3:DeleteObject"], "Resource": "arn:aws:s3:::minio/secret"},
    ]
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
    settings = {"endpoint_url": container.endpoint, "region_name": "us-east-1"}
    sts = client_of("sts", aws_access_key_id=ROOT.access_key, aws_secret_access_key=ROOT.secret_key, **settings)
    issued = sts.assume_role(RoleArn="arn:xxx:xxx:xxx:xxxx", RoleSessionName="any", Policy=policy)["Credentials"]
    session = client_of(
        "s3",
        aws_access_key_id=issued["AccessKeyId"],
        aws_secret_access_key=issued["SecretAccessKey"],
        aws_session_token=issued["SessionToken"],
        **settings,
    )

    # In MinIO, `minio/*` covers the bucket, and an action on an object covers its versions.
    assert session.list_objects_v2(Bucket="minio", Prefix="secret")["KeyCount"] == 1
    for call in (session.get_object, session.delete_object):
        assert error_of(call, Bucket="minio", Key="secret", VersionId="null") == (403, "AccessDenied")
