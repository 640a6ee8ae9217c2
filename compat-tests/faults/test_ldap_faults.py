"""A slapd that is down, limits its answers, hides members, or has 5,000 people."""

import json
import os
import signal
import socket
import time
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness.directory import GROUPS, PASSWORD, PEOPLE, ROOT, SignInError, Slapd, ldif, running, sign_in
from harness.imports import running_target
from harness.people import DENY, STOPPED, link_at, own_key, restart, serving, upload, wait_for_check, wait_for_upload
from harness.process import ManagedProcess, wait_until
from harness.store import Store


@pytest.fixture
def slapd(tmp_path: Path) -> Iterator[Slapd]:
    with running("slapd", tmp_path) as server:
        assert isinstance(server, Slapd)
        yield server


def reconfigure(slapd: Slapd, more: str) -> None:
    slapd.stop()
    slapd.configure(more)
    slapd.start()


def test_s3_is_served_without_the_directory_until_keys_pause(slapd: Slapd, tmp_path: Path) -> None:
    staff = slapd.add_group("staff", slapd.add_person("ann"))
    with serving(tmp_path, slapd.flags()) as store:
        url = f"http://{store.endpoint}"
        link_at(store, "staff", staff)
        key = own_key(url, "ann")
        wait_for_check(store, "ann")
        slapd.stop()
        store.process.log_with("cannot reach")
        with pytest.raises(SignInError, match="503"):
            sign_in(url, "ann")
        # Also with empty caches.
        restart(store, slapd.flags())
        assert upload(url, key) == "done"

        slapd.start()
        restart(store, slapd.flags(keys_last="8s"))
        soon_ms = time.time() * 1000 + 3_600_000
        wait_until(lambda: store.ringfort("user", "test", "ann")["person"]["keys_pause_ms"] < soon_ms, "the shorter period", 30)
        slapd.stop()
        wait_for_upload([url], key, STOPPED)
        assert upload(url, store.keys()) == "done"

        # Meanwhile, the reader gets a new password.
        slapd.start()
        slapd.modify(slapd.reader_dn, "replace", "userPassword", "another one")
        slapd.password_file.write_text("another one")
        reconfigure(slapd, "")
        wait_for_upload([url], key, "done")


def test_a_truncated_search_changes_nothing_and_pages_avoid_it(slapd: Slapd, tmp_path: Path) -> None:
    ann = slapd.add_person("ann")
    staff, contractors = slapd.add_group("staff", ann), slapd.add_group("contractors", ann)
    with serving(tmp_path, slapd.flags()) as store:
        url = f"http://{store.endpoint}"
        link_at(store, "staff", staff)
        link_at(store, "contractors", contractors, DENY)
        key = own_key(url, "ann")
        wait_for_check(store, "ann")

        reconfigure(slapd, "sizelimit 1")
        with pytest.raises(SignInError, match="503"):
            sign_in(url, "ann")
        store.process.log_with("raise its limits")
        wait_until(lambda: "raise its limits" in store.run("doctor").stdout, "the failed check in doctor", 30, 0.5)
        assert upload(url, key) == "AccessDenied"

        # As Active Directory does, it now limits only searches without pages.
        reconfigure(slapd, "sizelimit size.soft=500 size.hard=500 size.prtotal=unlimited")
        slapd.apply("".join(ldif(f"cn=g{n},{GROUPS}", [("objectClass", "groupOfNames"), ("member", ann)]) for n in range(600)))
        assert len(store.ringfort("user", "test", "ann")["provider_groups"]) == 602


def test_hidden_members_lift_no_denial(slapd: Slapd, tmp_path: Path) -> None:
    ann = slapd.add_person("ann")
    staff, contractors = slapd.add_group("staff", ann), slapd.add_group("contractors", ann)
    with serving(tmp_path, slapd.flags()) as store:
        url = f"http://{store.endpoint}"
        link_at(store, "staff", staff)
        link_at(store, "contractors", contractors, DENY)
        key = own_key(url, "ann")
        reconfigure(slapd, f"access to dn.base={contractors} attrs=member by * none")
        wait_for_check(store, "ann")
        assert store.ringfort("user", "test", "ann")["person"]["unconfirmed_groups"] == ["contractors"]
        assert upload(url, key) == "AccessDenied"
        wait_until(lambda: "hides its members" in store.run("doctor").stdout, "the hidden members in doctor", 30, 0.5)


def test_a_filter_may_hide_more_groups_than_the_server_returns(slapd: Slapd, tmp_path: Path) -> None:
    ann = slapd.add_person("ann")
    staff, contractors = slapd.add_group("s3-staff", ann), slapd.add_group("s3-contractors")
    slapd.apply("".join(ldif(f"cn=g{n},{GROUPS}", [("objectClass", "groupOfNames"), ("member", ann)]) for n in range(1100)))
    # Nor may the reader search from the top.
    reconfigure(slapd, f"access to dn.base={ROOT} by * none")
    with serving(tmp_path, slapd.flags(group_filter="(&(cn=s3-s*)(member=%d))")) as store:
        url = f"http://{store.endpoint}"
        link_at(store, "staff", staff)
        link_at(store, "contractors", contractors, DENY)
        key = own_key(url, "ann")
        wait_for_check(store, "ann")
        assert upload(url, key) == "done"
        slapd.join(contractors, ann)
        wait_for_upload([url], key, "AccessDenied")


def test_a_filter_that_is_too_wide_gives_no_right(slapd: Slapd, tmp_path: Path) -> None:
    staff, ann = slapd.add_group("staff", slapd.add_person("bob")), slapd.add_person("ann")
    others = slapd.add_group("others", ann)
    with serving(tmp_path, slapd.flags()) as store:
        url = f"http://{store.endpoint}"
        link_at(store, "staff", staff)
        store.ringfort("group", "create", "others")
        store.ringfort("group", "add-user", "others", "--link", f"ldap:{others}")
        key = own_key(url, "ann")
        restart(store, slapd.flags(group_filter="(|(objectClass=groupOfNames)(member=%d))"))
        with pytest.raises(SignInError, match="503"):
            sign_in(url, "ann")
        wait_until(lambda: "for anybody" in store.run("doctor").stdout, "the wide filter in doctor", 30, 0.5)
        assert upload(url, key) == "AccessDenied"


@pytest.mark.parametrize("limit", ["sizelimit 5", f"access to dn.base={ROOT} by * auth"])
def test_leaving_a_group_takes_effect_where_the_second_search_is_limited(slapd: Slapd, tmp_path: Path, limit: str) -> None:
    ann = slapd.add_person("ann")
    staff = slapd.add_group("staff", ann)
    slapd.apply("".join(ldif(f"cn=g{n},{PEOPLE}", [("objectClass", "groupOfNames"), ("member", ann)]) for n in range(6)))
    reconfigure(slapd, limit)
    with serving(tmp_path, slapd.flags()) as store:
        url = f"http://{store.endpoint}"
        link_at(store, "staff", staff)
        key = own_key(url, "ann")
        assert upload(url, key) == "done"
        slapd.leave(staff, ann)
        wait_for_upload([url], key, "AccessDenied")


def test_groups_may_list_names_or_unique_members(slapd: Slapd, tmp_path: Path) -> None:
    ann, posix, unique = slapd.add_person("Ann"), f"cn=posix,{GROUPS}", f"cn=unique,{GROUPS}"
    slapd.apply(ldif(posix, [("objectClass", "posixGroup"), ("gidNumber", "1"), ("memberUid", "Ann")]))
    slapd.apply(ldif(unique, [("objectClass", "groupOfUniqueNames"), ("uniqueMember", ann), ("uniqueMember", slapd.admin_dn)]))
    with serving(tmp_path, slapd.flags(group_filter="(|(memberUid=%s)(uniqueMember=%d)(member=%d))")) as store:
        url = f"http://{store.endpoint}"
        link_at(store, "staff", slapd.add_group("staff", ann))
        link_at(store, "posix", posix, DENY)
        link_at(store, "unique", unique, DENY)
        # memberUid is compared with its case.
        key = own_key(url, "aNN")
        assert store.ringfort("user", "test", "ann")["person"]["linked_groups"] == ["posix", "staff", "unique"]
        restart(store, slapd.flags())
        wait_for_check(store, "ann")
        assert store.ringfort("user", "test", "ann")["person"]["unconfirmed_groups"] == ["posix", "unique"]
        slapd.modify(posix, "delete", "memberUid")
        slapd.modify(unique, "delete", "uniqueMember", ann)
        wait_for_upload([url], key, "done")


def test_a_hidden_top_hides_no_nested_denial(slapd: Slapd, tmp_path: Path) -> None:
    """The team is in another branch than any base or linked group, so only the denying group's own list leads there."""
    ann, bob, teams = slapd.add_person("ann"), slapd.add_person("bob"), f"ou=teams,{ROOT}"
    team = f"cn=team,{teams}"
    slapd.apply(ldif(teams, [("objectClass", "organizationalUnit")]) + ldif(team, slapd.group("team")))
    reconfigure(slapd, f"access to dn.base={ROOT} by * none")
    with serving(tmp_path, slapd.flags(nested_groups="true")) as store:
        url = f"http://{store.endpoint}"
        link_at(store, "staff", slapd.add_group("staff", ann, bob))
        link_at(store, "barred", slapd.add_group("barred", team), DENY)
        barred, free = own_key(url, "ann"), own_key(url, "bob")
        slapd.join(team, ann)
        wait_for_upload([url], barred, "AccessDenied")
        wait_for_upload([url], free, "done")
        assert "people-groups-unconfirmed" in store.run("doctor").stdout


def test_one_entry_keeps_one_user_whichever_id_is_readable(slapd: Slapd, tmp_path: Path) -> None:
    ann, bob = slapd.add_person("ann"), slapd.add_person("bob")
    for number, dn in enumerate((ann, bob)):
        slapd.modify(dn, "add", "employeeNumber", str(number))
    with serving(tmp_path, slapd.flags()) as store:
        url = f"http://{store.endpoint}"
        link_at(store, "staff", slapd.add_group("staff", ann, bob))
        key = own_key(url, "bob")
        sign_in(url, "ann")
        store.ringfort("user", "disable", "ann")
        wait_for_check(store, "bob")

        # Until a check has given her user the new id, Ann looks like a newcomer.
        restart(store, slapd.flags(id_attribute="employeeNumber", check_interval="1h"))
        with pytest.raises(SignInError):
            sign_in(url, "ann")
        restart(store, slapd.flags())
        wait_until(lambda: store.run("user", "test", "bob").returncode == 0, "the new ids", 30, 0.5)
        wait_for_check(store, "bob")
        with pytest.raises(SignInError, match="disabled your user"):
            sign_in(url, "ann")
        test = store.ringfort("user", "test", "bob")
        assert (test["user"], test["person"]["id"], upload(url, key)) == ("bob", "employeeNumber:1", "done")


def test_only_a_group_that_the_directory_shows_is_linked(slapd: Slapd, tmp_path: Path) -> None:
    ann = slapd.add_person("ann")
    staff, other, hiding = (slapd.add_group(it, ann) for it in ("staff", "other", "hiding"))
    slapd.hide(hiding, "member")
    file = tmp_path / "setup.yaml"

    def declare(*dns: str) -> None:
        file.write_text(json.dumps({"groups": {"staff": {"links": [f"ldap:{it}" for it in dns]}}}))

    with serving(tmp_path, slapd.flags()) as store:

        def links() -> list[str]:
            return [link for group in store.ringfort("group", "list") for link in group["links"]]

        def refusals(dn: str) -> list[str]:
            declare(staff, dn)
            runs = [store.run("group", "add-user", "staff", "--link", f"ldap:{dn}"), store.run("apply", file, "--yes")]
            assert all(it.returncode != 0 for it in runs) and links() == [f"ldap:{staff}"]
            return [it.stdout + it.stderr for it in runs]

        link_at(store, "staff", staff)
        for wrong in (f"cn=stuff,{GROUPS}", GROUPS, ann, hiding):
            assert all(f"has no group {wrong}" in it for it in refusals(wrong))
        slapd.stop()
        assert all("cannot" in it for it in refusals(other))
        declare(staff)
        store.ringfort("apply", file, "--yes")

        # A start waits for the directory, too.
        declare(staff, other)
        store.stop()
        store.process.restart_argv = [*store.process.argv, f"--setup={file}"]
        store.process.start()
        store.process.log_with("the set-up file is not applied yet")
        slapd.start()
        store.wait_ready()
        wait_until(lambda: len(links()) == 2, "the new link", 60, 0.5)


@pytest.mark.skipif(os.getuid() != 0, reason="a hosts file of its own needs root")
def test_a_hung_server_blocks_no_healthy_one(slapd: Slapd, tmp_path: Path) -> None:
    """The name's first address accepts connections, and never answers. Later, the server with the open connections hangs too."""
    staff, hosts = slapd.add_group("staff", slapd.add_person("ann")), tmp_path / "hosts"
    hosts.write_text("".join(f"127.0.0.{it} directory.test\n" for it in (1, 2, 3)))
    slapd.stop()
    servers = []
    for number in (2, 3):
        argv = [*slapd.process.argv[:-1], f"ldap://127.0.0.{number}:{slapd.ldap_port}"]
        servers.append(ManagedProcess("slapd", argv, tmp_path / f"slapd{number}.log", env=slapd.env))
    flags = slapd.flags(url=f"ldap://directory.test:{slapd.ldap_port}", tls="off", ca_file=None)
    store = Store(tmp_path, more=flags)
    store.process.argv[:0] = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(hosts)]
    with socket.create_server(("127.0.0.1", slapd.ldap_port), backlog=64), ExitStack() as stack:
        for process in (*servers, store.process):
            stack.callback(process.kill)
            process.start()
        store.wait_ready()
        link_at(store, "staff", staff)
        for server in servers:
            server.send(signal.SIGSTOP)
            sign_in(f"http://{store.endpoint}", "ann")
            server.send(signal.SIGCONT)


def import_people(store: Store, dns: list[str], folder: Path) -> None:
    """As many first sign-ins would take much longer, because each reads all users."""
    tables: dict[str, object] = {it: {} for it in ("users", "groups", "svcaccts", "user_mappings", "group_mappings")}
    tables["stsuser_mappings"] = {dn: {"policy": "read"} for dn in dns}
    read = {"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::*"]}
    tables["policies"] = {"read": {"Version": "2012-10-17", "Statement": [read]}}
    with zipfile.ZipFile(folder / "iam.zip", "w") as export:
        for name, table in tables.items():
            export.writestr(f"iam-assets/{name}.json", json.dumps(table))
    with running_target(folder / "empty") as source:
        secret = folder / "secret"
        secret.write_text(source.keys().secret_key)
        keys = ("--source-access-key", source.keys().access_key, "--source-secret-key-file", secret)
        words = ("import", "start", f"http://{source.endpoint}", *keys, "--iam-export", folder / "iam.zip", "--finish")
        done = store.run(*words, timeout_seconds=180)
        # It also reports that the source lacks the rest of MinIO's admin API.
        assert done.returncode in (0, 4) and 'action="ImportUser' in store.process.log_path.read_text(), done.stdout[:3000]


def test_a_check_of_5000_unchanged_people_writes_no_user(slapd: Slapd, tmp_path: Path) -> None:
    entries = [slapd.person(f"person{n}", PASSWORD, f"person{n}") for n in range(5000)]
    dns = [dn for dn, _ in entries]
    slapd.apply("".join(ldif(*it) for it in entries))
    staff = slapd.add_group("staff", *dns)
    with serving(tmp_path, slapd.flags(check_interval="1h")) as store:

        def audited(action: str) -> int:
            return int(store.process.log_path.read_text().count(f'action="{action}"'))

        link_at(store, "staff", staff)
        import_people(store, dns, tmp_path)
        # The first check confirms everybody. The audit log has a line for each write of a person.
        wait_until(lambda: audited("ConfirmUser") >= len(dns), "the first check", 180, 1)

        for number in range(20):
            link_at(store, f"other{number}", slapd.add_group(f"other{number}"), DENY)
        slapd.disable(dns[-1])
        began, cpu_seconds = time.time(), slapd.process.cpu_seconds()
        restart(store, slapd.flags())
        wait_for_check(store, "person0", began)
        cpu_seconds = slapd.process.cpu_seconds() - cpu_seconds
        print(
            f"a start and a check took {time.time() - began:.0f} s; CPU: {store.process.cpu_seconds():.0f} s, and {cpu_seconds:.0f} s of slapd"
        )
        assert (audited("ConfirmUser"), audited("SuspendUser")) == (len(dns), 1)
