"""People from slapd and from Samba as Active Directory: they sign in, make keys, and lose them when they leave."""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from harness.clients import iam_client, s3_client
from harness.cluster import FEW_PARTITIONS, Cluster, Keys
from harness.directory import GROUPS, PASSWORD, PEOPLE, READER_PASSWORD, ROOT, Directory, SignInError, directory, ldif, sign_in  # noqa: F401
from harness.events import Certificates
from harness.people import (
    ALLOW,
    BUCKET,
    DENY,
    STOPPED,
    link,
    link_at,
    own_key,
    restart,
    serving,
    traced_sign_ins,
    upload,
    wait_for_check,
    wait_for_upload,
)
from harness.process import wait_until
from harness.sites import pair, settle
from harness.store import Store

# ruff: noqa: F811

STAFF = f"cn=staff,{GROUPS}"
WRONG = (403, "AccessDenied", "The name or the password is wrong")


@pytest.fixture(scope="module")
def store(directory: Directory, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store]:
    """It searches from the root, where Active Directory adds references, and logs all that it can."""
    flags = directory.flags(url=directory.plain_url, user_base=f"{ROOT};{PEOPLE}", nested_groups="true")
    with serving(tmp_path_factory.mktemp("store"), [*flags, "--log-level=trace,ldap3=trace"]) as store:
        link_at(store, "staff", directory.add_group("staff"))
        yield store


def url(store: Store) -> str:
    return f"http://{store.endpoint}"


def hire(directory: Directory, login: str, name: str | None = None) -> str:
    dn = directory.add_person(login, name=name)
    directory.join(STAFF, dn)
    return dn


def refusal(store: Store, login: str, password: str = PASSWORD, in_query: bool = False) -> tuple[object, ...]:
    with pytest.raises(SignInError) as refused:
        sign_in(url(store), login, password, in_query=in_query)
    return refused.value.args


def test_leaving_takes_effect_at_every_gateway(directory: Directory) -> None:
    ann = directory.add_person("ann")
    writers = directory.add_group("writers", ann)
    cluster = Cluster(nodes=1, replicas=1, settings=FEW_PARTITIONS | directory.settings()).start()
    try:
        first, second = cluster.endpoints
        s3_client(first, cluster.keys).create_bucket(Bucket=BUCKET)
        link(cluster.admin, first, cluster.keys, "writers", writers, ALLOW)
        key, session = own_key(first, "ann"), sign_in(second, "ann", in_query=True)
        for change, outcome in (
            (lambda: None, "done"),
            (lambda: directory.leave(writers, ann), "AccessDenied"),
            (lambda: directory.join(writers, ann), "done"),
        ):
            change()
            for keys in (key, session):
                wait_for_upload(cluster.endpoints, keys, outcome)
        directory.disable(ann)
        wait_for_upload(cluster.endpoints, key, STOPPED)
        wait_until(lambda: all(upload(it, session) != "done" for it in cluster.endpoints), "the session's end", 30)
        directory.enable(ann)
        wait_for_upload(cluster.endpoints, key, "done")
        assert not cluster.panics()
    finally:
        cluster.stop()


def test_leaving_takes_effect_at_a_follower(directory: Directory, tmp_path: Path) -> None:
    bea = directory.add_person("bea")
    readers = directory.add_group("readers", bea)
    with ExitStack() as stack:
        leader = stack.enter_context(serving(tmp_path / "leader", directory.flags()))
        other = Store(tmp_path, more=directory.flags())
        stack.callback(other.process.kill)
        pair(leader, other.start())
        link_at(leader, "readers", readers)
        key = own_key(url(leader), "bea")
        settle(leader)

        def listing(keys: Keys) -> str:
            try:
                s3_client(url(other), keys).list_objects_v2(Bucket=BUCKET)
            except ClientError as error:
                return str(error.response["Error"]["Code"])
            return "done"

        wait_until(lambda: listing(key) == "done", "the key at the follower", 60, 0.3)
        sign_in(url(other), "bea")
        directory.leave(readers, bea)
        wait_until(lambda: listing(key) == "AccessDenied", "the departure at the follower", 60, 0.3)
        directory.disable(bea)
        wait_until(lambda: listing(key) == STOPPED, "the suspension at the follower", 60, 0.3)


def test_nested_groups_give_rights_and_denials(directory: Directory, store: Store) -> None:
    inner = directory.add_group("inner", cem := directory.add_person("cem"))
    middle = directory.add_group("middle, (a*)", inner)
    directory.join(inner, middle)
    directory.join(STAFF, middle)
    key = own_key(url(store), "cem")
    wait_for_upload([url(store)], key, "done")
    link_at(store, "outer", outer := directory.add_group("outer", middle), DENY)
    wait_for_upload([url(store)], key, "AccessDenied")
    directory.leave(outer, middle)
    wait_for_upload([url(store)], key, "done")
    directory.leave(inner, cem)
    wait_for_upload([url(store)], key, "AccessDenied")


@pytest.mark.parametrize(("login", "name"), [("Dan", "Doe, Dan (*) \\ + %s"), ("e(x)%d", "%d"), ("Zoë", "Zoë Müller")])
def test_names_stay_text(directory: Directory, store: Store, login: str, name: str) -> None:
    own = directory.add_group(f"of {name}", directory.add_person(login, name=name))
    folder = {**ALLOW, "Resource": f"arn:aws:s3:::{BUCKET}/${{ldap:username}}/*"}
    link_at(store, f"folder-{login[0]}", own.upper(), folder)
    key = own_key(url(store), login.swapcase())
    wait_until(lambda: upload(url(store), key, f"{login}/a") == "done", "the person's own folder", 30)
    assert upload(url(store), key, f"{login.swapcase()}/a") == "AccessDenied"
    assert upload(url(store), sign_in(url(store), login), f"{login}/a") == "done"
    for pattern in (f"{login[:2]}*", f"{login})(objectClass=*", f"{login}\0"):
        assert refusal(store, pattern) == WRONG


def test_a_stranger_gets_one_answer_and_no_password_is_kept(directory: Directory, store: Store) -> None:
    hire(directory, "fay")
    directory.disable(hire(directory, "gus"))
    wrong = "Secret-that-is-wrong-7"
    for in_query in (False, True):
        sign_in(url(store), "fay", in_query=in_query)
        for login, password in (("fay", wrong), ("nobody", PASSWORD), ("gus", PASSWORD), (PASSWORD, wrong)):
            assert refusal(store, login, password, in_query) == WRONG
        assert refusal(store, "fay", "", in_query)[0] == 400

    trace = traced_sign_ins(store)
    log = store.process.log_with("AssumeRoleWithLDAPIdentity")
    assert "ringfort::audit" in log
    for password in (PASSWORD, READER_PASSWORD, wrong):
        for spelling in (password, password.encode().hex(), str(list(password.encode()))[1:-1]):
            assert spelling not in log + trace


def test_a_namesake_inherits_nothing_and_a_new_name_loses_nothing(directory: Directory, store: Store) -> None:
    first = hire(directory, "hal", "Hal First")
    key = own_key(url(store), "hal")
    directory.rename(first, "cn=Hal Married")
    first = f"cn=Hal Married,{PEOPLE}"
    if directory.kind == "slapd":
        directory.join(STAFF, first)  # It does not update the members itself.
    wait_for_check(store, "hal")
    wait_for_upload([url(store)], key, "done")

    directory.leave(STAFF, first)
    directory.remove(first)
    hire(directory, "hal", "Hal Married")
    wait_for_upload([url(store)], own_key(url(store), "hal"), "done")
    wait_for_upload([url(store)], key, STOPPED)
    assert [it["AccessKeyId"] for it in iam_client(url(store), store.keys()).list_access_keys(UserName="hal")["AccessKeyMetadata"]] == [
        key.access_key
    ]


def test_an_expired_account_is_suspended_but_a_lock_out_is_not(directory: Directory, store: Store) -> None:
    ida = hire(directory, "ida")
    key = own_key(url(store), "ida")
    if directory.kind == "slapd":
        directory.modify(ida, "replace", "pwdAccountLockedTime", "20260101000000Z")
        wait_for_check(store, "ida")
        assert upload(url(store), key) == "done"
    else:
        directory.modify(ida, "replace", "accountExpires", "132223104000000000")
        wait_for_upload([url(store)], key, STOPPED)


def test_an_untrusted_certificate_gets_no_password(directory: Directory, store: Store, tmp_path: Path) -> None:
    hire(directory, "jon")
    authority = str(Certificates(tmp_path).authority)
    with serving(tmp_path, directory.flags(ca_file=None, tls="skip-verify")) as other:
        link_at(other, "staff", STAFF)
        sign_in(url(other), "jon")
        for changes in ({"ca_file": None}, {"ca_file": authority, "url": directory.plain_url}):
            restart(other, directory.flags(**changes))
            assert refusal(other, "jon") == refusal(other, "nobody")
            assert refusal(other, "jon")[0] == 503
            told = other.run("user", "test", "jon")
            assert "--ldap-ca-file" in told.stdout + told.stderr


def test_wrong_filters_delete_nothing_and_lift_no_denial(directory: Directory, store: Store, tmp_path: Path) -> None:
    kim, _, newcomer = (hire(directory, it) for it in ("kim", "lee", "max"))
    contractors = directory.add_group("contractors", kim, newcomer)
    with serving(tmp_path, directory.flags()) as other:
        link_at(other, "staff", STAFF)
        link_at(other, "contractors", contractors, DENY)
        denied, allowed = own_key(url(other), "kim"), own_key(url(other), "lee")

        restart(other, directory.flags(group_filter="(&(cn=staff)(member=%d))"))
        wait_for_check(other, "kim")
        assert [upload(url(other), it) for it in (denied, allowed)] == ["AccessDenied", "done"]
        assert upload(url(other), sign_in(url(other), "max")) == "AccessDenied"

        restart(other, directory.flags(user_filter=f"(&(description=nobody){directory.user_filter})"))
        wait_for_upload([url(other)], allowed, STOPPED)

        restart(other, directory.flags(group_base=f"ou=missing,{ROOT}"))
        assert refusal(other, "lee")[0] == 503
        assert "--ldap-group-base" in json.dumps(other.ringfort("user", "test", "lee", codes=(1,)))

        restart(other, directory.flags())
        wait_for_upload([url(other)], allowed, "done")
        wait_for_upload([url(other)], denied, "AccessDenied")
        # The group's own entry confirms this departure, even if it is empty then.
        for member in (kim, newcomer):
            directory.leave(contractors, member)
        wait_for_upload([url(other)], denied, "done")


@pytest.mark.parametrize("wrong", ["filter", "base"])
def test_a_wrong_search_hides_no_denial_from_those_who_join_later(directory: Directory, tmp_path: Path, wrong: str) -> None:
    direct, nested, free = (directory.add_person(f"{it}-{wrong}") for it in ("direct", "nested", "free"))
    # The search finds this group, and no other.
    allowed = directory.add_group(f"allowed-{wrong}", direct, nested, free)
    search = {"group_filter": f"(&(cn=allowed-{wrong})(member=%d))"} if wrong == "filter" else {"group_base": allowed}
    team = f"cn=team-{wrong},{PEOPLE}"
    directory.apply(ldif(team, directory.group("team")))
    unit = directory.add_group(f"unit, ({wrong})", team)
    directory.join(team, unit)
    barred = directory.add_group(f"barred-{wrong}", unit)
    directory.add_group(f"choir-{wrong}", free)
    with serving(tmp_path, directory.flags(nested_groups="true", **search)) as other:

        def codes() -> list[str]:
            return [it["code"] for it in other.ringfort("doctor", codes=(0, 1))["findings"]]

        link_at(other, "allowed", allowed)
        link_at(other, "barred", barred, DENY)
        keys = [own_key(url(other), f"{it}-{wrong}") for it in ("direct", "nested", "free")]
        wait_for_check(other, f"free-{wrong}")
        assert [upload(url(other), it) for it in keys] == ["done"] * 3
        assert "people-groups-unconfirmed" not in codes()

        directory.join(barred, direct)
        directory.join(team, nested)
        assert upload(url(other), sign_in(url(other), f"nested-{wrong}")) == "AccessDenied"
        wait_for_check(other, f"free-{wrong}")
        assert [upload(url(other), it) for it in keys] == ["AccessDenied", "AccessDenied", "done"]
        assert "people-groups-unconfirmed" in codes()
        assert "Only the denials of the group barred" in json.dumps(other.ringfort("user", "test", f"nested-{wrong}")["warnings"])

        directory.leave(team, nested)
        wait_for_upload([url(other)], keys[1], "done")
