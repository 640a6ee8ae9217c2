"""Draws the identities and policies of one MinIO, and later changes to them. It remembers which policies each caller has."""

import json
import os
import re
import subprocess
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from random import Random
from typing import Any
from urllib.parse import urlencode

from ..cluster import Keys
from ..directory import PASSWORD, Directory
from ..minio_volume import Volume
from ..oidc import Provider
from ..peers import program
from ..process import PATIENCE
from .policies import BUCKETS, LOCKED, OBJECTS, Statement, bucket_policy, document, identity_policy
from .requests import ADMIN, IDLE, RETENTION, SPARE, VERSIONING, Connection, Request

SECRET = "secret-of-a-key"
ROOT = Keys(Volume.access_key, Volume.secret_key)
LOGINS = ["ann", "bob", "cem", "dora", "emil", "fay", "gus", "hana", "ivo", "jana"]
GROUP_NAMES = ["staff", "interns", "auditors"]
BUILT_IN = ["readonly", "readwrite", "writeonly", "diagnostics", "consoleAdmin"]
# Names in a claim that are no policies in MinIO. The second is one of AWS's.
STRANGE_NAMES = ["book-club", "AdministratorAccess"]
DIRECTORY_FACTS = frozenset(["ldap:username", "ldap:groups"])
POLICY_COUNT, OPENID_COUNT, KEY_COUNT, CHANGE_COUNT = 24, 10, 8, 14


@dataclass
class Caller:
    """Anonymous, unless it has a key or a form with which it signs in."""

    name: str
    # The user or person whose policies count.
    holder: str = ""
    keys: Keys | None = None
    sign_in: dict[str, str] = field(default_factory=dict)
    own_policy: list[Statement] = field(default_factory=list)
    # The keys of their provider that have a value, such as `jwt:email`.
    facts: frozenset[str] = frozenset()

    def keys_at(self, connection: Connection) -> Keys | None:
        """After a refused sign-in, the key is one that no store knows."""
        if not self.sign_in:
            return self.keys
        headers = {"content-type": "application/x-www-form-urlencoded"}
        answer = connection.send(None, Request("", "", "POST", "/", {}, headers, urlencode(self.sign_in | {"Version": "2011-06-15"})))
        assert answer.status in (200, 400, 403), answer
        found = re.findall(r"<(AccessKeyId|SecretAccessKey|SessionToken)>([^<]*)<", answer.body.decode())
        return Keys(*(value for _, value in sorted(found))) if found else Keys("refused", SECRET)


def mc(volume: Volume, *words: str, keys: Keys = ROOT) -> subprocess.CompletedProcess[str]:
    """Runs the real `mc`, which knows the store as `s`."""
    login = ":".join(filter(None, [keys.access_key, keys.secret_key, keys.token]))
    env = {"HOME": str(volume.folder), "PATH": os.defpath, "MC_HOST_s": f"http://{login}@{volume.address}"}
    return subprocess.run([program("mc"), *words], env=env, capture_output=True, text=True, timeout=120 * PATIENCE, check=False)


class World:
    """With a directory, MinIO has no users and groups of its own, so the directory's take their place."""

    def __init__(self, random: Random, minio: Volume, provider: Provider, directory: Directory | None) -> None:
        self.random, self.minio, self.provider, self.directory = random, minio, provider, directory
        self.callers: list[Caller] = []
        self.policies: dict[str, list[Statement]] = {}
        self.attached: dict[str, set[str]] = defaultdict(set)
        self.members: dict[str, set[str]] = {}
        self.users: list[str] = []
        self.service_accounts: list[Caller] = []
        self.versions: dict[str, str] = {}

    def fill(self) -> None:
        connection = Connection(self.minio.address, ROOT)
        self.add_buckets(connection)
        for name in BUILT_IN:
            self.policies[name] = json.loads(connection.must("GET", ADMIN + "info-canned-policy", {"name": name}).body)["Statement"]
        connection.must("PUT", ADMIN + "add-canned-policy", {"name": SPARE}, json.dumps(document([IDLE])))
        for name in (f"policy-{number:02}" for number in range(POLICY_COUNT)):
            self.policies[name] = self.put_policy(connection, ADMIN + "add-canned-policy", {"name": name}, identity_policy)
        self.add_users(connection)
        self.add_openid_people()
        # Root has one service account with a policy of its own, and one without.
        parents = [Caller("root", "root", ROOT)] * 2 + self.random.sample(self.callers, KEY_COUNT - 2)
        self.attached["root"] = {"consoleAdmin"}
        for number, parent in enumerate(parents):
            keys = parent.keys_at(Connection(self.minio.address, ROOT))
            assert keys
            while not self.add_service_account(parent, keys, has_policy=number % 2 == 1) and parent.name == "root":
                pass
        for _ in range(2):
            self.change(lambda *words: mc(self.minio, *words).returncode == 0, self.switch_off)

    def add_buckets(self, connection: Connection) -> None:
        connection.must("PUT", f"/{SPARE}")
        for bucket, is_versioned in BUCKETS.items():
            connection.must("PUT", f"/{bucket}", None, "", **{"x-amz-bucket-object-lock-enabled": str(bucket == LOCKED).lower()})
            if is_versioned:
                connection.must("PUT", f"/{bucket}", {"versioning": ""}, VERSIONING)
            for key, tag in OBJECTS.items():
                path = f"/{bucket}/{key}"
                for _ in range(1 + is_versioned):
                    stored = connection.must("PUT", path, None, "x", **({"x-amz-tagging": f"class={tag}"} if tag else {}))
                    if is_versioned:
                        self.versions.setdefault(path, stored.header("x-amz-version-id"))
                    if bucket == LOCKED:
                        connection.must("PUT", path, {"retention": ""}, RETENTION)
                        connection.must("PUT", path, {"legal-hold": ""}, "<LegalHold><Status>OFF</Status></LegalHold>")
            if bucket == "photos" or self.random.random() < 0.2:
                self.must("anonymous", "set", self.random.choice(["download", "public"]), f"s/{bucket}")
            else:
                self.put_policy(connection, f"/{bucket}", {"policy": ""}, lambda random, bucket=bucket: bucket_policy(random, bucket))

    def put_policy(self, connection: Connection, path: str, query: dict[str, str], draw: Callable[..., list[Statement]]) -> list[Statement]:
        """Draws until MinIO accepts a policy."""
        for _ in range(1000):
            statements = draw(self.random)
            if connection.as_root("PUT", path, query, json.dumps(document(statements))).status < 300:
                return statements
        raise AssertionError(f"MinIO accepts no policy at {path}")

    def add_users(self, connection: Connection) -> None:
        for login in LOGINS:
            if self.directory:
                form = {"Action": "AssumeRoleWithLDAPIdentity", "LDAPUsername": login, "LDAPPassword": PASSWORD}
                self.callers.append(Caller(f"person {login}", self.directory.add_person(login), sign_in=form, facts=DIRECTORY_FACTS))
            else:
                self.must("admin", "user", "add", "s", login, SECRET)
                self.callers.append(Caller(f"user {login}", login, Keys(login, SECRET)))
        self.users = [it.holder for it in self.callers]
        for name in GROUP_NAMES:
            members = self.random.sample(self.users, 2)
            if self.directory:
                name = self.directory.add_group(name, *members)
            else:
                self.must("admin", "group", "add", "s", name, *members)
            self.members[name] = set(members)
        administrator = self.random.choice(self.users)
        for holder in [*self.users, *self.members]:
            self.attached[holder] = self.some_policies() | ({"consoleAdmin"} if holder == administrator else set())
            names, is_group = ",".join(sorted(self.attached[holder])), str(holder in self.members).lower()
            connection.must("PUT", ADMIN + "set-user-or-group-policy", {"policyName": names, "userOrGroup": holder, "isGroup": is_group})

    def add_openid_people(self) -> None:
        for number in range(OPENID_COUNT):
            subject, login = f"subject-{number}", self.random.choice(LOGINS[:3])
            self.attached[subject] = self.some_policies()
            names = sorted(self.attached[subject]) + self.random.sample(STRANGE_NAMES, self.random.choice([0, 0, 1]))
            claims: dict[str, Any] = {
                "sub": subject,
                "policy": self.random.choice([names, ",".join(names)]),
                "preferred_username": self.random.choice([login, login, login, "*", None]),
                "email": self.random.choice([f"{login}@example.com", None]),
                "groups": self.random.sample(GROUP_NAMES, self.random.randint(0, 2)) or None,
            }
            token = self.provider.token(self.provider.keys[0], **claims)
            form = {"Action": "AssumeRoleWithWebIdentity", "WebIdentityToken": token}
            form |= self.random.choice([{}, {"DurationSeconds": "1800"}, {"DurationSeconds": "3600"}])
            facts = frozenset(f"jwt:{name}" for name, value in claims.items() if value)
            self.callers.append(Caller(f"token {claims}", subject, sign_in=form, facts=facts))

    def add_service_account(self, parent: Caller, keys: Keys, has_policy: bool) -> bool:
        """The parent creates it, if MinIO lets them."""
        name, policy = f"key-{len(self.service_accounts)}", identity_policy(self.random) if has_policy else []
        own = ["--policy", self.file(policy)] if policy else []
        if mc(self.minio, "admin", "accesskey", "create", "s", "--access-key", name, "--secret-key", SECRET, *own, keys=keys).returncode:
            return False
        self.service_accounts.append(
            Caller(f"{name} of {parent.name}", parent.holder, Keys(name, SECRET), own_policy=policy, facts=parent.facts)
        )
        return True

    def some_policies(self) -> set[str]:
        return set(self.random.sample(list(self.policies), self.random.choice([1, 1, 2])))

    def file(self, statements: list[Statement]) -> str:
        path = self.minio.folder / "policy.json"
        path.write_text(json.dumps(document(statements)))
        return str(path)

    def must(self, *words: str) -> None:
        done = mc(self.minio, *words)
        assert done.returncode == 0, (words, done.stderr)

    def statements_of(self, caller: Caller) -> Iterator[tuple[str, int, Statement]]:
        """Each statement that applies to a caller with a key, with the name of its policy or key, and its number."""
        holders = [caller.holder, *(group for group, members in self.members.items() if caller.holder in members)]
        policies = {name: self.policies[name] for holder in holders for name in sorted(self.attached[holder])}
        if caller.keys and caller.own_policy:
            policies[caller.keys.access_key] = caller.own_policy
        for name, statements in policies.items():
            yield from ((name, number, it) for number, it in enumerate(statements, 1))

    def change_rights(self, run: Callable[..., bool]) -> None:
        """`run` takes the words of an `mc` command, and returns whether MinIO has accepted it."""
        kinds = [self.set_anonymous, self.set_bucket_policy, self.replace_policy, self.attach, self.detach, self.edit_key, self.switch_off]
        kinds += [] if self.directory else [self.move_member]
        for kind in kinds + self.random.choices(kinds[:5], k=CHANGE_COUNT - len(kinds)):
            self.change(run, kind)

    def change(self, run: Callable[..., bool], kind: Callable[[Callable[..., bool]], bool]) -> None:
        """Draws until MinIO accepts a change of this kind."""
        assert any(kind(run) for _ in range(100)), kind

    def set_anonymous(self, run: Callable[..., bool]) -> bool:
        access = self.random.choice(["none", "none", "download", "upload", "public"])
        return run("anonymous", "set", access, f"s/{self.random.choice(['photos', *BUCKETS])}{self.random.choice(['', '', '/home/'])}")

    def set_bucket_policy(self, run: Callable[..., bool]) -> bool:
        bucket = self.random.choice(list(BUCKETS))
        return run("anonymous", "set-json", self.file(bucket_policy(self.random, bucket)), f"s/{bucket}")

    def replace_policy(self, run: Callable[..., bool]) -> bool:
        name, statements = self.random.choice([it for it in self.policies if it not in BUILT_IN]), identity_policy(self.random)
        if is_done := run("admin", "policy", "create", "s", name, self.file(statements)):
            self.policies[name] = statements
        return is_done

    def attach(self, run: Callable[..., bool]) -> bool:
        holder = self.random.choice([*self.users, *self.members])
        return self.toggle(run, "attach", holder, self.random.choice(sorted(self.policies.keys() - self.attached[holder])))

    def detach(self, run: Callable[..., bool]) -> bool:
        holder = self.random.choice([it for it in [*self.users, *self.members] if self.attached[it]])
        return self.toggle(run, "detach", holder, self.random.choice(sorted(self.attached[holder])))

    def toggle(self, run: Callable[..., bool], verb: str, holder: str, policy: str) -> bool:
        family = ["idp", "ldap"] if self.directory else ["admin"]
        if is_done := run(*family, "policy", verb, "s", policy, "--group" if holder in self.members else "--user", holder):
            self.attached[holder] ^= {policy}
        return is_done

    def move_member(self, run: Callable[..., bool]) -> bool:
        group, user = self.random.choice(list(self.members)), self.random.choice(self.users)
        if is_done := run("admin", "group", "remove" if user in self.members[group] else "add", "s", group, user):
            self.members[group] ^= {user}
        return is_done

    def edit_key(self, run: Callable[..., bool]) -> bool:
        account, statements = self.random.choice(self.service_accounts), identity_policy(self.random)
        assert account.keys
        if is_done := run("admin", "user", "svcacct", "edit", "s", account.keys.access_key, "--policy", self.file(statements)):
            account.own_policy = statements
        return is_done

    def switch_off(self, run: Callable[..., bool]) -> bool:
        choices = [("user svcacct", [it.keys.access_key for it in self.service_accounts if it.keys])]
        choices += [] if self.directory else [("user", self.users), ("group", list(self.members))]
        kind, names = self.random.choice(choices)
        return run("admin", *kind.split(), "disable", "s", self.random.choice(names))
