"""A real MinIO and Ringfort on one slapd: minio-go's credentials, `mc idp ldap`, and people's keys after an import and a takeover."""

import json
import os
import pty
import re
import select
import shlex
import shutil
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
import urllib3
from botocore.config import Config
from botocore.exceptions import ClientError
from harness import peers
from harness.clients import client_of, s3_client
from harness.cluster import Keys
from harness.directory import GROUPS, PASSWORD, READER_PASSWORD, running, sign_in
from harness.minio_volume import Volume, consent
from harness.oidc import Provider, RsaKey
from harness.process import PATIENCE, wait_until
from harness.store import Store

SECRET = "secret-of-a-key"
STAFF, INTERNS = f"cn=staff,{GROUPS}", f"cn=interns,{GROUPS}"
OBJECTS = ["file", "secret/file", "home/ann/file", "home/jo/file", "home/bob/file"]


def policy(effect, actions, *resources, **conditions):
    statement = {"Effect": effect, "Action": actions.split(), "Resource": [f"arn:aws:s3:::{it}" for it in resources]}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement | ({"Condition": conditions} if conditions else {})]})


POLICIES = {
    "no-secrets": policy("Deny", "s3:*", "docs/secret/*"),
    "no-deletes": policy("Deny", "s3:DeleteObject", "*"),
    "home": policy("Allow", "s3:*", "docs/home/${ldap:username}/*"),
    "aws-home": policy("Allow", "s3:*", "docs/home/${aws:username}/*"),
    "if-staff": policy("Allow", "s3:GetObject", "docs/*", **{"ForAnyValue:StringEquals": {"ldap:groups": [STAFF]}}),
    "reads": policy("Allow", "s3:GetObject", "docs/*"),
}


@pytest.fixture
def directory(tmp_path):
    """`ann`, `bob`, `eve`, `zoe` and `leaver` are staff, and `bob` is also an intern. `jo` is in no group."""
    peers.program("minio")
    with running("slapd", tmp_path) as server:
        server.dns = {login: server.add_person(login) for login in ("ann", "bob", "eve", "zoe", "leaver")}
        server.add_group("staff", *server.dns.values())
        server.add_group("interns", server.dns["bob"])
        server.dns["jo"] = server.add_person("jo", name="Müller, Jo")
        yield server


class Client:
    """`mc` and boto3 for either store."""

    def __init__(self, folder, address, root):
        self.folder, self.address, self.root, self.endpoint = folder, address, root, f"http://{address}"
        self.env = {"HOME": str(folder), "PATH": os.defpath}
        for name, text in POLICIES.items():
            (folder / f"{name}.json").write_text(text)

    def run(self, command, keys=None):
        """The lines of JSON that `mc` prints. It knows the store as `s`."""
        keys = keys or self.root
        login = ":".join(filter(None, [keys.access_key, keys.secret_key, keys.token]))
        argv = [peers.program("mc"), "--json", *shlex.split(command)]
        env = self.env | {"MC_HOST_s": f"http://{login}@{self.address}"}
        done = subprocess.run(argv, env=env, cwd=self.folder, capture_output=True, text=True, timeout=120 * PATIENCE)
        return [json.loads(line) for line in done.stdout.splitlines()]

    def code(self, command, keys=None):
        """`success`, or the error's code."""
        line = self.run(command, keys)[0]
        return line["error"]["cause"]["error"].get("Code") if line["status"] == "error" else line["status"]

    def mc(self, *commands):
        for command in commands:
            assert self.code(command) == "success", command

    def add_key(self, user, name, more="", keys=None):
        return self.code(f"idp ldap accesskey create s {user} --access-key {name} --secret-key {SECRET} {more}", keys)

    def create_with_login(self, login, name):
        """`mc` reads the login and the password only from a terminal."""
        argv = [peers.program("mc"), "idp", "ldap", "accesskey", "create-with-login", self.endpoint, "--access-key", name]
        ours, theirs = pty.openpty()
        with ExitStack() as stack:
            stack.callback(os.close, ours)
            stack.callback(os.close, theirs)
            process = stack.enter_context(
                subprocess.Popen([*argv, "--secret-key", SECRET], env=self.env, stdin=theirs, stdout=subprocess.PIPE)
            )
            stack.callback(process.kill)
            shown = b""
            for prompt, answer in [(b"Username: ", login), (b"Password: ", PASSWORD)]:
                while prompt not in shown:
                    assert select.select([process.stdout], [], [], 60 * PATIENCE)[0], shown
                    assert (more := os.read(process.stdout.fileno(), 1000)), shown
                    shown += more
                os.write(ours, f"{answer}\n".encode())
            return process.wait(120 * PATIENCE)

    def add_objects(self):
        s3 = s3_client(self.endpoint, self.root)
        s3.create_bucket(Bucket="docs")
        for key in OBJECTS:
            s3.put_object(Bucket="docs", Key=key, Body=b"x")

    def allowed(self, keys, bucket="docs"):
        """The requests that a key, or the key with this id, is allowed."""
        keys, allowed = Keys(keys, SECRET) if isinstance(keys, str) else keys, set()
        secrets = {"aws_access_key_id": keys.access_key, "aws_secret_access_key": keys.secret_key, "aws_session_token": keys.token}
        s3 = client_of("s3", endpoint_url=self.endpoint, region_name="us-east-1", config=Config(proxies={}), **secrets)
        requests = [("list_objects_v2", {}), ("get_bucket_policy", {}), *(("head_object", {"Key": it}) for it in OBJECTS)]
        requests += [(operation, {"Key": f"{it}.new"}) for it in OBJECTS for operation in ("put_object", "delete_object")]
        for operation, arguments in requests:
            try:
                getattr(s3, operation)(Bucket=bucket, **arguments)
            except ClientError as error:
                status = error.response["ResponseMetadata"]["HTTPStatusCode"]
                assert status in (403, 404), error
                if status == 403:
                    continue
            allowed.add(f"{operation} {arguments.get('Key', '')}".strip())
        return allowed


def client_for(peer):
    return Client(peer.folder, peer.address, Keys(peer.access_key, peer.secret_key))


@contextmanager
def ringfort(folder, flags):
    folder.mkdir()
    store = Store(folder, more=flags)
    try:
        yield store.start(), Client(folder, store.endpoint, store.keys())
    finally:
        store.process.kill()


@pytest.fixture
def both(tmp_path, directory):
    with (
        peers.minio(tmp_path / "minio", directory.minio_settings()) as minio,
        ringfort(tmp_path / "ringfort", directory.flags()) as (_, ours),
    ):
        for client in (clients := [client_for(minio), ours]):
            client.add_objects()
        yield clients


def test_minio_gos_credentials_work_on_both(both, tmp_path):
    if shutil.which("go") is None:
        pytest.skip("go is not installed")
    program = tmp_path / "program"
    subprocess.run(["go", "build", "-o", program, "./ldap"], cwd=Path(__file__).parent.parent / "sdks/minio/go", check=True, timeout=800)
    for client in both:
        client.mc(f"idp ldap policy attach s readwrite --group {STAFF}")
        for login, expected in [
            ("ann", "plain true true, long true true, narrowed true false, wrong false false"),
            ("jo", "plain false false, long false false, narrowed false false, wrong false false"),
        ]:
            printed = subprocess.check_output([program, client.address, login, PASSWORD], text=True, timeout=300 * PATIENCE)
            assert ", ".join(printed.splitlines()) == expected, client.folder.name


def observe_mc(client, directory):
    """Yields each step, with its outcome."""

    def entities(flags=""):
        result = client.run(f"idp ldap policy entities s {flags}")[0]["result"]
        # Only MinIO has `null` for an empty list, and it shows DNs without their escapes.
        text = json.dumps(
            {name: sorted(value, key=lambda it: it.get("user", "")) for name, value in result.items() if name != "timestamp"},
            sort_keys=True,
        )
        return text.replace("[]", "null").replace("\\\\2C", ",")

    def listed(flags="", keys=None):
        lines = client.run(f"idp ldap accesskey ls s --svcacc-only {flags}", keys)
        return sorted((it["user"].replace("\\2C", ","), sorted(key["accessKey"] for key in it["svcaccs"])) for it in lines)

    ann = directory.dns["ann"]
    client.mc("admin policy create s home home.json", "admin policy create s no-secrets no-secrets.json")
    for command in (
        f"attach s readwrite --group {STAFF.upper()}",
        f"attach s readwrite --group {STAFF}",
        f"attach s no-secrets --group {INTERNS}",
        f"attach s readwrite --group cn=nobody,{GROUPS}",
        f"attach s misspelt --group {STAFF}",
        "attach s home --user jo",
        f"attach s no-secrets --user {ann}",
        "attach s home --user nobody",
        f"detach s readwrite --group cn=nobody,{GROUPS}",
    ):
        yield command, client.code(f"idp ldap policy {command}")
    for flags in ("", "--policy home", f"--user ann --user jo --group {INTERNS}"):
        yield f"entities {flags}", entities(flags)

    for user, name, more in [("ann", "of-ann", ""), ("jo", "of-jo", ""), ("eve", "reader", "--policy reads.json"), ("nobody", "none", "")]:
        yield f"create {name}", client.add_key(user, name, more) == "success"
    yield "create for root", client.add_key("", "of-root")
    yield "create-with-login", client.create_with_login("bob", "of-bob")
    for name in ("of-ann", "of-jo", "reader", "of-bob"):
        yield f"rights of {name}", client.allowed(name)
    yield "ls", listed()
    yield "ls ann", listed(ann)
    info = client.run("admin user svcacct info s of-ann")[0]
    yield "info", (info["parentUser"], info["impliedPolicy"], info["accountStatus"])

    session = sign_in(client.endpoint, "bob")
    yield "create one's own", client.add_key("", "second", keys=session)
    yield "create another's", client.add_key("ann", "stolen", keys=session)
    yield "ls one's own", listed(keys=session)
    yield "rm one's own", client.code("idp ldap accesskey rm s second", session)
    yield "rm another's", client.code("idp ldap accesskey rm s of-ann", session) == "success"
    for command in ("disable s of-ann", "enable s of-ann", "edit s of-ann --policy reads.json", "rm s of-ann"):
        yield command, (client.code(f"idp ldap accesskey {command}"), client.allowed("of-ann"))


def test_mc_behaves_alike(both, directory):
    theirs, ours = (dict(observe_mc(client, directory)) for client in both)
    assert ours == theirs
    assert "head_object file" in ours["rights of of-bob"] and "head_object secret/file" not in ours["rights of of-bob"]
    assert len(ours["rights of of-jo"]) == 3 and ours["create-with-login"] == 0

    # This MinIO lacks the call that `info` makes.
    info = both[1].run("idp ldap accesskey info s of-bob")[0]
    assert (info["parentUser"], info["provider"], info["providerInfo"]) == (directory.dns["bob"], "ldap", {"username": "bob"})
    narrowed = sign_in(both[1].endpoint, "bob", Policy=POLICIES["reads"])
    assert both[1].add_key("", "wider", keys=narrowed) == both[1].code("idp ldap accesskey rm s of-bob", narrowed) == "AccessDenied"
    for command in ("ldap add s server_addr=a", "ldap update s server_addr=a", "ldap remove s", "openid add s client_id=a"):
        assert "--ldap-url or --oidc-issuer" in json.dumps(both[1].run(f"idp {command}")), command

    directory.remove(INTERNS)
    directory.remove(directory.dns["ann"])
    for client in both:
        client.mc(
            f"idp ldap policy detach s no-secrets --group {INTERNS}", f"idp ldap policy detach s no-secrets --user {directory.dns['ann']}"
        )
        assert "no-secrets" not in json.dumps(client.run("idp ldap policy entities s"))


def fill(minio):
    """Returns what each key is allowed. `eve` has a denial, but no key."""
    minio.add_objects()
    minio.mc(*(f"admin policy create s {name} {name}.json" for name in POLICIES))
    attachments = [
        f"home if-staff --group {STAFF}",
        f"readwrite no-secrets --group {INTERNS}",
        "aws-home --user jo",
        "readwrite no-deletes --user eve",
    ]
    minio.mc(*(f"idp ldap policy attach s {it}" for it in attachments))
    keys = {"of-ann": ("ann", ""), "of-bob": ("bob", ""), "of-jo": ("jo", ""), "of-leaver": ("leaver", ""), "off": ("bob", "")}
    keys |= {"reader": ("bob", "--policy reads.json"), "expiring": ("ann", "--expiry-duration 48h")}
    for name, (user, more) in keys.items():
        assert minio.add_key(user, name, more) == "success"
    minio.mc("idp ldap accesskey disable s off")
    allowed = {name: minio.allowed(name) for name in keys}
    allowed |= {f"session of {login}": minio.allowed(sign_in(minio.endpoint, login)) for login in ("eve", "zoe")}
    assert [name for name, requests in allowed.items() if not requests] == ["off"]
    return allowed


def assert_same_rights(client, before):
    for name, allowed in before.items():
        keys = sign_in(client.endpoint, name.split()[-1]) if name.startswith("session") else name
        assert client.allowed(keys) == (set() if name == "of-leaver" else allowed), name
    assert client.run("idp ldap accesskey info s expiring")[0]["expiration"] > "2020"


def import_from(minio, store, monkeypatch):
    """Returns the report's messages that are no notes, and all of them."""
    monkeypatch.setenv("RINGFORT_SOURCE_SECRET_KEY", minio.secret_key)
    source = (minio.endpoint, "--source-access-key", minio.access_key)
    items = store.ringfort("import", "start", *source, "--finish", "--allow-hidden-keys", codes=(0, 4), timeout_seconds=300)["items"]
    return [it["message"] for it in items if it["severity"] != "note"], "\n".join(it["message"] for it in items)


def test_an_import_keeps_each_keys_rights(tmp_path, directory, monkeypatch):
    with (
        peers.minio(tmp_path / "minio", directory.minio_settings()) as minio,
        # The keys must work without another check.
        ringfort(tmp_path / "ringfort", directory.flags(check_interval=None)) as (store, ours),
    ):
        before = fill(client_for(minio))
        directory.remove(directory.dns["leaver"])
        store.s3().create_bucket(Bucket="native")
        losses, report = import_from(minio, store, monkeypatch)
        assert not losses and "their keys are paused until the directory confirms" in report
        assert_same_rights(ours, before)
        directory.join(INTERNS, directory.add_person("newcomer"))
        newcomer = sign_in(ours.endpoint, "newcomer")
        assert ours.allowed(newcomer) and not ours.allowed(newcomer, "native") and not ours.allowed("of-bob", "native")


@pytest.mark.parametrize("is_stored", [False, True], ids=["variables", "stored"])
def test_a_takeover_keeps_each_keys_rights(tmp_path, directory, is_stored):
    volume, settings = Volume(tmp_path / "volume"), directory.minio_settings()
    client = client_for(volume)
    if is_stored:
        with volume.on_minio(peers.program("minio")):
            pairs = (f"{name.removeprefix('MINIO_IDENTITY_LDAP_').lower()}={value}" for name, value in settings.items())
            client.mc(f"idp ldap add s {shlex.join(pairs)}")
    else:
        volume.env |= settings
    with volume.on_minio(peers.program("minio")):
        before = fill(client)
    directory.remove(directory.dns["leaver"])

    if is_stored:
        _, log = volume.refusal()
        assert "--ldap-url" in log and READER_PASSWORD not in log
        printed = dict(re.findall(r"(MINIO_IDENTITY_\w+)='([^']*)'", log))
        assert printed | {"MINIO_IDENTITY_LDAP_LOOKUP_BIND_PASSWORD": READER_PASSWORD} == settings
        with volume.serving(**consent(log)):
            assert not client.allowed("of-ann")
        volume.env |= settings | {"RINGFORT_MINIO_IDENTITY": "true"}
    with volume.serving():
        if is_stored:
            wait_until(lambda: client.allowed("of-ann"), "the first check", 60)
        assert_same_rights(client, before)


def test_a_key_from_openid_resumes_at_its_owners_sign_in(tmp_path, monkeypatch, request):
    provider = Provider()
    request.addfinalizer(provider.stop)
    provider.keys = [RsaKey("one")]

    def session(client, policies):
        token = provider.token(provider.keys[0], policy=policies)
        form = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "WebIdentityToken": token}
        reply = urllib3.PoolManager().request("POST", client.endpoint, fields=form, encode_multipart=False).data.decode()
        return Keys(*(re.findall(f"<{it}>(.*)</{it}>", reply)[0] for it in ("AccessKeyId", "SecretAccessKey", "SessionToken")))

    variables = {
        "MINIO_IDENTITY_OPENID_CONFIG_URL": f"{provider.url}/.well-known/openid-configuration",
        "MINIO_IDENTITY_OPENID_CLIENT_ID": "store",
    }
    flags = [f"--oidc-issuer={provider.url}", "--oidc-audience=store", "--oidc-policy-claim=policy"]
    with peers.minio(tmp_path / "minio", variables) as minio, ringfort(tmp_path / "ringfort", flags) as (store, ours):
        theirs = client_for(minio)
        theirs.add_objects()
        theirs.mc("admin policy create s no-secrets no-secrets.json")
        create = f"admin accesskey create s --access-key of-ann --secret-key {SECRET}"
        assert theirs.code(create, session(theirs, "readwrite,no-secrets")) == "success"
        losses, report = import_from(minio, store, monkeypatch)
        assert not losses and "paused until their owner signs in" in report
        assert not ours.allowed("of-ann")
        session(ours, "readwrite,no-secrets")
        assert ours.allowed("of-ann") == theirs.allowed("of-ann") != set()
