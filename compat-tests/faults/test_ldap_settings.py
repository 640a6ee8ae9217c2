"""When MinIO's variables for providers count, and what a gateway reveals while it cannot reach its directory."""

import json
import os
import socket
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.directory import PASSWORD, READER_PASSWORD, SignInError, running, sign_in
from harness.people import link_at, serving, traced_sign_ins
from harness.release import binary_of
from harness.store import Store

BEFORE_PEOPLE = "c61ef3c5"
ADVICE = "give --minio-identity"


@pytest.fixture
def nowhere() -> Iterator[str]:
    """An address that refuses connections."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{bound.getsockname()[1]}"


def variables(address: str) -> dict[str, str]:
    return {
        "MINIO_IDENTITY_LDAP_SERVER_ADDR": address,
        "MINIO_IDENTITY_LDAP_SERVER_INSECURE": "on",
        "MINIO_IDENTITY_LDAP_LOOKUP_BIND_DN": "cn=reader",
        "MINIO_IDENTITY_LDAP_LOOKUP_BIND_PASSWORD": READER_PASSWORD,
        "MINIO_IDENTITY_LDAP_USER_DN_SEARCH_BASE_DN": "ou=a;ou=b",
        "MINIO_IDENTITY_LDAP_USER_DN_SEARCH_FILTER": "(uid=%s)",
        "MINIO_IDENTITY_OPENID_CONFIG_URL": f"http://{address}/.well-known/openid-configuration",
        "MINIO_IDENTITY_OPENID_CLIENT_ID": "store",
        "MINIO_IDENTITY_OPENID_CLIENT_SECRET": READER_PASSWORD,
        "MINIO_IDENTITY_OPENID_DISPLAY_NAME": "Staff",
    }


def as_minio(folder: Path) -> Store:
    store = Store(folder)
    store.process.argv = [it.replace("--listen", "--address") for it in store.process.argv]
    return store


def start(store: Store, env: dict[str, str], *flags: str) -> Store:
    store.process.env = {**os.environ, "HOME": str(store.folder), **env}
    store.process.restart_argv, store.process.starts = [*store.process.argv, *flags], 1
    store.process.log_path.unlink(missing_ok=True)
    return store.start()


def has_providers(store: Store, env: dict[str, str], *flags: str) -> bool:
    """Starts and stops the store."""
    try:
        start(store, env, *flags)
        with pytest.raises(SignInError) as refused:
            sign_in(f"http://{store.endpoint}", "ann")
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{store.admin}/admin/v1/sign-in") as answer:
            has_issuer = bool(json.load(answer)["oidc_issuers"])
    finally:
        store.process.terminate()
    assert refused.value.args[0] == (503 if has_issuer else 400)
    assert READER_PASSWORD not in store.process.log_path.read_text()
    return has_issuer


def test_a_store_that_was_created_with_the_variables_keeps_using_them(tmp_path: Path, nowhere: str) -> None:
    store, env = as_minio(tmp_path), variables(nowhere)
    assert has_providers(store, env)
    ignored = [it for it in store.process.log_path.read_text().splitlines() if "ignoring MINIO_IDENTITY" in it]
    assert len(ignored) == 1 and "DISPLAY_NAME" in ignored[0]
    assert has_providers(store, env)
    assert not has_providers(store, env, "--minio-identity=false")


def test_an_older_store_needs_the_flag(tmp_path: Path, nowhere: str) -> None:
    store, env = as_minio(tmp_path), variables(nowhere)
    assert not has_providers(store, {})
    assert not has_providers(store, env)
    assert ADVICE in store.process.log_path.read_text()
    assert has_providers(store, env, "--minio-identity")
    assert not has_providers(store, env)


def test_an_upgrade_keeps_ignoring_the_variables(tmp_path: Path, nowhere: str) -> None:
    store, env = as_minio(tmp_path), variables(nowhere)
    store.process.argv[0] = binary_of(BEFORE_PEOPLE)
    try:
        start(store, env)
    finally:
        store.process.terminate()
    store.process.argv[0] = store.binary
    try:
        start(store, env).raise_level()
    finally:
        store.process.terminate()
    assert not has_providers(store, env)
    assert ADVICE in store.process.log_path.read_text()
    assert has_providers(store, env, "--minio-identity")


def test_ringforts_own_command_line_needs_the_flag(tmp_path: Path, nowhere: str) -> None:
    assert not has_providers(Store(tmp_path), variables(nowhere))


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"MINIO_IDENTITY_LDAP_SRV_RECORD_NAME": "ldap"}, "SRV records"),
        ({"MINIO_IDENTITY_LDAP_USER_DN_SEARCH_FILTER": "(uid=ann)"}, "--minio-identity=false"),
        ({"RINGFORT_PEOPLE_ACCOUNT": "ringfort:operators"}, "--people-account"),
        ({"RINGFORT_LDAP_KEYS_LAST": "1m"}, "--ldap-check-interval"),
    ],
)
def test_check_finds_a_mistake(tmp_path: Path, nowhere: str, changes: dict[str, str], reason: str) -> None:
    env = {"HOME": str(tmp_path), **variables(nowhere), **changes}
    done = subprocess.run([*as_minio(tmp_path).process.argv, "--check"], env=env, capture_output=True, text=True, timeout=240)
    assert done.returncode == 2 and reason in done.stderr, done.stderr


def test_a_password_in_the_query_reaches_no_log(tmp_path: Path, nowhere: str) -> None:
    flags = [f"--ldap-url=ldap://{nowhere}", "--ldap-tls=off", "--ldap-user-base=ou=a", "--ldap-user-filter=(uid=%s)", "--log-level=trace"]
    with serving(tmp_path, flags) as store:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        said = []
        for in_query in (False, True):
            with pytest.raises(SignInError, match="503") as refused:
                sign_in(f"http://{store.endpoint}", "ann", in_query=in_query)
            said.append(str(refused.value))
        # The same form, at addresses that a client may have been given by mistake.
        for wrong in (f"{store.endpoint}/shared", f"{store.endpoint}/minio/admin", store.admin, f"{store.admin}/admin/v1"):
            with pytest.raises(OSError) as failed:
                opener.open(f"http://{wrong}/?Action=AssumeRoleWithLDAPIdentity&LDAPPassword={PASSWORD}", b"")
            said.append(failed.value.read().decode())
        said += [traced_sign_ins(store), opener.open(f"http://{store.admin}/metrics").read().decode()]
        store.stop()
        log = store.process.log_path.read_text()
    assert "AssumeRoleWithLDAPIdentity" in log
    assert PASSWORD not in log + "".join(said)


@pytest.mark.long
def test_minios_variables_reach_a_real_directory(tmp_path: Path) -> None:
    with running("slapd", tmp_path) as slapd:
        store = as_minio(tmp_path)
        try:
            link_at(start(store, slapd.minio_settings()), "staff", slapd.add_group("staff", slapd.add_person("ann")))
            assert sign_in(f"http://{store.endpoint}", "ann").token
        finally:
            store.process.kill()
