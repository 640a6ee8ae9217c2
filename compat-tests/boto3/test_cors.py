"""CORS: what a browser asks before it lets a page use a bucket, and what it reads in each answer."""

import pytest
from harness.clients import error_of
from harness.fetch import fetch

PAGE = "https://app.example.net"
RULES = [
    {"AllowedOrigins": [PAGE], "AllowedMethods": ["GET", "PUT"], "AllowedHeaders": ["Content-*", "x-amz-*"],
     "ExposeHeaders": ["ETag"], "MaxAgeSeconds": 600, "ID": "app"},
    {"AllowedOrigins": ["https://*.example.org"], "AllowedMethods": ["GET"]},
]  # fmt: skip


def set_rules(client, bucket, rules):
    return client.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": rules})


@pytest.fixture
def shared(s3, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    set_rules(s3, bucket, RULES)
    return bucket


def preflight(cluster, bucket, origin=PAGE, method="PUT", headers="content-type,x-amz-acl", gateway=0):
    asked = {"Origin": origin, "Access-Control-Request-Method": method, "Access-Control-Request-Headers": headers}
    asked = {name: value for name, value in asked.items() if value}
    return fetch("OPTIONS", f"{cluster.endpoints[gateway]}/{bucket}/any%20key", headers=asked)


def test_rules_are_read_as_they_were_set(s3, shared):
    assert s3.get_bucket_cors(Bucket=shared)["CORSRules"] == RULES
    odd = [{"AllowedOrigins": ["*"], "AllowedMethods": ["PATCH"]}]
    assert error_of(set_rules, s3, shared, odd) == (400, "InvalidRequest")
    assert s3.get_bucket_cors(Bucket=shared)["CORSRules"] == RULES
    s3.delete_bucket_cors(Bucket=shared)
    assert error_of(s3.get_bucket_cors, Bucket=shared) == (404, "NoSuchCORSConfiguration")


def test_a_browser_may_send_what_a_rule_allows(cluster, shared):
    status, data, headers = preflight(cluster, shared)
    assert (status, data) == (200, b"")
    assert headers["Access-Control-Allow-Origin"] == PAGE
    assert headers["Access-Control-Allow-Credentials"] == "true"
    assert headers["Access-Control-Allow-Methods"] == "GET, PUT"
    assert headers["Access-Control-Allow-Headers"] == "content-type, x-amz-acl"
    assert headers["Access-Control-Max-Age"] == "600"
    assert "Origin" in headers["Vary"]
    for refused in [{"method": "DELETE"}, {"headers": "x-other"}, {"origin": "https://example.org"}, {"origin": "null"}]:
        status, data, headers = preflight(cluster, shared, **refused)
        assert status == 403 and b"<Code>AccessForbidden</Code>" in data, refused
        assert not [name for name in headers if name.startswith("Access-Control-")]
    assert preflight(cluster, shared, method=None)[0] == 400
    assert preflight(cluster, "no-such-bucket-at-all")[0] == 403


def test_every_answer_says_whether_the_page_may_read_it(s3, shared):
    def url(key):
        return s3.generate_presigned_url("get_object", Params={"Bucket": shared, "Key": key})

    unsigned = url("k").split("?")[0]
    for address, owed in [(url("k"), 200), (url("none"), 404), (url("k") + "x", 403), (unsigned, 403)]:
        status, _, headers = fetch("GET", address, headers={"Origin": PAGE})
        assert (status, headers["Access-Control-Allow-Origin"]) == (owed, PAGE)
        assert headers["Access-Control-Expose-Headers"] == "ETag" and "Origin" in headers["Vary"]
        _, _, headers = fetch("GET", address, headers={"Origin": "https://other.example.net"})
        assert headers["Access-Control-Allow-Origin"] is None and "Origin" in headers["Vary"]
    # A cache must not give a page the answer to somebody who was none.
    _, _, headers = fetch("GET", url("k"))
    assert headers["Access-Control-Allow-Origin"] is None and "Origin" in headers["Vary"]


def test_other_gateways_follow_at_once(s3, s3_other, cluster, shared):
    assert preflight(cluster, shared, gateway=1)[0] == 200
    set_rules(s3, shared, [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}])
    assert preflight(cluster, shared, gateway=1)[0] == 403
    status, _, headers = preflight(cluster, shared, method="GET", headers=None, gateway=1)
    assert (status, headers["Access-Control-Allow-Origin"]) == (200, "*")
    assert headers["Access-Control-Allow-Credentials"] is None
    s3_other.delete_bucket_cors(Bucket=shared)
    assert preflight(cluster, shared, method="GET", headers=None)[0] == 403
