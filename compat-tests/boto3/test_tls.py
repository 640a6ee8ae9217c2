"""TLS in the server itself: which certificate clients get, its exchange under traffic, and who is told of a client's address."""

import contextlib
import http.client
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import tempfile
import threading
from pathlib import Path

import pytest
from botocore.exceptions import SSLError
from harness.cli import AwsCli
from harness.clients import error_of, s3_client
from harness.cluster import Keys
from harness.fuzz import RUNS, dice_for, mutated_bytes
from harness.made import made_bytes
from harness.names import fresh_name
from harness.ports import free_ports
from harness.process import ManagedProcess, wait_until

pytestmark = pytest.mark.skipif(not shutil.which("openssl"), reason="certificates are made with openssl")

READY_SECONDS = 60


def make_certificate(folder, name, hosts, *key_form):
    """A certificate that is its own authority, and its key."""
    certificate, key = folder / f"{name}.crt", folder / f"{name}.key"
    made = ["openssl", "req", "-x509", "-nodes", "-days", "30", "-subj", f"/CN={name}", "-addext", f"subjectAltName={hosts}"]
    subprocess.run([*made, *key_form, "-keyout", key, "-out", certificate], check=True, capture_output=True)
    return certificate, key


class TlsServer:
    """One `ringfort server` whose two certificates are for 127.0.0.1 and for other.test."""

    def __init__(self):
        self.folder = Path(tempfile.mkdtemp(prefix="ringfort-tls-"))
        self.s3, self.admin = free_ports(2)
        self.endpoint = f"https://127.0.0.1:{self.s3}"
        self.certificate, self.key = make_certificate(self.folder, "first", "IP:127.0.0.1,DNS:localhost", "-newkey", "rsa:2048")
        # As old tools on Windows write it: PKCS #1 with CR LF.
        old = subprocess.run(["openssl", "rsa", "-traditional", "-in", self.key], check=True, capture_output=True).stdout
        assert b"BEGIN RSA PRIVATE KEY" in old
        self.key.write_bytes(old.replace(b"\n", b"\r\n"))
        curve = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1")
        other, other_key = make_certificate(self.folder, "other", "DNS:other.test", *curve)
        env = {k: v for k, v in os.environ.items() if not k.startswith(("AWS_", "RINGFORT_"))}
        self.binary = os.environ["RINGFORT_BIN"]
        self.data = self.folder / "data"
        argv = [
            self.binary, "server", "--data", self.data, "--partitions", "16", "--disk-reserve-mib", "1",
            "--listen", f"127.0.0.1:{self.s3}", "--admin-listen", f"127.0.0.1:{self.admin}",
            "--tls-cert", self.certificate, "--tls-key", self.key, "--tls-cert", other, "--tls-key", other_key,
            "--trusted-proxy", "127.0.0.1", "--default-encryption", "AES256", "--public-url", "https://Files.other.test:8443",
        ]  # fmt: skip
        self.process = ManagedProcess("server", argv, self.folder / "log", env=env)
        self.env = env

    def start(self):
        self.process.start()
        wait_until(self.is_ready, "the server ready", READY_SECONDS)
        key = json.loads((self.data / "root-key.json").read_text())
        self.keys = Keys(key["access_key"], key["secret_key"])

    def get(self, port, path, headers=None):
        context = ssl.create_default_context(cafile=self.certificate)
        connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=30, context=context)
        connection.request("GET", path, headers=headers or {})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()

    def is_ready(self):
        assert self.process.is_alive, self.process.log_tail()
        try:
            return self.get(self.s3, "/health/ready")[0] == 200
        except OSError:
            return False

    def shown(self, host=None):
        """The certificate that a client gets which asks for this host."""
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with socket.create_connection(("127.0.0.1", self.s3), timeout=30) as plain:
            with context.wrap_socket(plain, server_hostname=host) as secure:
                return ssl.DER_cert_to_PEM_cert(secure.getpeercert(binary_form=True))

    def client(self, bundle, **config):
        return s3_client(self.endpoint, self.keys, verify=str(bundle), **config)


@pytest.fixture(scope="module")
def server():
    if os.environ.get("RINGFORT_ENDPOINTS"):
        pytest.skip("needs a process of its own")
    server = TlsServer()
    try:
        server.start()
        yield server
    finally:
        server.process.terminate()
        shutil.rmtree(server.folder, ignore_errors=True)


def test_boto3_reads_back_what_it_wrote(server):
    s3, bucket = server.client(server.certificate), fresh_name()
    s3.create_bucket(Bucket=bucket)
    for size in (0, 5, 9 << 20):
        body = made_bytes("tls", size)
        s3.put_object(Bucket=bucket, Key="k", Body=body)
        assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == body
    upload = s3.create_multipart_upload(Bucket=bucket, Key="m")["UploadId"]
    part = s3.upload_part(Bucket=bucket, Key="m", UploadId=upload, PartNumber=1, Body=b"part")
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    done = s3.complete_multipart_upload(Bucket=bucket, Key="m", UploadId=upload, MultipartUpload=parts)
    assert done["Location"] == f"{server.endpoint}/{bucket}/m"


def test_a_customers_key_needs_tls_from_the_client_on(server):
    s3, named = server.client(server.certificate), {"Bucket": fresh_name(), "Key": "k"}
    s3.create_bucket(Bucket=named["Bucket"])
    assert s3.put_object(**named)["ServerSideEncryption"] == "AES256"
    customer = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": b"k" * 32}
    s3.put_object(**named, **customer, Body=b"secret")
    assert s3.get_object(**named, **customer)["Body"].read() == b"secret"
    forwarded = {"X-Forwarded-For": "127.0.0.2", "X-Forwarded-Proto": "http"}
    s3.meta.events.register("before-send.s3", lambda request, **_: request.headers.update(forwarded))
    assert error_of(s3.get_object, **named, **customer) == (400, "InvalidArgument")


def test_a_policy_can_demand_a_tls_version(server):
    s3, bucket = server.client(server.certificate), fresh_name()
    s3.create_bucket(Bucket=bucket)
    condition = {"NumericGreaterThan": {"s3:TlsVersion": 1.2}}
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket", "Resource": "*", "Condition": condition}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": statement}))
    for version, status in ((ssl.TLSVersion.TLSv1_2, 403), (ssl.TLSVersion.TLSv1_3, 200)):
        context = ssl.create_default_context(cafile=server.certificate)
        context.maximum_version = version
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", server.s3, timeout=30, context=context)) as connection:
            connection.request("GET", f"/{bucket}")
            assert connection.getresponse().status == status


def test_a_client_that_does_not_trust_the_certificate_sends_nothing(server):
    with pytest.raises(SSLError):
        server.client(server.folder / "other.crt").list_buckets()


def test_aws_cli_with_a_ca_bundle(server):
    aws, bucket = AwsCli(server.endpoint, server.keys), fresh_name()
    bundle = ("--ca-bundle", str(server.certificate))
    aws.run("s3", "mb", f"s3://{bucket}", *bundle)
    aws.run("s3", "cp", "-", f"s3://{bucket}/k", *bundle, input_bytes=b"by cli")
    assert aws.run("s3", "cp", f"s3://{bucket}/k", "-", *bundle) == "by cli"


def test_a_client_gets_the_certificate_of_the_host_that_it_names(server):
    assert server.shown("other.test") == (server.folder / "other.crt").read_text()
    assert server.shown("localhost") == server.shown() == server.certificate.read_text()


def test_plain_http_is_told_to_use_tls(server):
    for port, told in ((server.s3, "<Code>InvalidRequest</Code>"), (server.admin, '"code":"NeedsTls"')):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
        connection.request("PUT", "/bucket/key", body=b"x" * 100_000)
        answer = connection.getresponse()
        text = answer.read().decode()
        assert answer.status == 400 and told in text and "https://" in text, text


def test_health_metrics_and_commands_work_over_tls(server):
    assert server.get(server.s3, "/health/live") == (200, "alive\n")
    assert server.get(server.admin, "/health/ready")[0] == 200
    assert "ringfort_tls_certificate_ends_seconds{" in server.get(server.admin, "/metrics")[1]

    def status(*more):
        argv = [server.binary, "status", "--json", "--data", server.data, "--admin-endpoint", f"https://127.0.0.1:{server.admin}"]
        return subprocess.run([*argv, *more], capture_output=True, text=True, env=server.env, timeout=120)

    done = status("--ca-file", server.certificate)
    assert done.returncode == 0 and json.loads(done.stdout)["nodes"], done.stderr
    refused = status()
    assert refused.returncode == 1 and "--ca-file" in refused.stderr


def test_the_log_names_the_client_behind_a_trusted_proxy(server):
    path = f"/{fresh_name()}"
    server.get(server.s3, path, {"X-Forwarded-For": "10.0.0.1, 203.0.113.7", "X-Forwarded-Proto": "http"})
    line = next(line for line in server.process.log_with(path).splitlines() if path in line)
    plain = re.sub(r"\x1b\[\d*m", "", line)
    assert 'client="203.0.113.7" tls=false' in plain, plain
    status, text = server.get(server.s3, path, {"X-Forwarded-For": "203.0.113.7", "Forwarded": "for=10.0.0.1"})
    assert status == 400 and "<Code>InvalidRequest</Code>" in text


def test_a_bucket_before_a_name_of_the_certificate_is_not_mistaken_for_another(server):
    s3, photos, logs = server.client(server.certificate), fresh_name(), fresh_name()
    for bucket in (photos, logs):
        s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=logs, Key="a", Body=b"a log")

    def read_at(host):
        """A presigned URL as a client of this host would send it."""
        url = s3_client(f"https://{host}", server.keys).generate_presigned_url("get_object", {"Bucket": logs, "Key": "a"})
        return server.get(server.s3, url.removeprefix(f"https://{host}"), {"Host": host})

    status, text = read_at(f"{photos}.other.test")
    assert status == 400 and "--base-domain other.test" in text and "path style" in text
    assert read_at(f"{photos}.wild.test") == (200, "a log")

    files = [server.folder / "other.crt", server.folder / "other.key"]
    hosts = f"DNS:other.test,DNS:*.wild.test,DNS:{photos}.other.test"
    for renewed, file in zip(make_certificate(server.folder, "wild", hosts, "-newkey", "rsa:2048"), files, strict=True):
        renewed.replace(file)
    wait_until(lambda: server.shown("other.test") == files[0].read_text(), "the renewed certificate", READY_SECONDS)
    assert read_at(f"{photos}.wild.test")[0] == 400
    assert read_at(f"{photos}.other.test") == (200, "a log")

    s3.create_bucket(Bucket="files")
    assert read_at("files.other.test") == (200, "a log")


def test_a_renewed_certificate_replaces_the_old_one_under_traffic(server):
    new, new_key = make_certificate(server.folder, "new", "IP:127.0.0.1", "-newkey", "rsa:2048")
    old, bundle, bucket = server.certificate.read_text(), server.folder / "both.crt", fresh_name()
    bundle.write_text(old + new.read_text())
    server.client(bundle).create_bucket(Bucket=bucket)
    is_over, failures = threading.Event(), []

    def work(number):
        try:
            while not is_over.is_set():
                # A new client each time: connections that are open keep their certificate.
                s3 = server.client(bundle, retries={"total_max_attempts": 1})
                s3.put_object(Bucket=bucket, Key=str(number), Body=b"x" * 1000)
                assert s3.get_object(Bucket=bucket, Key=str(number))["Body"].read() == b"x" * 1000
        except Exception as e:
            failures.append(e)

    workers = [threading.Thread(target=work, args=(number,)) for number in range(3)]
    for worker in workers:
        worker.start()
    try:
        server.certificate.write_text("this is no certificate")
        wait_until(lambda: "the old one stays in use" in server.process.log_path.read_text(), "the reason in the log", 30)
        assert server.shown() == old
        server.certificate.write_text(new.read_text())
        server.key.write_text(new_key.read_text())
        wait_until(lambda: server.shown() == new.read_text(), "the new certificate", 30)
    finally:
        is_over.set()
        for worker in workers:
            worker.join()
    assert not failures, failures


def test_fuzz_client_hellos(server):
    sent = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), sent, server_hostname="other.test").do_handshake()
    hello, dice = sent.read(), dice_for("TLS")
    for _ in range(10 * RUNS):
        with socket.create_connection(("127.0.0.1", dice.choice([server.s3, server.admin])), timeout=60) as plain:
            # The server may have closed the connection already.
            with contextlib.suppress(OSError):
                plain.sendall(mutated_bytes(hello, dice))
                plain.shutdown(socket.SHUT_WR)
            with contextlib.suppress(ConnectionResetError):
                while plain.recv(65536):
                    pass
    assert server.shown("other.test") != server.shown()
    assert "panicked" not in server.process.log_path.read_text()
