"""People from a real Keycloak. Its own answer to a sign-in is the oracle for what their keys may do."""

import base64
import json
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from botocore.exceptions import ClientError
from harness.cluster import Keys
from harness.keycloak import CLIENT, FAILURES_MAX, OTHER_CLIENT, Keycloak, running_keycloak
from harness.people import BUCKET, STOPPED, serving, session_client
from harness.process import wait_until
from harness.sites import pair, settle
from harness.store import Store

PERIOD_SECONDS = 30
GROUPS = ("everybody", "staff", "contractors", "deleted", "renamed")
ALLOWING = {"/staff", "/deleted", "/renamed"}
SETUP = {
    "groups": {
        "staff": {"policies": ["AmazonS3FullAccess"], "links": [f"oidc:{it}" for it in sorted(ALLOWING)]},
        "contractors": {
            "inline_policies": {"none": {"Statement": {"Effect": "Deny", "Action": "s3:*", "Resource": "*"}}},
            "links": ["oidc:/contractors"],
        },
    }
}


@pytest.fixture(scope="module")
def keycloak(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Keycloak]:
    with running_keycloak(tmp_path_factory.mktemp("keycloak")) as provider:
        for name in GROUPS:
            provider.call("POST", "groups", {"name": name})
        yield provider


def set_up(store: Store) -> None:
    (store.folder / "setup.json").write_text(json.dumps(SETUP))
    store.ringfort("apply", store.folder / "setup.json")


def claims(token: str) -> Any:
    return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))


def present(store: Store, token: str) -> Keys | None:
    """The session for a token, or `None` if the store refuses it."""
    form = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "WebIdentityToken": token}
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(f"http://{store.endpoint}", urllib.parse.urlencode(form).encode()) as answer:
            reply = ElementTree.parse(answer)
    except urllib.error.HTTPError as refusal:
        with refusal:
            assert refusal.code in (400, 403), refusal.read()
        return None
    return Keys(*(reply.findtext(f".//{{*}}{it}") for it in ("AccessKeyId", "SecretAccessKey", "SessionToken")))


def token_of(keycloak: Keycloak, login: str, kind: str = "id_token", client: str = CLIENT) -> str:
    tokens = keycloak.sign_in(login, client=client)
    assert tokens, f"Keycloak refuses {login}"
    return tokens[kind]


def new_key(store: Store, token: str) -> Keys:
    session = present(store, token)
    assert session, claims(token)
    made = session_client("iam", f"http://{store.endpoint}", session).create_access_key()["AccessKey"]
    return Keys(made["AccessKeyId"], made["SecretAccessKey"])


def listing(store: Store, keys: Keys) -> str:
    try:
        session_client("s3", f"http://{store.endpoint}", keys).list_objects_v2(Bucket=BUCKET)
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return "done"


def rights_in(token: str) -> str:
    groups = set(claims(token).get("groups", ()))
    if not groups:
        return STOPPED
    return "done" if groups & ALLOWING and "/contractors" not in groups else "AccessDenied"


def ways(keycloak: Keycloak) -> dict[str, tuple[tuple[str, ...], Callable[[str], object], str | None]]:
    """By a person's login: their groups, what happens to the person with that id, and what Keycloak's tokens then justify.

    `None` stands for no token.
    """
    call, ids = keycloak.call, {it["name"]: it["id"] for it in keycloak.call("GET", "groups")}

    def edit(**fields: object) -> Callable[[str], object]:
        return lambda person: call("PUT", f"users/{person}", {**call("GET", f"users/{person}"), **fields})

    def lock(login: str, is_permanent: bool) -> Callable[[str], object]:
        def guess(person: str) -> None:
            def is_locked() -> bool:
                assert keycloak.sign_in(login, "wrong") is None
                return bool(call("GET", f"attack-detection/brute-force/users/{person}")["numFailures"] >= FAILURES_MAX)

            call("PUT", "", {"permanentLockout": is_permanent, "maxTemporaryLockouts": 0, "quickLoginCheckMilliSeconds": 0})
            wait_until(is_locked, f"the lock of {login}", 60, 0.2)

        return guess

    def remove_password(person: str) -> None:
        (password,) = call("GET", f"users/{person}/credentials")
        call("DELETE", f"users/{person}/credentials/{password['id']}")

    usual = ("/everybody", "/staff")
    return {
        "stays": (usual, lambda _: None, "done"),
        "new-address": (usual, edit(email="another@example.com"), "done"),
        "disabled": (usual, edit(enabled=False), None),
        "deleted": (usual, lambda it: call("DELETE", f"users/{it}"), None),
        "locked-for-good": (usual, lock("locked-for-good", True), None),
        "locked-for-now": (usual, lock("locked-for-now", False), None),
        "must-act": (usual, edit(requiredActions=["UPDATE_PASSWORD"]), None),
        "no-password": (usual, remove_password, None),
        "leaves": (usual, lambda it: call("DELETE", f"users/{it}/groups/{ids['staff']}"), "AccessDenied"),
        "leaves-last": (("/staff",), lambda it: call("DELETE", f"users/{it}/groups/{ids['staff']}"), STOPPED),
        "joins": (usual, lambda it: call("PUT", f"users/{it}/groups/{ids['contractors']}"), "AccessDenied"),
        "group-deleted": (("/everybody", "/deleted"), lambda _: call("DELETE", f"groups/{ids['deleted']}"), "AccessDenied"),
        "group-renamed": (("/everybody", "/renamed"), lambda _: call("PUT", f"groups/{ids['renamed']}", {"name": "new"}), "AccessDenied"),
    }


def test_keys_follow_what_keycloak_answers_at_both_sites(keycloak: Keycloak, tmp_path: Path) -> None:
    flags = [*keycloak.flags(), f"--oidc-keys-last={PERIOD_SECONDS}s"]
    with ExitStack() as stack:
        leader = stack.enter_context(serving(tmp_path / "leader", flags))
        follower = Store(tmp_path, more=flags)
        stack.callback(follower.process.kill)
        pair(leader, follower.start())
        set_up(leader)
        cases, keys, old_tokens = ways(keycloak), {}, {}
        for login, (groups, change, _) in cases.items():
            person = keycloak.add_person(login, *groups)
            old_tokens[login] = token_of(keycloak, login)
            keys[login] = new_key(leader, old_tokens[login])
            assert listing(leader, keys[login]) == "done", login
            change(person)
        settle(leader)

        # Whoever still gets a token has its rights as soon as they have presented it.
        refused = []
        for login, (_, _, expected) in cases.items():
            tokens = keycloak.sign_in(login)
            assert (tokens and rights_in(tokens["id_token"])) == expected, f"Keycloak's answer about {login}"
            if tokens is None:
                refused.append(login)
                continue
            assert (present(leader, tokens["id_token"]) is None) == (expected == STOPPED), login
            present(leader, old_tokens[login])
            assert listing(leader, keys[login]) == expected, login

            def has_arrived(login: str = login, expected: str | None = expected) -> bool:
                present(leader, token_of(keycloak, login))
                return listing(follower, keys[login]) == expected

            wait_until(has_arrived, f"the rights of {login} at the follower", 120, 3)

        # The others stop when the period of their last token ends. Neither that token nor a namesake renews it.
        ends = max(claims(old_tokens[it])["iat"] for it in refused) + PERIOD_SECONDS
        wait_until(lambda: time.time() > ends, "the end of the period", PERIOD_SECONDS + 60)
        keycloak.add_person("deleted", "/staff")
        assert present(leader, token_of(keycloak, "deleted"))
        for login in refused:
            assert present(leader, old_tokens[login]) is None, login
            assert listing(leader, keys[login]) == STOPPED, login
        leader.stop()
        known = follower.run("key", "list").stdout
        for login in refused:
            assert keys[login].access_key in known
            assert listing(follower, keys[login]) == STOPPED, login


def test_only_the_tokens_of_the_peoples_client_count(keycloak: Keycloak, tmp_path: Path) -> None:
    ann = keycloak.add_person("ann", "/staff", "/contractors")
    # This makes Keycloak name the client as an audience of every application's access tokens.
    keycloak.call("POST", f"clients/{CLIENT}/roles", {"name": "member"})
    keycloak.call("POST", f"users/{ann}/role-mappings/clients/{CLIENT}", [keycloak.call("GET", f"clients/{CLIENT}/roles/member")])
    with serving(tmp_path, keycloak.flags()) as store:
        set_up(store)
        key = new_key(store, token_of(keycloak, "ann"))
        assert listing(store, key) == "AccessDenied"
        contractors = keycloak.call("GET", "group-by-path/contractors")["id"]
        keycloak.call("DELETE", f"users/{ann}/groups/{contractors}")

        foreign = token_of(keycloak, "ann", "access_token", OTHER_CLIENT)
        assert CLIENT in claims(foreign)["aud"]
        for token in (foreign, token_of(keycloak, "ann", client=OTHER_CLIENT), token_of(keycloak, "ann", "refresh_token")):
            assert present(store, token) is None
        assert listing(store, key) == "AccessDenied"

        assert present(store, token_of(keycloak, "ann", "access_token"))
        assert listing(store, key) == "done"
        assert store.ringfort("user", "test", "ann")["person"]["login"] == "ann@example.com"

        # Keycloak's FAPI profiles demand this algorithm.
        keycloak.call("PUT", f"clients/{CLIENT}", {"attributes": {"id.token.signed.response.alg": "PS256"}})
        signed = token_of(keycloak, "ann")
        keycloak.call("PUT", f"clients/{CLIENT}", {"attributes": {"id.token.signed.response.alg": ""}})
        assert claims(f".{signed}")["alg"] == "PS256"
        assert present(store, signed)

        name = store.ringfort("user", "test", "ann")["user"]
        store.ringfort("user", "disable", name)
        assert "user enable" in store.run("user", "delete", name).stderr
        assert present(store, token_of(keycloak, "ann")) is None
        store.ringfort("user", "enable", name)
        assert present(store, token_of(keycloak, "ann"))
