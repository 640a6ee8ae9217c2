"""A person from a real provider makes a key in Chromium. Its rights then end at two gateways, and at a site that follows."""

import json
from contextlib import contextmanager

import pytest
from harness.cli import AwsCli
from harness.clients import s3_client
from harness.cluster import Cluster, Keys
from harness.console import CHROMIUM, NEEDS_BROWSER, run_in_chromium
from harness.directory import PASSWORD, running
from harness.glewlwyd import running_glewlwyd
from harness.imports import running_target
from harness.process import wait_until

pytestmark = NEEDS_BROWSER

READ, WRITE = "s3:GetObject", "s3:PutObject"


class Company:
    """`readers` may read the bucket `files`, and `writers` may write to it."""

    def __init__(self, cluster, follower, folder, issuer, links):
        self.cluster, self.follower, self.folder = cluster, follower, folder
        self.console = f"http://{cluster.gateway_admin[0]}"
        self.person = {"login": "ann", "password": PASSWORD, "issuer": issuer, "link": links[1], "keyFile": str(folder / "key.json")}
        groups = {
            name: {"links": [link], "inline_policies": {"own": {"Statement": {"Effect": "Allow", "Action": action, "Resource": "*"}}}}
            for name, link, action in zip(("readers", "writers"), links, (READ, WRITE), strict=True)
        }
        (folder / "setup.json").write_text(json.dumps({"groups": groups, "buckets": {"files": {"versioning": "enabled"}}}))
        cluster.admin("apply", folder / "setup.json")
        s3_client(cluster.endpoints[0], cluster.keys).put_object(Bucket="files", Key="old", Body=b"old")
        consent = ("--peer-data", follower.data, "--peer-admin-endpoint", f"http://{follower.admin}")
        cluster.admin("site", "create", f"http://{follower.endpoint}", "--own-url", cluster.endpoints[0], *consent)
        self.endpoints = [*cluster.endpoints, f"http://{follower.endpoint}"]

    def browse(self, step):
        setup = {"chromium": CHROMIUM, "admin": self.console, "token": self.cluster.admin_token}
        run_in_chromium("people", setup, {**self.cluster.env, "CONSOLE_PERSON": json.dumps({**self.person, "step": step})})

    def aws(self, endpoint, *words):
        """The error's code, or "" for a success."""
        keys = Keys(*json.loads((self.folder / "key.json").read_text()))
        done = AwsCli(endpoint, keys).try_run("s3api", *words, "--bucket", "files")
        return done.stderr.decode().partition("(")[2].partition(")")[0] or done.stderr.decode() if done.returncode else ""

    def reads(self, code):
        for endpoint in self.endpoints:
            words = ("get-object", "--key", "old", str(self.folder / "read"))
            wait_until(lambda at=endpoint, words=words: self.aws(at, *words) == code, f"a read at {endpoint} with {code!r}", 120, 1)

    def writes(self, code):
        """A follower takes no writes anyway, so it is asked what its policies say."""
        for endpoint in self.cluster.endpoints:
            wait_until(lambda at=endpoint: self.aws(at, "put-object", "--key", "new") == code, f"a write with {code!r}", 120, 1)
        key = json.loads((self.folder / "key.json").read_text())[0]
        words = ("policy", "explain", "files/new", "--action", WRITE, "--access-key", key)
        wait_until(lambda: self.follower.ringfort(*words)["is_allowed"] == (code == ""), "the same at the follower", 120, 1)

    def make_key(self):
        self.browse("key")
        self.reads("")
        self.writes("")
        self.browse("administer")


@contextmanager
def company(folder, settings, issuer, links):
    cluster = Cluster(nodes=1, replicas=1, settings={"RINGFORT_PARTITIONS": "256", **settings})
    try:
        cluster.start()
        with running_target(folder / "follower") as follower:
            yield Company(cluster, follower, folder, issuer, links)
        assert not cluster.panics()
        assert not [it.name for it in cluster.processes if PASSWORD in it.log_path.read_text()]
    finally:
        cluster.stop()


@pytest.mark.parametrize("kind", ["slapd", "samba"])
def test_a_person_from_a_directory(kind, tmp_path):
    with running(kind, tmp_path) as directory:
        ann = directory.add_person("ann")
        readers, writers = (directory.add_group(name, ann, directory.reader_dn) for name in ("readers", "writers"))
        with company(tmp_path, directory.settings(), None, [f"ldap:{readers}", f"ldap:{writers}"]) as firm:
            test = firm.cluster.admin("user", "test", "ann")
            assert (test["user"], test["user_exists"], test["person"]["linked_groups"]) == ("ann", False, ["readers", "writers"])
            firm.make_key()
            directory.leave(writers, ann)
            firm.writes("AccessDenied")
            firm.reads("")
            directory.disable(ann)
            firm.reads("InvalidAccessKeyId")
            firm.browse("refused")
            assert firm.cluster.admin("user", "test", "ann", codes=(1,))["problems"]


def test_a_person_from_openid_connect(tmp_path):
    with (
        running_glewlwyd(tmp_path / "provider") as provider,
        company(tmp_path, provider.settings(), provider.url, ["oidc:readers", "oidc:writers"]) as firm,
    ):
        provider.register(f"{firm.console}/console/")
        provider.add_person("ann", PASSWORD, "readers", "writers")
        firm.make_key()
        provider.change("ann", "readers")
        firm.writes("")
        firm.browse("again")
        firm.writes("AccessDenied")
        firm.reads("")

        # Each sign-in stores the period that its gateway has.
        gateway = firm.cluster.gateways[0]
        gateway.terminate()
        gateway.env = {**gateway.env, "RINGFORT_OIDC_KEYS_LAST": "60s"}
        firm.cluster.restart(gateway)
        firm.browse("again")
        provider.change("ann", "readers", is_enabled=False)
        firm.browse("refused")
        firm.reads("InvalidAccessKeyId")
