"""People from an OpenID Connect provider: their rights, their keys, and what operators see of them."""

import json
import time
import urllib.error
import urllib.parse
import urllib.request
from xml.etree import ElementTree

import pytest
from harness.clients import client_of, error_of
from harness.cluster import REGION, Keys
from harness.imports import running_target
from harness.oidc import CodeProvider
from harness.process import wait_until

PERIOD_SECONDS = 3600
FILE = """
policies:
  no-secrets: {document: {Statement: {Effect: Deny, Action: "s3:*", Resource: "arn:aws:s3:::files/secret"}}}
groups:
  staff: {policies: AmazonS3FullAccess, links: ["oidc:staff"]}
buckets: {files: }
"""


@pytest.fixture
def provider():
    provider = CodeProvider()
    yield provider
    provider.stop()


@pytest.fixture
def store(provider, tmp_path, is_external):
    if is_external:
        pytest.skip("needs a server of its own")
    flags = [f"--oidc-issuer={provider.url}", "--oidc-audience=store", "--oidc-groups-claim=groups", "--oidc-policy-claim=policy"]
    with running_target(tmp_path / "store", more=[*flags, f"--oidc-keys-last={PERIOD_SECONDS}s"]) as store:
        (store.folder / "setup.yaml").write_text(FILE)
        store.ringfort("apply", store.folder / "setup.yaml")
        yield store


def sign_in(store, provider, more=None, **claims):
    token = provider.token(provider.keys[0], **{"groups": ["staff"], "policy": [], "preferred_username": "ann", **claims})
    form = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "WebIdentityToken": token, **(more or {})}
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{store.endpoint}", urllib.parse.urlencode(form).encode()) as answer:
        reply = ElementTree.parse(answer)
    return Keys(*(reply.findtext(f".//{{*}}{it}") for it in ("AccessKeyId", "SecretAccessKey", "SessionToken")))


def client(service, store, keys):
    secrets = {"aws_access_key_id": keys.access_key, "aws_secret_access_key": keys.secret_key, "aws_session_token": keys.token}
    return client_of(service, endpoint_url=f"http://{store.endpoint}", region_name=REGION, **secrets)


def new_key(store, session):
    key = client("iam", store, session).create_access_key()["AccessKey"]
    return Keys(key["AccessKeyId"], key["SecretAccessKey"])


def test_a_person_gets_the_rights_of_their_claims_and_outlasts_a_prune(store, provider):
    s3 = client("s3", store, new_key(store, sign_in(store, provider, policy=["no-secrets"])))
    s3.put_object(Bucket="files", Key="open")
    assert error_of(s3.put_object, Bucket="files", Key="secret") == (403, "AccessDenied")
    everything = json.dumps({"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}})
    narrowed = sign_in(store, provider, {"Policy": everything}, policy=["no-secrets"])
    assert error_of(client("iam", store, narrowed).create_access_key)[0] == 403

    (user,) = store.ringfort("user", "list")
    assert (user["person"]["login"], user["person"]["linked_groups"]) == ("ann", ["staff"])
    test = store.ringfort("user", "test", "ann")
    assert (test["user"], test["policies"]) == (user["name"], ["AmazonS3FullAccess (group staff)", "no-secrets (the claim)"])
    assert "Nobody has signed in" in store.ringfort("user", "test", "bob", codes=(1,))["problems"][0]

    # The file no longer has the policy, but the person's denial stays.
    (store.folder / "setup.yaml").write_text("groups" + FILE.partition("groups")[2])
    assert store.ringfort("apply", store.folder / "setup.yaml", "--prune", "--yes")["changes"] == []
    s3.put_object(Bucket="files", Key="open")
    store.ringfort("group", "remove-user", "staff", "--link", "oidc:staff")
    assert error_of(s3.put_object, Bucket="files", Key="open") == (403, "AccessDenied")
    store.ringfort("group", "add-user", "staff", "--link", "oidc:staff")
    assert store.ringfort("group", "show", "staff")["users"] == [user["name"]]


def test_keys_pause_when_their_period_ends_and_resume_with_a_sign_in(store, provider):
    key = new_key(store, sign_in(store, provider, iat=int(time.time()) - PERIOD_SECONDS + 600))
    (finding,) = (it for it in store.ringfort("doctor", codes=(0, 1))["findings"] if it["code"].startswith(("people", "provider")))
    assert (finding["code"], finding["is_problem"]) == ("people-keys-pausing", False)

    store.stop()
    store.process.restart_argv[store.process.argv.index(f"--oidc-keys-last={PERIOD_SECONDS}s")] = "--oidc-keys-last=8s"
    store.start()
    sign_in(store, provider)
    explain = ("policy", "explain", "files/open", "--action", "s3:PutObject", "--access-key", key.access_key)
    wait_until(lambda: "paused until their next sign-in" in store.ringfort(*explain)["reason"], "paused keys", 60, 0.5)
    s3 = client("s3", store, key)
    assert error_of(s3.put_object, Bucket="files", Key="open") == (403, "InvalidAccessKeyId")

    store.stop()
    store.process.restart_argv = store.process.argv
    store.start()
    sign_in(store, provider)
    s3.put_object(Bucket="files", Key="open")


def test_no_deletion_readmits_a_disabled_person(store, provider):
    sign_in(store, provider)
    name = store.ringfort("user", "test", "ann")["user"]
    store.ringfort("user", "disable", name)
    iam, refused = client("iam", store, store.keys()), store.run("user", "delete", name)
    assert refused.returncode != 0 and "ringfort user enable" in refused.stderr
    assert error_of(iam.delete_user_policy, UserName=name, PolicyName="minio-disabled") == (409, "DeleteConflict")
    assert error_of(iam.delete_user, UserName=name) == (409, "DeleteConflict")
    with pytest.raises(urllib.error.HTTPError, match="403") as refusal:
        sign_in(store, provider)
    refusal.value.close()
    store.ringfort("user", "enable", name)
    sign_in(store, provider, email="ann@example.com")
    assert store.ringfort("user", "test", "ann")["user"] == name
    store.ringfort("user", "delete", name)


def test_a_person_without_groups_is_told_so(store, provider):
    with pytest.raises(urllib.error.HTTPError, match="403") as refusal:
        sign_in(store, provider, groups=[])
    with refusal.value as answer:
        assert b"You are in no group" in answer.read()


def test_the_audit_log_names_a_person_at_each_sign_in_and_claims_no_removal_that_a_link_undoes(store, provider):
    for _ in range(2):
        new_key(store, sign_in(store, provider))
    store.ringfort("group", "remove-user", "staff", store.ringfort("user", "test", "ann")["user"])
    entries = store.ringfort("audit", "list")["entries"]
    assert [it["user"] for it in entries if it["action"] == "CreateAccessKey" and it["by"] != "first start"] == ["ann", "ann"]
    [removal] = [it for it in entries if it["action"] == "RemoveUserFromGroup"]
    assert removal["value"].startswith("a link keeps them in it")
