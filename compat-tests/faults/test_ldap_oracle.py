"""Each way in which a real directory can lock, expire, hide or regroup a person. Keys must follow the server's own answer to a sign-in.

Each way gets a person who has a key. All ways then happen at once, and the keys are tried at a single site, at a follower, and at a
follower whose leader is down.
"""

import zlib
from contextlib import ExitStack
from dataclasses import dataclass

import pytest
from botocore.exceptions import ClientError
from harness.clients import s3_client
from harness.directory import GROUPS, PASSWORD, ROOT, SignInError, ldif, running, sign_in
from harness.people import ALLOW, BUCKET, STOPPED, link_at, own_key, serving
from harness.process import wait_until
from harness.sites import pair, settle
from harness.store import Store

WORKS, DENIED = "done", "AccessDenied"
POLICY = f"cn=policy,{ROOT}"
ROLE = f"cn=leavers,{ROOT}"
ALL = ("slapd", "389", "samba")


@pytest.fixture(scope="module", params=ALL)
def directory(request, tmp_path_factory):
    """Three wrong passwords lock an account out."""
    with running(request.param, tmp_path_factory.mktemp("directory")) as server:
        if server.kind == "slapd":
            rules = {"pwdAttribute": "userPassword", "pwdLockout": "TRUE", "pwdLockoutDuration": "3600", "pwdMaxFailure": "3"}
            server.apply(ldif(POLICY, [("objectClass", "device"), ("objectClass", "pwdPolicy"), *rules.items()]))
        elif server.kind == "389":
            server.modify("cn=config", "replace", "passwordLockout", "on")
            add_locked_role(server)
        else:
            server.modify(ROOT, "replace", "lockoutThreshold", "3")
        yield server


def add_locked_role(server):
    """As `dsidm role lock` does, it gives the role's people a computed nsAccountLock."""
    templates = f"cn=templates,{ROOT}"
    template = 'cn="' + ROLE + '",' + templates
    for dn, classes, values in [
        (ROLE, "LDAPsubentry nsRoleDefinition nsSimpleRoleDefinition nsManagedRoleDefinition", {}),
        (templates, "nsContainer", {}),
        (template, "extensibleObject cosTemplate", {"cosPriority": "1", "nsAccountLock": "true"}),
        (
            f"cn=locks,{ROOT}",
            "LDAPsubentry cosSuperDefinition cosClassicDefinition",
            {"cosAttribute": "nsAccountLock operational", "cosSpecifier": "nsRole", "cosTemplateDn": templates},
        ),
    ]:
        server.apply(ldif(dn, [*(("objectClass", it) for it in classes.split()), *values.items()]))


class Person:
    """They are in `staff`, which may do everything. They have a denying group `barred` of their own, and a `team` that is in it."""

    def __init__(self, directory, login, staff, way):
        self.directory, self.login, self.staff, self.way = directory, login, staff, way
        self.dn = directory.add_person(login)
        if directory.kind == "slapd":
            self.set("pwdPolicySubentry", POLICY)
        directory.join(staff, self.dn)
        self.team, self.barred = f"cn=team-{login},{GROUPS}", f"cn=barred-{login},{GROUPS}"
        if not way.groups:
            return
        for dn in (self.team, self.barred):
            name = dn[3 : dn.index(",")]
            lines = [*directory.group(name), *([("sAMAccountName", name)] if directory.kind == "samba" else [])]
            if way.groups == "distribution":
                lines.append(("groupType", "2"))
            if way.groups == "posix":
                own = [] if directory.kind == "slapd" else lines
                lines = [*own, ("objectClass", "posixGroup"), ("gidNumber", self.number(dn))]
            directory.apply(ldif(dn, lines))
        if way.groups != "posix":
            directory.join(self.barred, self.team)
        if way.starts_in:
            self.join(getattr(self, way.starts_in))

    def number(self, group):
        return str(zlib.crc32(group.encode()) // 4)

    def set(self, attribute, value):
        self.directory.modify(self.dn, "replace", attribute, value)

    def join(self, group):
        self.directory.join(group, self.dn)

    def leave(self, group):
        self.directory.leave(group, self.dn)

    def hide(self, dn, *attributes):
        for attribute in attributes:
            self.directory.hide(dn, attribute)

    def move_away(self):
        lines = [("changetype", "modrdn"), ("newrdn", self.dn.split(",")[0]), ("deleteoldrdn", "1"), ("newsuperior", GROUPS)]
        self.directory.apply(ldif(self.dn, lines))

    def guess(self):
        for number in range(4):
            assert not self.directory.accepts(self.dn, f"{PASSWORD}-{number}")

    def make_primary(self, group):
        if self.directory.kind == "samba":
            self.directory.tool("user", "setprimarygroup", self.login, group[3 : group.index(",")])
        else:
            self.directory.modify(self.dn, "add", "objectClass", "extensibleObject")
            self.set("gidNumber", self.number(group))


@dataclass
class Way:
    servers: tuple
    name: str
    change: object
    # What the key does if the server still accepts the person. None means that the server must refuse them.
    if_accepted: str | None = None
    # The kind of the person's two groups, if they need those, and the one that they are in at first.
    groups: str = ""
    starts_in: str = ""
    # Strangers can cause this refusal, or it only asks for a new password. So it must not stop a key.
    is_no_departure: bool = False


OPENLDAP, DS389, SAMBA, POSIX = ("slapd",), ("389",), ("samba",), ("slapd", "389")
WAYS = [
    Way(ALL, "nothing", lambda it: None, WORKS),
    Way(ALL, "disabled", lambda it: it.directory.disable(it.dn)),
    Way(ALL, "deleted", lambda it: it.directory.remove(it.dn)),
    Way(ALL, "moved out of the base", Person.move_away),
    Way(ALL, "locked out by wrong passwords", Person.guess, is_no_departure=True),
    Way(OPENLDAP, "locked, with seconds", lambda it: it.set("pwdAccountLockedTime", "00000101000000Z")),
    Way(OPENLDAP, "locked in 1970", lambda it: it.set("pwdAccountLockedTime", "19700101000000Z")),
    Way(OPENLDAP, "ended", lambda it: it.set("pwdEndTime", "202001010100+0100")),
    Way(OPENLDAP, "ends later", lambda it: it.set("pwdEndTime", "20370101000000Z"), WORKS),
    Way(OPENLDAP, "starts later", lambda it: it.set("pwdStartTime", "20370101000000Z")),
    Way(OPENLDAP, "has started", lambda it: it.set("pwdStartTime", "20200101000000.5Z"), WORKS),
    Way(DS389, "locked by a role", lambda it: it.set("nsRoleDN", ROLE)),
    Way(DS389, "locked in capitals", lambda it: it.set("nsAccountLock", "TRUE")),
    Way(DS389, "unlocked", lambda it: it.set("nsAccountLock", "false"), WORKS),
    Way(SAMBA, "expired", lambda it: it.set("accountExpires", "132223104000000000")),
    Way(SAMBA, "expires later", lambda it: it.set("accountExpires", "157000000000000000"), WORKS),
    Way(SAMBA, "must change the password", lambda it: it.set("pwdLastSet", "0"), is_no_departure=True),
    Way(ALL, "leaves the allowing group", lambda it: it.leave(it.staff), DENIED),
    Way(ALL, "joins a denying group", lambda it: it.join(it.barred), DENIED, "plain"),
    Way(ALL, "joins its team", lambda it: it.join(it.team), DENIED, "plain"),
    Way(ALL, "leaves a denying group", lambda it: it.leave(it.barred), WORKS, "plain", "barred"),
    Way(ALL, "leaves its team", lambda it: it.leave(it.team), WORKS, "plain", "team"),
    Way(ALL, "the group hides its members", lambda it: it.hide(it.barred, "member"), DENIED, "plain", "barred"),
    Way(ALL, "the team hides its members", lambda it: it.hide(it.team, "member"), DENIED, "plain", "team"),
    Way(ALL, "the group is hidden", lambda it: it.hide(it.barred, "entry"), DENIED, "plain", "barred"),
    Way(ALL, "the team is hidden", lambda it: it.hide(it.team, "entry"), DENIED, "plain", "team"),
    Way(POSIX, "gets a primary group", lambda it: it.make_primary(it.barred), DENIED, "posix"),
    Way(SAMBA, "the group becomes primary", lambda it: it.make_primary(it.barred), DENIED, "plain", "barred"),
    Way(SAMBA, "the team becomes primary", lambda it: it.make_primary(it.team), DENIED, "plain", "team"),
    Way(SAMBA, "joins a hiding group", lambda it: (it.hide(it.barred, "member"), it.join(it.barred)), DENIED, "plain"),
    Way(SAMBA, "a mailing list hides its members", lambda it: it.hide(it.barred, "member"), DENIED, "distribution", "team"),
    Way(
        SAMBA,
        "neither entry tells",
        lambda it: (it.hide(it.dn, "memberOf", "tokenGroups"), it.hide(it.barred, "member")),
        DENIED,
        "plain",
        "barred",
    ),
]


def listing(store, key):
    try:
        s3_client(f"http://{store.endpoint}", key).list_objects_v2(Bucket=BUCKET)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return WORKS


def wait_for(store, key, outcome, what):
    wait_until(lambda: listing(store, key) == outcome, f"{outcome}: {what}", 30, 0.3)


def signs_in(store, login):
    try:
        return bool(sign_in(f"http://{store.endpoint}", login))
    except SignInError:
        return False


@pytest.mark.parametrize("site", ["single", "follower", "orphan"])
def test_keys_follow_the_servers_own_answer(directory, site, tmp_path):
    ways = [it for it in WAYS if directory.kind in it.servers]
    staff = directory.add_group(f"staff-{site}")
    people = [Person(directory, f"{site}{number}", staff, way) for number, way in enumerate(ways)]
    markers = [Person(directory, f"{site}-{it}", staff, WAYS[0]) for it in "abc"]
    flags = directory.flags(nested_groups="true")
    with ExitStack() as stack:
        judged = leader = stack.enter_context(serving(tmp_path / "leader", flags))
        link_at(leader, "staff", staff)
        for person in people:
            if person.way.groups:
                link_at(leader, f"barred-{person.login}", person.barred, {**ALLOW, "Effect": "Deny"})
        keys = {it: own_key(f"http://{leader.endpoint}", it.login) for it in people + markers}
        if site != "single":
            judged = Store(tmp_path, more=flags)
            stack.callback(judged.process.kill)
            pair(leader, judged.start())
        for person, key in keys.items():
            wait_for(judged, key, DENIED if person.way.starts_in else WORKS, f"before {person.way.name}")
        # Before the keys work, the follower's first check of a person could conflict with their copy, and fail the command.
        if site != "single":
            settle(leader)
        if site == "orphan":
            leader.process.kill()

        for person in people:
            person.way.change(person)
        # One check may see the first two departures. By the third, a check that began after the changes has ended.
        for marker in markers:
            directory.disable(marker.dn)
            wait_for(judged, keys[marker], STOPPED, "a check")

        allowed = {}
        for person in people:
            way, is_accepted = person.way, directory.accepts(person.dn)
            assert is_accepted == (way.if_accepted is not None), f"the server's answer: {way.name}"
            assert is_accepted or not signs_in(judged, person.login), way.name
            allowed[person] = {way.if_accepted if is_accepted else WORKS if way.is_no_departure else STOPPED}
            if site == "orphan" and (way.groups or way.if_accepted == DENIED):
                # Without its leader, a follower cannot change anybody's groups. It may pause a key, and grants nothing.
                allowed[person] = {DENIED, STOPPED}

        def wrong():
            outcomes = {it: listing(judged, keys[it]) for it in people}
            return {it.way.name: outcome for it, outcome in outcomes.items() if outcome not in allowed[it]}

        if site == "follower":
            # Its own pauses end when the leader's check arrives.
            try:
                wait_until(lambda: not wrong(), "the leader's check", 30, 0.5)
            except AssertionError as error:
                raise AssertionError(wrong()) from error
        else:
            assert wrong() == {}


@pytest.mark.parametrize("hidden", ["lock", "id"])
def test_a_hidden_lock_or_id_confirms_nobody(directory, hidden, tmp_path):
    lock, id_attribute = {
        "slapd": ("pwdAccountLockedTime", "entryUUID"),
        "389": ("nsAccountLock", "nsUniqueId"),
        "samba": ("userAccountControl", "objectGUID"),
    }[directory.kind]
    attribute = lock if hidden == "lock" else id_attribute
    staff = directory.add_group(f"staff-{hidden}")
    ann, bob = (Person(directory, f"{hidden}-{it}", staff, WAYS[0]) for it in ("ann", "bob"))
    with serving(tmp_path, directory.flags(keys_last="10s")) as store:
        link_at(store, "staff", staff)
        keys = [own_key(f"http://{store.endpoint}", it.login) for it in (ann, bob)]
        ann.hide(ann.dn, attribute)
        wait_until(lambda: f"shows no {attribute}" in store.run("doctor").stdout, "the finding", 30, 0.5)
        assert not signs_in(store, ann.login)
        wait_until(lambda: [listing(store, it) for it in keys] == [STOPPED, WORKS], "the pause of one key", 30, 0.3)


def test_a_filter_names_further_disabled_accounts(directory, tmp_path):
    staff = directory.add_group("staff-filter")
    ann = Person(directory, "filter-ann", staff, WAYS[0])
    with serving(tmp_path, directory.flags(disabled_filter="(employeeType=former)")) as store:
        link_at(store, "staff", staff)
        key = own_key(f"http://{store.endpoint}", ann.login)
        for kind, outcome in (("former", STOPPED), ("temporary", WORKS)):
            ann.set("employeeType", kind)
            wait_for(store, key, outcome, kind)
            assert signs_in(store, ann.login) == (outcome == WORKS)
