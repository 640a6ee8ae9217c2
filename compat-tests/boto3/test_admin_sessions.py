"""The admin port as the console uses it: sessions, S3 and IAM under the caller's policies, share links and traffic."""

import hashlib
import json
import os
from base64 import b64encode
from urllib.parse import quote

import pytest
from harness.clients import iam_client, s3_client
from harness.cluster import Cluster
from harness.fetch import fetch
from harness.oidc import CodeProvider
from harness.process import wait_until
from harness.sigv4 import Signer

OPERATORS = "ringfort:operators"
PAGE = "https://proxy.example/storage/console/"


class Browser:
    """Sends each request to the next process, as a load balancer would."""

    def __init__(self, cluster):
        self.addresses, self.cookies = [*cluster.gateway_admin, *cluster.node_admin], {}

    def send(self, route, body=None, headers=None):
        method, path = route.split()
        self.addresses.append(self.addresses.pop(0))
        headers = {"x-ringfort-request": "1", "cookie": "; ".join(self.cookies.values()), **(headers or {})}
        status, data, headers = fetch(method, f"http://{self.addresses[0]}/admin/v1/{path}", body, headers)
        if cookie := headers["set-cookie"]:
            self.cookies[cookie.split("=")[0]] = cookie.split(";")[0]
        return status, data, headers

    def call(self, route, expect=200, **body):
        status, data, _ = self.send(route, json.dumps(body) if body else None, {"content-type": "application/json"})
        assert status == expect, (route, data)
        return json.loads(data)


def signed_in(cluster, key=None):
    browser = Browser(cluster)
    if key:
        browser.call("POST session", method="key", access_key=key["access_key"], secret_key=key["secret_key"])
    else:
        browser.call("POST session", method="token", token=cluster.admin_token)
    return browser


def policy(**statement):
    return json.dumps({"Version": "2012-10-17", "Statement": {"Effect": "Allow", **statement}})


@pytest.fixture(scope="module")
def provider():
    made = CodeProvider()
    yield made
    made.stop()


@pytest.fixture(scope="module")
def cluster(provider, tmp_path_factory):
    if os.environ.get("RINGFORT_ENDPOINTS"):
        pytest.skip("needs processes of its own")
    secret = tmp_path_factory.mktemp("oidc") / "secret"
    secret.write_bytes(b'"a+b"\r\n')
    settings = {"OIDC_ISSUER": provider.url, "OIDC_AUDIENCE": "store,other", "OIDC_CLIENT_SECRET_FILE": str(secret)}
    settings |= {"PARTITIONS": "16", "TRUSTED_PROXY": "127.0.0.1"}
    made = Cluster(nodes=1, replicas=1, settings={f"RINGFORT_{name}": value for name, value in settings.items()}).start()
    yield made
    panics = made.panics()
    made.stop()
    assert not panics


@pytest.fixture(scope="module")
def s3(cluster):
    client = s3_client(cluster.endpoints[0], cluster.keys)
    client.create_bucket(Bucket="files")
    client.put_object(Bucket="files", Key="k", Body=b"content")
    return client


@pytest.mark.parametrize("key", ["..", "a/../b/./c", "/<b>#%2F+ ?&=🙂//"])
def test_any_key_is_stored_read_and_shared(cluster, s3, key):
    browser, path, content = signed_in(cluster), f"s3/files?x-key={quote(key, safe='')}", os.urandom(1 << 20)
    assert browser.send(f"PUT {path}", content, {"x-amz-meta-note": "a  b"})[0] == 200
    assert s3.list_objects_v2(Bucket="files", Prefix=key)["Contents"][0]["Key"] == key
    assert browser.send(f"GET {path}", headers={"range": "bytes=5-"})[:2] == (206, content[5:])
    headers = browser.send(f"HEAD {path}")[2]
    assert (headers["content-length"], headers["x-amz-meta-note"]) == (str(len(content)), "a  b")
    if key != "..":
        link = browser.call("POST share", bucket="files", key=key, expires_s=600, endpoint=cluster.endpoints[1])["url"]
        assert "/../" not in link
        assert "X-Amz-Expires=600&" in link
        assert fetch("GET", link)[:2] == (200, content)
    assert browser.send(f"DELETE {path}")[0] == 204


def test_objects_cannot_act_in_the_consoles_origin(cluster, s3):
    s3.put_bucket_cors(Bucket="files", CORSConfiguration={"CORSRules": [{"AllowedOrigins": ["http://*"], "AllowedMethods": ["GET"]}]})
    browser = signed_in(cluster)
    for kind in ("text/html", "text/javascript", "image/svg+xml"):
        route = f"GET s3/files?x-key=k&response-content-type={kind}&response-cache-control=public"
        headers = browser.send(route, headers={"origin": cluster.endpoints[0]})[2]
        assert headers["content-type"] == (kind if "svg" in kind else "application/octet-stream")
        assert headers["content-security-policy"].startswith("sandbox; default-src 'none'")
        assert (headers["x-content-type-options"], headers["cache-control"]) == ("nosniff", "no-store")
        assert "access-control-allow-origin" not in headers
    for address in browser.addresses:
        assert fetch("GET", f"http://{address}/console")[2]["location"] == "console/"
        assert "script-src 'self';" in fetch("GET", f"http://{address}/console/")[2]["content-security-policy"]


def test_the_s3_port_does_not_quote_the_cookies(cluster, provider):
    browser, signer = signed_in(cluster), Signer(cluster.keys.access_key, "wrong secret")
    browser.call("POST oidc", issuer=provider.url, redirect_uri=PAGE)

    def is_quoted(cookie, name="cookie"):
        headers = {"Host": cluster.endpoints[0].removeprefix("http://"), name: f"a=b; {cookie}"}
        headers |= {"x-amz-date": signer.date, "x-amz-content-sha256": "UNSIGNED-PAYLOAD"}
        headers["authorization"] = signer.header_auth("GET", "/admin/v1/x", [], headers.items(), "UNSIGNED-PAYLOAD")
        return cookie.encode() in fetch("GET", f"{cluster.endpoints[0]}/admin/v1/x", headers=headers)[1]

    assert is_quoted("other=1", name="x-other")
    assert [is_quoted(cookie) for cookie in ("other=1", *browser.cookies.values())] == [False, False, False]


def test_a_user_gets_what_its_policy_allows(cluster, s3):
    admin = signed_in(cluster)
    assert admin.send("POST iam", "Action=CreateUser&UserName=reader")[0] == 200
    office = policy(Action="s3:GetObject", Resource="*", Condition={"IpAddress": {"aws:SourceIp": "127.0.0.1"}})
    iam_client(cluster.endpoints[0], cluster.keys).put_user_policy(UserName="reader", PolicyName="office", PolicyDocument=office)
    s3.put_bucket_policy(
        Bucket="files", Policy=policy(Sid="Hidden", Effect="Deny", Principal="*", Action="s3:DeleteObject", Resource="arn:aws:s3:::files/k")
    )
    key = admin.call("POST keys", 201, role="by-policy", user="reader")
    user = signed_in(cluster, key)
    assert user.send("GET s3/files?x-key=k")[:2] == (200, b"content")
    for request in [
        ("GET s3/files?x-key=k", None, {"x-forwarded-for": "192.0.2.1"}),
        ("GET s3/files?x-key=k", None, {"x-real-ip": "192.0.2.1"}),
        ("GET s3/files?x-key=k", None, {"x-forwarded-proto": "https"}),
        ("PUT s3/files?x-key=k", bytes(32 << 20)),
        ("DELETE s3/files?x-key=k",),
        ("GET s3",),
        ("POST iam", "Action=ListUsers"),
    ]:
        assert b"<Code>AccessDenied<" in user.send(*request)[1], request[0]

    explain = "POST buckets/files/policy/explain"
    assert user.call(f"{explain}-self", action="s3:GetObject", key="k")["is_allowed"]
    own = user.call(f"{explain}-self", action="s3:DeleteObject", key="k")
    assert own["reason"] == "the bucket's policy denies it"
    assert "Hidden" not in json.dumps(own)
    assert [it["sid"] for it in admin.call(explain, user="reader", action="s3:DeleteObject", key="k")["statements"]] == ["Hidden", None]

    link = user.call("POST share", bucket="files", key="k", expires_s=600, endpoint=cluster.endpoints[0])["url"]
    assert fetch("GET", link)[0] == 200
    admin.call(f"DELETE keys/{key['access_key']}")
    assert fetch("GET", link)[0] == 403
    assert {user.send("GET session")[0] for _ in user.addresses} == {401}


def test_a_setting_is_not_written_over_a_change_since_its_generation(cluster, s3):
    s3.create_bucket(Bucket="contested")
    browser, public = signed_in(cluster), policy(Principal="*", Action="s3:GetObject", Resource="arn:aws:s3:::contested/*")

    def condition():
        return {"x-ringfort-if-generation": browser.call("GET buckets/contested/permissions")["generation"]}

    assert browser.send("PUT s3/contested?policy", public, condition())[0] == 204
    stale = condition()
    s3.delete_bucket_policy(Bucket="contested")
    status, body, _ = browser.send("PUT s3/contested?policy", public, stale)
    assert (status, b"Someone else" in body) == (409, True)
    assert browser.send("PUT s3/contested?policy", public, {"x-ringfort-if-generation": "soon"})[0] == 400
    assert browser.send("GET s3/contested?policy")[0] == 404


def test_a_limit_is_written_only_over_the_one_that_its_client_has_seen(cluster, s3):
    browser = signed_in(cluster)
    key = browser.call("POST keys", 201, role="admin", owner="limited", new_account=True)["access_key"]
    s3.create_bucket(Bucket="limited")
    quotas = [(f"{holders}/limited/quota", "objects") for holders in ("accounts", "buckets")]
    rates = [(f"{holder}/limit", "requests") for holder in ("accounts/limited", "buckets/limited", f"keys/{key}")]

    def replace(route, unit, seen, wanted):
        headers = {"content-type": "application/json", "x-ringfort-replaces": json.dumps({unit: seen, "bytes": None})}
        return browser.send(f"PUT {route}", json.dumps({unit: wanted}), headers)[0]

    for limit in quotas + rates:
        # The second write repeats the first, as after a lost answer. The last shows that the refused one has changed nothing.
        writes = [(None, 500), (None, 500), (None, 600), (500, None)]
        assert [replace(*limit, *write) for write in writes] == [200, 200, 409, 200], limit


def test_tags_an_acl_and_a_retention_are_written_only_over_the_document_that_was_seen(cluster, s3):
    bucket = {"Bucket": "labelled"}
    s3.create_bucket(**bucket, ObjectOwnership="ObjectWriter", ObjectLockEnabledForBucket=True)
    s3.put_object(**bucket, Key="k")
    browser = signed_in(cluster)
    tags = [f"<Tagging><TagSet><Tag><Key>by</Key><Value>{it}</Value></Tag></TagSet></Tagging>" for it in ("ann", "bob")]
    until = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{}-01-01T00:00:00Z</RetainUntilDate></Retention>"

    def read(path):
        status, document, _ = browser.send(f"GET {path}")
        assert status in (200, 404), document
        return document if status == 200 else b""

    def replace(path, seen, value):
        body = value.encode() if value.startswith("<") else b""
        headers = {"content-md5": b64encode(hashlib.md5(body).digest()).decode()} if body else {"x-amz-acl": value}
        return browser.send(f"PUT {path}", body, {**headers, "x-ringfort-replaces": hashlib.sha256(seen).hexdigest()})[0]

    for query, (first, second) in {
        "tagging": tags,
        "x-key=k&tagging": tags,
        "x-key=k&acl": ("authenticated-read", "private"),
        "x-key=k&retention": (until.format(2090), until.format(2091)),
    }.items():
        path = f"s3/labelled?{query}"
        stale = read(path)
        assert replace(path, stale, first) in (200, 204), query
        stored = read(path)
        assert (replace(path, stale, second), read(path)) == (412, stored), query
        assert replace(path, stored, second) in (200, 204), query


def test_drafts_are_checked_without_being_stored(cluster, s3):
    browser = signed_in(cluster)
    (error,) = browser.call("POST policy/validate", kind="identity", document='{"Statement":\n {"Effect": "Maybe"}}')["errors"]
    assert (error["line"], error["column"]) == (2, 13)
    public = policy(Principal="*", Action="s3:GetObject", Resource="arn:aws:s3:::files/*")
    assert browser.call("POST policy/validate", kind="bucket", bucket="files", document=public)["is_public"]
    rule = "<Status>Enabled</Status><Filter><Prefix>k</Prefix></Filter><Expiration><Days>1</Days></Expiration>"
    page = browser.call(
        "POST buckets/files/lifecycle/preview", document=f"<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>"
    )
    assert page["groups"][0]["bytes"] == s3.head_object(Bucket="files", Key="k")["ContentLength"]
    assert browser.call("GET buckets/files/lifecycle")["rules"] == []


def test_an_operators_rights_follow_the_command(cluster):
    key = cluster.admin("operator", "add", "olga", "--read-only")
    bearer = f"{key['access_key']}:{key['secret_key']}"
    assert cluster.run("status", "--json", "--admin-endpoint", f"http://{cluster.node_admin[0]}", "--admin-token", bearer)["nodes"]
    with pytest.raises(AssertionError, match="would get every right"):
        cluster.admin("operator", "create", "olga")
    with pytest.raises(AssertionError, match="choose another name"):
        cluster.admin("account", "create", "ringfort:operators")
    browser = signed_in(cluster, key)
    assert "admin:SetLimits" in browser.call("PUT accounts/root/quota", 403, objects=999)["message"]
    assert cluster.admin("operator", "add", "olga", "--right", "SetLimits")["access_key"] is None
    browser.call("PUT accounts/root/quota", objects=999)
    browser.call("GET status", 403)

    def is_logged():
        return any("SetAccountQuota" in line and "user/olga" in line for line in cluster.log_tails(20_000).splitlines())

    wait_until(is_logged, "the audit line", 60)
    cluster.admin("operator", "remove", "olga")
    browser.call("GET session", 401)


@pytest.mark.usefixtures("s3")
def test_single_sign_on(cluster, provider):
    admin, browser = signed_in(cluster), Browser(cluster)

    def add_role(account, action):
        principal = {"Federated": f"arn:aws:iam::root:oidc-provider/{provider.name}"}
        trust = policy(
            Principal=principal, Action="sts:AssumeRoleWithWebIdentity", Condition={"StringEquals": {f"{provider.name}:sub": "ann"}}
        )
        policies = [{"name": "own", "document": policy(Action=action, Resource="*")}]
        return admin.call(f"POST roles/{account}", 201, account=account, name="staff", trust=trust, session_max_s=3600, policies=policies)[
            "arn"
        ]

    def approve(role=None, **claims):
        url = browser.call("POST oidc", issuer=provider.url, redirect_uri=PAGE, role=role)["url"]
        return {"method": "oidc", **provider.approve(url, email="ann@example.com", **claims)}

    assert browser.call("GET sign-in")["oidc_issuers"] == [provider.url]
    in_root = add_role("root", "*")
    browser.call("POST session", 403, **approve(sub="bob"))
    for claims in ({"nonce": "other"}, {"nonce": None}, {"aud": "other"}, {"azp": "other"}, {"exp": 1}):
        browser.call("POST session", 401, **approve(**claims))
    # The quotes in the secret's file may be part of what the provider expects.
    for login, status in ((b"store:other", 401), (b"store:%22a%2Bb%22", 200), (provider.login, 200)):
        provider.login = login
        browser.call("POST session", status, **approve())
    returned = approve()
    Browser(cluster).call("POST session", 401, **returned)
    browser.call("POST session", 401, **returned | {"state": "other"})
    browser.call("POST session", 401, **returned, iss="https://other.example")
    returned["iss"] = provider.url
    session = browser.call("POST session", **returned)
    browser.call("POST session", 401, **returned)
    assert (session["name"], session["rights"]) == ("ann@example.com", [])
    assert browser.send("GET s3/files?x-key=k")[1] == b"content"
    assert browser.send("POST iam", "Action=ListUsers")[0] == 200
    link = browser.call("POST share", bucket="files", key="k", expires_s=86400, endpoint=cluster.endpoints[0])
    assert (fetch("GET", link["url"])[1], link["expires_ms"]) == (b"content", session["expires_ms"])

    as_operator = add_role(OPERATORS, "admin:ReadCluster")
    assert set(browser.call("POST session", 409, **approve())["roles"]) == {in_root, as_operator}
    assert browser.call("POST session", **approve(as_operator))["rights"] == ["admin:ReadCluster"]
    admin.call(f"DELETE roles/{OPERATORS}/staff")
    browser.call("GET status", 401)


def test_every_process_shows_the_traffic_of_all_gateways(cluster):
    """No other test gets a 5xx."""
    for endpoint in cluster.endpoints:
        s3 = s3_client(endpoint, cluster.keys)
        assert fetch("GET", s3.generate_presigned_url("get_object_torrent", {"Bucket": "files", "Key": "k"}))[0] == 501
    browser = signed_in(cluster)

    def errors():
        return {sum(sample["server_errors"] for sample in browser.call("GET traffic")["samples"]) for _ in browser.addresses}

    wait_until(lambda: errors() == {2}, "both requests on every process", 60)


def test_the_token_signs_in_without_a_quorum(cluster):
    cluster.nodes[0].terminate()
    browser = Browser(cluster)
    browser.addresses = cluster.gateway_admin[:1]
    try:
        browser.call("POST session", method="token", token=cluster.admin_token)
        assert not browser.call("GET traffic")["is_cluster_wide"]
    finally:
        cluster.ensure_all_running()
