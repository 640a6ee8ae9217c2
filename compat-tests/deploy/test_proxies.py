"""boto3, the aws CLI and plain HTTP through each of the example proxies, with TLS."""

import gzip
import io
import json
import os
import shutil
from contextlib import ExitStack, closing

import pytest
from harness.cli import AwsCli
from harness.clients import error_of, s3_client
from harness.cluster import FEW_PARTITIONS, Cluster, Keys
from harness.fetch import fetch
from harness.made import made_bytes
from harness.names import fresh_name
from harness.process import wait_until
from harness.proxies import ARGUMENTS, Proxy
from harness.sigv4 import UNSIGNED, Signer
from harness.store import Store

ODD_NAMES = [
    "a b+c", "a//b", "/first", "last/", "a/./b", "a/../b", "a/..", "100%", "a%2Fb", "a;b=c&d", "what?#", "back\\slash", "it's (\"so\") *~!",
    "<{[|^`]}>", "tab\tand\nline", "größe/日本語/🙂", "é" * 512,
]  # fmt: skip
LARGE = 24 << 20


@pytest.fixture(scope="module")
def cluster():
    if os.environ.get("RINGFORT_ENDPOINTS"):
        pytest.skip("needs processes of its own")
    made = Cluster(nodes=1, replicas=1, settings={**FEW_PARTITIONS, "RINGFORT_TRUSTED_PROXY": "127.0.0.1/32"}).start()
    yield made
    panics = made.panics()
    made.stop()
    assert not panics, panics


@pytest.fixture(scope="module", params=ARGUMENTS)
def proxy(request, cluster, tmp_path_factory):
    made = Proxy(request.param, tmp_path_factory.mktemp(request.param), cluster.endpoints)
    request.addfinalizer(made.stop)
    made.start()
    return made


def client(proxy, keys, attempts=1, **config):
    retries = {"total_max_attempts": attempts, "mode": "standard"}
    return s3_client(proxy.endpoint, keys, verify=str(proxy.certificate), retries=retries, **config)


@pytest.fixture
def s3(proxy, cluster):
    yield client(proxy, cluster.keys)
    print(proxy.process.log_tail(2000))


@pytest.fixture
def aws(proxy, cluster):
    return AwsCli(proxy.endpoint, cluster.keys, f"ca_bundle = {proxy.certificate}\n")


@pytest.fixture
def bucket(s3):
    name = fresh_name()
    s3.create_bucket(Bucket=name)
    return name


def send(proxy, method, url, headers=(), body=None):
    """Adds no header but Host and the length of a body."""
    with closing(proxy.connect()) as connection:
        connection.putrequest(method, url.removeprefix(proxy.endpoint), skip_accept_encoding=True)
        for name, value in [*headers, *([] if body is None else [("Content-Length", len(body))])]:
            connection.putheader(name, value)
        connection.endheaders(body)
        answer = connection.getresponse()
        answer.body = answer.read()
        return answer


def send_signed(proxy, keys, method, path, headers=(), body=None):
    signer = Signer(keys.access_key, keys.secret_key)
    headers = [*headers, ("x-amz-date", signer.date), ("x-amz-content-sha256", UNSIGNED)]
    signed = [("host", proxy.address), *headers]
    authorization = signer.header_auth(method, path, [], signed, UNSIGNED, sorted({name for name, _ in signed}))
    return send(proxy, method, path, [*headers, ("authorization", authorization)], body)


def read(s3, bucket, key, **more):
    return s3.get_object(Bucket=bucket, Key=key, **more)["Body"].read()


@pytest.mark.parametrize("checksums", ["when_supported", "when_required"])
def test_large_and_empty_uploads(proxy, cluster, bucket, checksums):
    s3 = client(proxy, cluster.keys, request_checksum_calculation=checksums)
    for size in (0, 1, LARGE):
        body = made_bytes(size, size)
        s3.put_object(Bucket=bucket, Key="whole", Body=body)
        s3.upload_fileobj(io.BytesIO(body), bucket, "parts")
        s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/whole")
        assert read(s3, bucket, "copy") == read(s3, bucket, "parts") == body
    assert read(s3, bucket, "whole", Range="bytes=5-9") == body[5:10]


def test_refused_uploads_get_their_error_and_harm_nobody(proxy, cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"kept")
    stranger = client(proxy, Keys(cluster.keys.access_key, "wrong"))
    for body in (b"", b"x", bytes(LARGE), bytes(LARGE)):
        assert error_of(s3.put_object, Bucket="missing", Key="k", Body=body) == (404, "NoSuchBucket")
        assert error_of(stranger.put_object, Bucket=bucket, Key="k", Body=body) == (403, "SignatureDoesNotMatch")
        assert error_of(s3.put_object, Bucket=bucket, Key="k", Body=body, IfNoneMatch="*") == (412, "PreconditionFailed")
        # Without `Expect`, and the whole body goes out before the answer is read.
        assert send_signed(proxy, cluster.keys, "PUT", "/missing/k", body=body).status == 404
        assert read(s3, bucket, "k") == b"kept"


def test_odd_names_and_presigned_urls(proxy, s3, bucket):
    for name in ODD_NAMES:
        at = {"Bucket": bucket, "Key": name}
        s3.put_object(**at, Body=name.encode())
        assert send(proxy, "GET", s3.generate_presigned_url("get_object", at)).body == name.encode()
        assert send(proxy, "PUT", s3.generate_presigned_url("put_object", at), body=b"new").status == 200
        assert read(s3, bucket, name) == b"new"
        assert s3.list_objects_v2(Bucket=bucket, Prefix=name)["Contents"][0]["Key"] == name
    assert [it["Key"] for it in s3.list_objects_v2(Bucket=bucket)["Contents"]] == sorted(ODD_NAMES)


def test_a_link_that_the_console_shares(proxy, cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a b+c", Body=b"shared")
    wanted = {"bucket": bucket, "key": "a b+c", "expires_s": 600, "endpoint": proxy.endpoint}
    headers = {"authorization": f"Bearer {cluster.keys.access_key}:{cluster.keys.secret_key}", "content-type": "application/json"}
    _, link, _ = fetch("POST", f"http://{cluster.gateway_admin[0]}/admin/v1/share", json.dumps(wanted), headers)
    assert send(proxy, "GET", json.loads(link)["url"]).body == b"shared"


def test_a_query_keeps_its_semicolons(proxy, s3, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    disposition = "attachment; filename=a"
    url = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "k", "ResponseContentDisposition": disposition})
    assert send(proxy, "GET", url.replace("%3B", ";")).headers["Content-Disposition"] == disposition


def test_signed_headers_survive(proxy, cluster, s3, bucket):
    metadata = [("file_name", "a"), ("v1.2", "b"), ("empty", ""), ("twice", "1"), ("twice", "2")]
    headers = [("expect", "100-continue"), *((f"x-amz-meta-{name}", value) for name, value in metadata)]
    answer = send_signed(proxy, cluster.keys, "PUT", f"/{bucket}/k", headers, b"x")
    assert answer.status == 200, answer.body
    stored = s3.head_object(Bucket=bucket, Key="k")["Metadata"]
    assert {name.lower(): value for name, value in stored.items()} == {**dict(metadata), "twice": "1,2"}
    headers = [("content-length", "0"), ("connection", "Keep-Alive"), ("accept-encoding", "br")]
    for method, status in (("GET", 200), ("HEAD", 200), ("DELETE", 204)):
        answer = send_signed(proxy, cluster.keys, method, f"/{bucket}/k", headers)
        assert answer.status == status, answer.body


def test_responses_keep_their_bytes_and_spelling(proxy, cluster, s3, bucket):
    packed = gzip.compress(b"text" * 1000)
    s3.put_object(Bucket=bucket, Key="k", Body=packed, ContentEncoding="gzip", Metadata={"colour": "red"})
    answer = send_signed(proxy, cluster.keys, "GET", f"/{bucket}/k")
    assert answer.body == packed
    # Go's HTTP server has its own spelling, as the guide warns.
    names = {"Etag", "X-Amz-Meta-Colour"} if proxy.name in ("caddy", "traefik") else {"ETag", "x-amz-meta-colour"}
    assert names | {"Content-Length", "Content-Encoding", "Last-Modified"} <= set(answer.headers.keys())


def test_policies_see_the_real_client(proxy, s3, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    condition = {"IpAddress": {"aws:SourceIp": "127.0.0.1/32"}, "Bool": {"aws:SecureTransport": "true"}}
    allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*", "Condition": condition}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [allow]}))
    claims = [("X-Forwarded-For", "192.0.2.1"), ("X-Forwarded-Proto", "http"), ("Forwarded", "for=192.0.2.1;proto=http")]
    assert send(proxy, "GET", f"/{bucket}/k", claims).body == b"x"


def test_the_aws_cli(proxy, aws, bucket, tmp_path):
    files = {"empty": b"", "large": made_bytes(1, LARGE), "a b+c;100%?#é\\": b"odd"}
    up, down = tmp_path / "up", tmp_path / "down"
    up.mkdir()
    for name, body in files.items():
        (up / name).write_bytes(body)
    aws.run("s3", "sync", str(up), f"s3://{bucket}")
    aws.run("s3", "sync", f"s3://{bucket}", str(down))
    assert {path.name: path.read_bytes() for path in down.iterdir()} == files
    assert b"NoSuchBucket" in aws.try_run("s3api", "put-object", "--bucket", "missing", "--key", "k", "--body", str(up / "large")).stderr
    for name, body in files.items():
        assert send(proxy, "GET", aws.run("s3", "presign", f"s3://{bucket}/{name}").strip()).body == body
    aws.run("s3", "rb", "--force", f"s3://{bucket}")


def test_a_gateway_dies_during_an_upload(proxy, cluster, s3, aws, bucket):
    body, killed = made_bytes(2, LARGE), []

    def busy():
        return [it for it in cluster.gateways if cluster.metric(it, "ringfort_s3_requests_in_flight")]

    class Fatal(io.BytesIO):
        def read(self, size=-1):
            if not killed and self.tell() > LARGE // 2:
                killed.extend(wait_until(lambda: len(found := busy()) == 1 and found, "the gateway that has the upload", 10))
                killed[0].kill()
            return super().read(size)

    try:
        # As by default, the SDK repeats the write that was cut off.
        answer = client(proxy, cluster.keys, attempts=3).put_object(Bucket=bucket, Key="k", Body=Fatal(body))
        assert answer["ResponseMetadata"]["RetryAttempts"] >= 1
        for number in range(10):
            s3.put_object(Bucket=bucket, Key=str(number), Body=b"x")
            assert read(s3, bucket, str(number)) == b"x"
        aws.run("s3", "cp", "-", f"s3://{bucket}/cli", input_bytes=body)
        assert read(s3, bucket, "k") == read(s3, bucket, "cli") == body
    finally:
        cluster.ensure_all_running()


def test_haproxy_serves_a_store_that_has_tls_itself(tmp_path):
    """TLS on the admin port, which a Prometheus on another machine needs, covers S3 too. The example then answered 503."""
    store = Store(tmp_path, more=("--nodes", "1", "--replicas", "1", "--tls-self-signed"))
    proxy = Proxy("haproxy", tmp_path, [store.endpoint] * 2)
    config = tmp_path / "haproxy.cfg"
    config.write_text(config.read_text().replace("# default-server ssl", "default-server ssl"))
    with ExitStack() as stack:
        store.process.start()
        stack.callback(store.process.terminate)
        authority = store.data / "tls" / "ca.crt"
        wait_until(lambda: authority.exists() and (store.data / "root-key.json").exists(), "the store's CA and key", 60)
        shutil.copy(authority, tmp_path / "ringfort-ca.crt")
        stack.callback(proxy.stop)
        proxy.start()
        assert client(proxy, store.keys()).list_buckets()["Buckets"] == []
