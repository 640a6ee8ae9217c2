"""A slapd that is down, limits its answers, hides members, or has 5,000 people."""

import json
import time
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.directory import GROUPS, PASSWORD, PEOPLE, ROOT, SignInError, Slapd, ldif, running, sign_in
from harness.imports import running_target
from harness.people import DENY, STOPPED, link_at, own_key, restart, serving, upload, wait_for_check, wait_for_upload
from harness.process import wait_until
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
