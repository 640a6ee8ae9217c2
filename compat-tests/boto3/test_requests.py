"""How requests arrive: presigned URLs, virtual-host style, payload signing modes, both gateways, Expect."""

import io
import time
import urllib.parse

import pytest
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from harness.clients import LoopbackNames, error_of, s3_client
from harness.cluster import BASE_DOMAIN, REGION
from harness.fetch import fetch
from harness.made import varied_bytes
from harness.names import fresh_name
from harness.sigv4 import Signer, wire_query


@pytest.mark.parametrize("key", ["k", "a//b c+ü%"])
def test_presigned_put_get_head_delete(s3, bucket, key):
    def url(call, **params):
        return s3.generate_presigned_url(call, Params={"Bucket": bucket, "Key": key, **params}, ExpiresIn=60)

    assert fetch("PUT", url("put_object"), b"presigned")[0] == 200
    assert fetch("GET", url("get_object"))[:2] == (200, b"presigned")
    status, data, headers = fetch("HEAD", url("head_object"))
    assert (status, data, headers["Content-Length"]) == (200, b"", "9")
    status, _, headers = fetch("GET", url("get_object", ResponseContentType="x/y", ResponseCacheControl="no-store"))
    assert status == 200 and headers["Content-Type"] == "x/y" and headers["Cache-Control"] == "no-store"
    assert fetch("GET", url("get_object"), headers={"Range": "bytes=0-2"})[:2] == (206, b"pre")
    assert fetch("DELETE", url("delete_object"))[0] == 204
    assert fetch("GET", url("get_object"))[0] == 404


def test_presigned_with_signed_headers(s3, bucket):
    url = s3.generate_presigned_url(
        "put_object", Params={"Bucket": bucket, "Key": "k", "ContentType": "a/b", "Metadata": {"m": "1"}}
    )
    assert fetch("PUT", url, b"x", {"Content-Type": "a/b", "x-amz-meta-m": "1"})[0] == 200
    assert s3.head_object(Bucket=bucket, Key="k")["Metadata"] == {"m": "1"}
    assert fetch("PUT", url, b"y", {"Content-Type": "a/b", "x-amz-meta-m": "2"})[0] == 403
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"x"


def test_presigned_upload_part(s3, bucket):
    upload = s3.create_multipart_upload(Bucket=bucket, Key="m")["UploadId"]
    url = s3.generate_presigned_url(
        "upload_part", Params={"Bucket": bucket, "Key": "m", "UploadId": upload, "PartNumber": 1}
    )
    status, _, headers = fetch("PUT", url, b"part")
    assert status == 200
    parts = {"Parts": [{"PartNumber": 1, "ETag": headers["ETag"]}]}
    s3.complete_multipart_upload(Bucket=bucket, Key="m", UploadId=upload, MultipartUpload=parts)
    assert s3.get_object(Bucket=bucket, Key="m")["Body"].read() == b"part"


def test_what_comes_with_a_read_is_passed_over(s3, bucket):
    """Some HTTP libraries send a body with every request; S3 does not look at a GET's."""
    body = varied_bytes("read", 9 << 20)
    s3.put_object(Bucket=bucket, Key="k", Body=body)
    asked = {"Bucket": bucket, "Key": "k"}
    for ignored in (b"{}", b"GET / HTTP/1.1\r\n\r\n" * 10_000):
        assert fetch("GET", s3.generate_presigned_url("get_object", Params=asked), ignored)[:2] == (200, body)
        assert fetch("HEAD", s3.generate_presigned_url("head_object", Params=asked), ignored)[0] == 200
        url = s3.generate_presigned_url("list_objects_v2", Params={"Bucket": bucket})
        assert fetch("GET", url, ignored)[0] == 200
    # Where a body could be meant for something, it is refused.
    assert fetch("DELETE", s3.generate_presigned_url("delete_object", Params=asked), b"{}")[0] == 400


def hoisted(cluster, method, bucket, key, query, signed=()):
    """A URL as SDKs presign it that put x-amz-* headers into the query, so that nobody has to send them.

    Some name them among the signed headers too: those in `signed`.
    """
    host = cluster.endpoints[0].split("//")[1]
    signer = Signer(cluster.keys.access_key, cluster.keys.secret_key)
    path = f"/{bucket}/{key}"
    return f"http://{host}{path}?{wire_query(signer.presign(method, path, query, host, headers=signed))}"


def test_headers_in_a_presigned_query_are_headers(cluster, s3, bucket):
    def put(query, headers=None, body=b"x"):
        status, data, _ = fetch("PUT", hoisted(cluster, "PUT", bucket, "k", query), body, headers)
        return status, data.partition(b"<Code>")[2].partition(b"</Code>")[0].decode()

    assert put([("x-amz-meta-a", "1"), ("X-Amz-Meta-B", "2"), ("x-amz-acl", "private"),
                ("x-amz-storage-class", "STANDARD"), ("x-id", "PutObject")])[0] == 200  # fmt: skip
    assert s3.head_object(Bucket=bucket, Key="k")["Metadata"] == {"a": "1", "b": "2"}
    for name, value, owed in (
        ("x-amz-acl", "public-read", (400, "AccessControlListNotSupported")),
        ("x-amz-acl", "nonsense", (400, "InvalidArgument")),
        ("x-amz-tagging", "a=b&a=c", (400, "InvalidArgument")),
        ("x-amz-server-side-encryption", "aws:kms:dsse", (501, "NotImplemented")),
        ("x-amz-object-lock-mode", "COMPLIANCE", (400, "InvalidArgument")),
        ("x-amz-storage-class", "PURPLE", (400, "InvalidStorageClass")),
        ("x-amz-expected-bucket-owner", "999999999999", (403, "AccessDenied")),
        ("x-amz-checksum-crc32", "y/Q5Jg==", (400, "BadDigest")),
        ("x-amz-meta-a", "b\r\nx-evil: 1", (400, "InvalidArgument")),
    ):
        assert put([(name, value)], body=b"never") == owed, name
    # A header of the same name that nobody signed is none that the URL's maker wanted.
    assert put([("x-amz-meta-a", "1")], {"x-amz-meta-a": "2"})[0] in (400, 403)
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"x"


def test_presigned_uploads_of_the_javascript_sdk_version_2(cluster, s3, bucket):
    """It signs the headers that it moves into the query by name, and whoever holds the URL does not send them."""
    moved = [("x-amz-acl", "private"), ("x-amz-meta-a", "1"), ("x-amz-storage-class", "STANDARD")]
    url = hoisted(cluster, "PUT", bucket, "k", moved, signed=moved)
    assert "x-amz-acl%3Bx-amz-meta-a" in url
    assert fetch("PUT", url, b"x")[0] == 200
    assert s3.head_object(Bucket=bucket, Key="k")["Metadata"] == {"a": "1"}
    assert fetch("PUT", url, b"y", {"x-amz-meta-a": "1"})[0] == 200
    assert fetch("PUT", url, b"z", {"x-amz-meta-a": "2"})[0] in (400, 403)
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"y"


def test_conditions_in_a_presigned_query_hold(cluster, s3, bucket):
    """Who hands out a URL for one upload puts the condition into it; boto3's own generate_presigned_url leaves it out."""
    credentials = Credentials(cluster.keys.access_key, cluster.keys.secret_key)

    def request(method, body=None, headers=None, **conditions):
        params = {name.replace("_", "-"): value for name, value in conditions.items()}
        unsigned = AWSRequest(method, f"{cluster.endpoints[0]}/{bucket}/k", params=params)
        S3SigV4QueryAuth(credentials, "s3", REGION, expires=60).add_auth(unsigned)
        return fetch(method, unsigned.url, body, headers)[0]

    assert request("PUT", b"first", If_None_Match="*") == 200
    assert request("PUT", b"second", If_None_Match="*") == 412
    etag = s3.head_object(Bucket=bucket, Key="k")["ETag"]
    assert request("PUT", b"second", If_Match='"0123"') == 412
    assert request("GET", If_None_Match=etag) == 304
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"first"
    # A header may repeat the URL's condition, and not replace it.
    assert request("PUT", b"second", {"If-Match": '"0123"'}, If_Match=etag) == 400
    assert request("PUT", b"second", {"If-Match": etag}, If_Match=etag) == 200
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"second"


def test_presigned_uploads_of_the_javascript_sdk(cluster, s3, bucket):
    """It adds the CRC32 of no bytes, computed before there is a body; S3 ignores that one."""
    query = [("x-amz-checksum-crc32", "AAAAAA=="), ("x-amz-sdk-checksum-algorithm", "CRC32"), ("x-id", "PutObject")]
    for body in (b"hello world", b""):
        assert fetch("PUT", hoisted(cluster, "PUT", bucket, "k", query), body)[0] == 200
        assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == body
    # One of some bytes was put there on purpose, and holds.
    query[0] = ("x-amz-checksum-crc32", "DUoRhQ==")
    assert fetch("PUT", hoisted(cluster, "PUT", bucket, "k", query), b"hello world")[0] == 200
    assert s3.head_object(Bucket=bucket, Key="k", ChecksumMode="ENABLED")["ChecksumCRC32"] == "DUoRhQ=="
    assert fetch("PUT", hoisted(cluster, "PUT", bucket, "k", query), b"hello w0rld")[0] == 400
    url = hoisted(cluster, "GET", bucket, "k", [("x-amz-checksum-mode", "ENABLED")])
    assert fetch("GET", url)[2]["x-amz-checksum-crc32"] == "DUoRhQ=="


def test_a_presigned_copy_with_its_source_in_the_query(cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="source", Body=b"copied")
    url = hoisted(cluster, "PUT", bucket, "k", [("x-amz-copy-source", f"{bucket}/source")])
    assert fetch("PUT", url)[0] == 200
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"copied"
    url = hoisted(cluster, "GET", bucket, "k", [("x-amz-copy-source", f"{bucket}/source")])
    assert fetch("GET", url)[0] == 400


def test_an_expired_url_is_refused(s3, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    url = s3.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "k"}, ExpiresIn=1)
    # Waits for the clock itself, which is what is tested.
    time.sleep(2.2)
    status, data, _ = fetch("GET", url)
    assert status == 403 and b"expired" in data


def test_virtual_host_style(cluster, is_external):
    if is_external:
        pytest.skip("needs the base domain of our own gateways")
    port = cluster.endpoints[0].rpartition(":")[2]
    s3 = s3_client(f"http://{BASE_DOMAIN}:{port}", cluster.keys, s3={"addressing_style": "virtual"})
    name = fresh_name()
    with LoopbackNames():
        s3.create_bucket(Bucket=name)
        for key in ("k", "a//b", name + "/inner", "ü +"):
            s3.put_object(Bucket=name, Key=key, Body=key.encode())
            assert s3.get_object(Bucket=name, Key=key)["Body"].read() == key.encode()
        assert len(s3.list_objects_v2(Bucket=name)["Contents"]) == 4
        url = s3.generate_presigned_url("get_object", Params={"Bucket": name, "Key": "k"})
        assert url.startswith(f"http://{name}.{BASE_DOMAIN}:")
        assert fetch("GET", url)[:2] == (200, b"k")
        path_style = s3_client(f"http://{BASE_DOMAIN}:{port}", cluster.keys)
        upload = s3.create_multipart_upload(Bucket=name, Key="m +")["UploadId"]
        part = s3.upload_part(Bucket=name, Key="m +", UploadId=upload, PartNumber=1, Body=b"part")
        done = s3.complete_multipart_upload(
            Bucket=name, Key="m +", UploadId=upload,
            MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]},
        )  # fmt: skip
        assert done["Location"] == f"http://{name}.{BASE_DOMAIN}:{port}/m%20%2B"
        assert path_style.get_object(Bucket=name, Key="ü +")["Body"].read() == "ü +".encode()
        for key in ("k", "a//b", name + "/inner", "ü +", "m +"):
            s3.delete_object(Bucket=name, Key=key)
        s3.delete_bucket(Bucket=name)


def test_a_bucket_in_a_host_that_the_gateway_does_not_know(cluster, is_external, s3, bucket):
    """In path style the request means another one: an empty object of `photos` became a bucket of the key's name."""
    if is_external:
        pytest.skip("needs to know the base domain")
    port = cluster.endpoints[0].rpartition(":")[2]
    client = s3_client(f"http://unknown.localhost:{port}", cluster.keys, s3={"addressing_style": "virtual"})
    key = fresh_name()
    with LoopbackNames():
        for call, args in (
            (client.put_object, {"Key": key, "Body": b""}), (client.list_objects_v2, {}), (client.put_object, {"Key": f"{key}/a"}),
            (client.put_object, {"Key": key, "Body": b"no document"}), (client.list_objects, {}), (client.delete_object, {"Key": key}),
        ):  # fmt: skip
            with pytest.raises(ClientError, match="--base-domain"):
                call(Bucket=bucket, **args)
        # Whoever names the bucket in the path may do so through any name.
        path_style = s3_client(f"http://any.name.localhost:{port}", cluster.keys)
        path_style.create_bucket(Bucket=key)
        path_style.put_object(Bucket=key, Key="k", Body=b"")
        path_style.delete_object(Bucket=key, Key="k")
        path_style.delete_bucket(Bucket=key)
    assert "Contents" not in s3.list_objects_v2(Bucket=bucket)


def test_counters_that_raise_alerts_begin_at_zero(cluster, is_external):
    if is_external:
        pytest.skip("needs our own gateways")
    for name in ("ringfort_s3_panics_total", "ringfort_s3_answers_cut_total", "ringfort_s3_heads_refused_total"):
        assert all(name in cluster.metrics(gateway) for gateway in cluster.gateways), name


@pytest.mark.parametrize("signing", [True, False, None])
@pytest.mark.parametrize("calculation", ["when_supported", "when_required"])
@pytest.mark.parametrize("validation", ["when_supported", "when_required"])
def test_payload_and_checksum_modes(cluster, bucket, signing, calculation, validation):
    options = {} if signing is None else {"payload_signing_enabled": signing}
    s3 = s3_client(
        cluster.endpoints[0], cluster.keys, s3=options,
        request_checksum_calculation=calculation, response_checksum_validation=validation,
    )  # fmt: skip
    for size in (0, 10, 300_000):
        body = varied_bytes(size, size)
        s3.put_object(Bucket=bucket, Key="k", Body=io.BytesIO(body))
        assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == body
    upload = s3.create_multipart_upload(Bucket=bucket, Key="m")["UploadId"]
    part = s3.upload_part(Bucket=bucket, Key="m", UploadId=upload, PartNumber=1, Body=b"part")
    s3.complete_multipart_upload(
        Bucket=bucket, Key="m", UploadId=upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    )
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k"}, {"Key": "m"}]})


@pytest.mark.parametrize("algorithm", ["CRC64NVME", "CRC32"])
def test_request_forms_of_aws_cli_v2(cluster, bucket, tmp_path, algorithm):
    """v2 sends CRC64NVME with every upload, full-object for multipart, and validates what it reads."""
    s3 = s3_client(cluster.endpoints[0], cluster.keys)
    body = varied_bytes("v2", 20 << 20)
    (tmp_path / "up").write_bytes(body)
    s3.upload_file(str(tmp_path / "up"), bucket, "k", ExtraArgs={"ChecksumAlgorithm": algorithm})
    s3.download_file(bucket, "k", str(tmp_path / "down"))
    assert (tmp_path / "down").read_bytes() == body


@pytest.mark.parametrize("call,asked", [
    ("head_bucket", {}), ("head_object", {"Key": "k"}), ("get_object", {"Key": "k"}), ("list_objects_v2", {}),
])  # fmt: skip
def test_a_client_of_another_region_is_sent_to_the_right_one(cluster, s3, bucket, call, asked):
    """It reads the region from the refusal and signs anew; a HEAD has it in a header only."""
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    elsewhere = s3_client(cluster.endpoints[0], cluster.keys, region="eu-west-1")
    getattr(elsewhere, call)(Bucket=bucket, **asked)


def test_wrong_keys_are_refused(cluster, s3, bucket):
    from harness.cluster import Keys

    wrong_secret = s3_client(cluster.endpoints[0], Keys(cluster.keys.access_key, "x" * 40))
    assert error_of(wrong_secret.list_objects_v2, Bucket=bucket) == (403, "SignatureDoesNotMatch")
    nobody = s3_client(cluster.endpoints[0], Keys("AKIAIOSFODNN7NOBODY0", "x" * 40))
    assert error_of(nobody.list_objects_v2, Bucket=bucket) == (403, "InvalidAccessKeyId")


def test_what_one_gateway_wrote_the_other_shows_at_once(s3, s3_other):
    name = fresh_name()
    s3.create_bucket(Bucket=name)
    s3_other.head_bucket(Bucket=name)
    assert name in [b["Name"] for b in s3_other.list_buckets()["Buckets"]]
    for i in range(50):
        writer, reader = (s3, s3_other) if i % 2 else (s3_other, s3)
        key, body = f"k{i % 7}", varied_bytes(i, 1000 if i % 5 else 300_000)
        etag = writer.put_object(Bucket=name, Key=key, Body=body)["ETag"]
        assert reader.get_object(Bucket=name, Key=key)["Body"].read() == body
        assert reader.head_object(Bucket=name, Key=key)["ETag"] == etag
        listed = {o["Key"]: o["ETag"] for o in reader.list_objects_v2(Bucket=name)["Contents"]}
        assert listed[key] == etag
        if i % 3 == 0:
            writer.delete_object(Bucket=name, Key=key)
            assert error_of(reader.get_object, Bucket=name, Key=key) == (404, "NoSuchKey")
            assert key not in [o["Key"] for o in reader.list_objects_v2(Bucket=name).get("Contents", [])]
    upload = s3.create_multipart_upload(Bucket=name, Key="m")["UploadId"]
    part = s3_other.upload_part(Bucket=name, Key="m", UploadId=upload, PartNumber=1, Body=b"part")
    assert s3.list_parts(Bucket=name, Key="m", UploadId=upload)["Parts"][0]["ETag"] == part["ETag"]
    assert s3_other.list_multipart_uploads(Bucket=name)["Uploads"][0]["UploadId"] == upload
    s3_other.complete_multipart_upload(
        Bucket=name, Key="m", UploadId=upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    )
    assert s3.get_object(Bucket=name, Key="m")["Body"].read() == b"part"
    for entry in s3.list_objects_v2(Bucket=name)["Contents"]:
        s3.delete_object(Bucket=name, Key=entry["Key"])
    s3_other.delete_bucket(Bucket=name)
    assert error_of(s3.head_bucket, Bucket=name)[0] == 404
    assert error_of(s3.put_object, Bucket=name, Key="k", Body=b"")[1] == "NoSuchBucket"


def test_many_clients_at_once(cluster, bucket):
    from concurrent.futures import ThreadPoolExecutor

    clients = [s3_client(e, cluster.keys) for e in cluster.endpoints]

    def one(i):
        body = varied_bytes(i, 5000 * (i % 9))
        clients[i % 2].put_object(Bucket=bucket, Key=f"c/{i}", Body=body)
        return clients[(i + 1) % 2].get_object(Bucket=bucket, Key=f"c/{i}")["Body"].read() == body

    with ThreadPoolExecutor(24) as pool:
        assert all(pool.map(one, range(300)))


def test_health_and_metrics_answer(cluster, is_external):
    if is_external:
        pytest.skip("needs our own gateways")
    from harness.cluster import http_status
    from harness.process import wait_until

    admins = [f"http://{a}" for a in (*cluster.gateway_admin, *cluster.node_admin)]
    for url in [f"{base}/health/{what}" for base in (*cluster.endpoints, *admins) for what in ("live", "ready")] + [f"{a}/metrics" for a in admins]:
        # Not ready is a true answer while a node needs more than a second for a ping.
        wait_until(lambda url=url: http_status(url) == 200, url, 30)


def test_a_presigned_url_of_the_wrong_secret_is_refused(cluster, s3, bucket):
    from harness.cluster import Keys

    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    liar = s3_client(cluster.endpoints[0], Keys(cluster.keys.access_key, "y" * 40))
    status, data, _ = fetch("GET", liar.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "k"}))
    assert status == 403 and b"SignatureDoesNotMatch" in data
    assert "x" not in data.decode() or b"<Error>" in data
    with pytest.raises(ClientError):
        liar.delete_object(Bucket=bucket, Key="k")
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"x"
