"""What browsers and clients without an SDK need: links with suffixes, AWS's spelling, the region, and the way to the console."""

import json
from contextlib import closing
from http.client import HTTPConnection

import pytest
from harness.sigv4 import UNSIGNED, Signer, wire_query
from harness.store import Store

BROWSER = {"User-Agent": "Mozilla/5.0", "Accept": "text/html,*/*;q=0.8"}


@pytest.fixture(scope="module")
def store(tmp_path_factory, is_external):
    if is_external:
        pytest.skip("needs a process of its own")
    flags = ["--region", "eu-west-1", "--base-domain", "s3.localhost", "--partitions", "16"]
    made = Store(tmp_path_factory.mktemp("plain"), more=flags).start()
    s3 = made.s3()
    s3.create_bucket(Bucket="app")
    everyone = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::app/*"}
    s3.put_bucket_policy(Bucket="app", Policy=json.dumps({"Version": "2012-10-17", "Statement": [everyone]}))
    s3.put_object(Bucket="app", Key="logo", Body=b"picture", CacheControl="no-cache", Metadata={"colour": "red"})
    yield made
    made.stop()


def get(store, target, headers=()):
    with closing(HTTPConnection(store.endpoint, timeout=120)) as connection:
        connection.request("GET", target, headers=dict(headers))
        answer = connection.getresponse()
        answer.body = answer.read()
        return answer


def test_a_link_may_have_any_suffix(store):
    for suffix in ("1790000000", "v=", "v=1&v=2", "a;b", ""):
        assert get(store, f"/app/logo?{suffix}").body == b"picture"


def test_headers_are_spelt_as_by_aws(store):
    names = get(store, "/app/logo", {"Range": "bytes=0-1"}).headers.keys()
    standard = {"Accept-Ranges", "Cache-Control", "Content-Length", "Content-Range", "Content-Type", "Date", "ETag", "Last-Modified"}
    assert {name for name in names if not name.startswith("x-amz-")} == standard | {"Server"}
    assert "x-amz-meta-colour" in names


def test_a_client_can_ask_for_the_region(store):
    signer = Signer(store.keys().access_key, store.keys().secret_key, region="us-east-1")
    for path, query, status in (("/app", [("location", None)], 200), ("/app/logo", [], 400)):
        headers = [("host", store.endpoint), ("x-amz-date", signer.date), ("x-amz-content-sha256", UNSIGNED)]
        headers.append(("authorization", signer.header_auth("GET", path, query, headers, UNSIGNED)))
        answer = get(store, f"{path}?{wire_query(query)}", headers)
        assert answer.status == status and b">eu-west-1<" in answer.body


def test_only_a_browser_is_sent_to_the_console(store):
    answer = get(store, "/", BROWSER)
    assert (answer.status, answer.headers["Location"]) == (307, f"http://{store.admin}/console/")
    answer = get(store, "/", {**BROWSER, "X-Forwarded-Proto": "https"})
    assert answer.status == 403 and f"/console/ on port {store.admin.split(':')[1]}".encode() in answer.body
    for target, change in (("/", {"User-Agent": "Java/17"}), ("/", {"Accept": "*/*"}), ("/", {"Host": "app.s3.localhost"}), ("/app", {})):
        answer = get(store, target, BROWSER | change)
        assert answer.status == 403 and b"console" not in answer.body
