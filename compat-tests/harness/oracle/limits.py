"""The kinds of request that Ringfort may deny although MinIO allows them, and the words that must name each."""

import json
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from .policies import BUCKETS, Statement, names
from .requests import Request
from .world import Caller

# The sections about rights and people.
PAGE = (Path(__file__).parents[3] / "docs/reference/minio.md").read_text().partition("## Admin API")[0]
REFERENCE = " ".join(PAGE.replace("`", "").split())


@dataclass
class Case:
    """A request, and what may decide it."""

    request: Request
    caller: Caller
    # With the name of each one's policy, key or bucket, and its number there.
    statements: list[tuple[str, int, Statement]]
    is_paired: bool

    @property
    def is_anonymous(self) -> bool:
        return not self.caller.holder

    @property
    def has_new_versions(self) -> bool:
        """Whether the pairing has turned on versioning for one of the request's buckets."""
        return self.is_paired and not all(BUCKETS.get(it.split("/")[1], True) for it in self.request.paths)

    def deciding(self) -> list[tuple[str, int, Statement]]:
        """The statements that name one of the request's actions, unless they are clearly about other buckets."""
        buckets = [it.split("/")[1] for it in self.request.paths]

        def may_apply(name: str, statement: Statement) -> bool:
            if self.is_anonymous:
                return name in buckets
            starts = [re.split(r"[*?/]", it.removeprefix("arn:aws:s3:::"))[0] for it in statement.get("Resource", ["*"])]
            return buckets[0] in ("", "minio") or any(it.startswith(tuple(starts)) for it in buckets)

        return [it for it in self.statements if names(it[2], *self.request.actions.split()) and may_apply(it[0], it[2])]

    def is_kind(self, *starts: str) -> bool:
        return self.request.kind.startswith(starts)

    def denies(self, *actions: str) -> bool:
        return any(it["Effect"] == "Deny" and names(it, *actions) for _, _, it in self.deciding())

    def denies_similar_call(self) -> bool:
        own = self.request.actions
        denials = [it for _, _, it in self.statements if it["Effect"] == "Deny"]
        return any(names(it, own) and "Condition" in it or names(it, *SIMILAR_CALLS.get(own, [])) for it in denials)

    def needs_wide_allow(self) -> bool:
        """Whether the user's policies, or the key's own, allow this call only without an action that begins with `admin:`."""
        are_wide = ['"admin:' not in json.dumps(it.get("Action")) for _, _, it in self.deciding() if it["Effect"] == "Allow"]
        return any(are_wide) and (all(are_wide) or bool(self.caller.own_policy))

    def mentions(self, pattern: str) -> bool:
        return any(re.search(pattern, json.dumps(it)) for _, _, it in self.deciding())

    def __str__(self) -> str:
        request = self.request
        lines = [f"{self.caller.name}: {request.method} {request.path} {request.query} {request.headers} presigned={request.is_presigned}"]
        return "\n    ".join(lines + [f"{name} {number}: {json.dumps(it)}" for name, number, it in self.deciding()])


TAG_ACTIONS = ("GetObjectTagging", "GetObjectVersionTagging", "PutObjectTagging")
# Words that both the report and the reference must have, and the requests that they describe.
KINDS: dict[str, Callable[[Case], bool]] = {
    "X-Forwarded-For": lambda it: it.request.is_forwarded and it.mentions("aws:SourceIp"),
    "anonymous copies and multipart uploads": lambda it: (
        it.is_anonymous and it.is_kind("copy", "start upload", "upload part", "list parts", "abort")
    ),
    "anonymous requests for a bucket's policy": lambda it: it.is_anonymous and it.is_kind("get policy"),
    "anonymous requests to create a bucket": lambda it: it.is_anonymous and it.is_kind("create bucket"),
    "a call of mc admin that only NotAction or * allows": lambda it: it.is_kind("admin") and it.needs_wide_allow(),
    "an upload or a copy with tags": lambda it: it.is_kind("put tagged", "copy") and (it.is_anonymous or it.denies(*TAG_ACTIONS)),
    "a request for a version, if its own action is denied": lambda it: (
        it.request.names_version and it.denies(*(action for action in it.request.actions.split() if "Version" in action))
    ),
    "listing versions, if either": lambda it: it.is_kind("list versions") and it.denies("ListBucket", "ListBucketVersions"),
    "reading a version's attributes, if s3:GetObject is denied": lambda it: (
        it.is_kind("get attributes version") and (it.denies("GetObject") or it.mentions("NotAction"))
    ),
    "deleting one version": lambda it: it.is_kind("delete version", "delete batch version") and it.mentions("s3:versionid"),
    "older versions in a bucket where MinIO kept none": lambda it: it.request.names_version and it.has_new_versions,
    "a copy, if a condition on the source's tags": lambda it: it.is_kind("copy") and it.mentions("s3:ExistingObjectTag"),
    "an object's ACL": lambda it: it.is_kind("get ACL") and it.mentions(r':::[^/"]*[*?][^"]'),
    "a call of mc admin, if a Deny has a condition or covers a similar call": lambda it: it.is_kind("admin") and it.denies_similar_call(),
    "changes with mc admin by a key with a policy": lambda it: (
        it.is_kind("admin") and not it.request.is_read and bool(it.caller.own_policy)
    ),
}
# Ringfort asks for some of the same IAM actions for a call, and for those after it.
SIMILAR_CALLS = {"admin:GetUser": ["admin:ListUsers"], "admin:CreateServiceAccount": ["admin:CreateUser"]}


def explain(case: Case, report: Sequence[str]) -> str | None:
    """The kind of a request that only Ringfort denies. None, unless the report and the reference name it."""
    for words, applies in KINDS.items():
        if applies(case) and words in REFERENCE and any(words in line for line in report):
            return words
    # The report also names single keys and statements, and gives a reason.
    if case.caller.keys and is_left_out(case.caller.keys.access_key, report):
        return "a key that is left out"
    for name, number, statement in case.deciding():
        # If `mc` sets a key's policy, the log names the key's owner.
        parts = case.caller.name.split()
        label = f"(?:{name}|a service account of {re.escape(parts[-1])})" if name == parts[0] else name
        pattern = re.compile(rf"\b{label}\b.*statement {number}: (.*)(allows less|denies more)")
        for reason in (found[1] for found in map(pattern.search, report) if found):
            if (named := words_for(reason, statement, case.caller)) and named in REFERENCE:
                return named
    return None


def is_left_out(key: str, report: Sequence[str]) -> bool:
    return "the person and their keys are left out" in REFERENCE and any(f"service account {key}: not imported" in it for it in report)


def words_for(reason: str, statement: Statement, caller: Caller) -> str | None:
    """What the reference must say about a statement that has no exact translation. None, if the reason spares this caller."""
    if re.search("a token's claim|a DN", reason):
        prefix = "jwt:" if "claim" in reason else "ldap:"
        return None if caller.facts.issuperset(re.findall(rf"{prefix}\w+", json.dumps(statement))) else prefix
    (service, key), *_ = re.findall(r"(\w+):(\w+)", reason)
    tested = [it.replace("userid", "username") for keys in statement.get("Condition", {}).values() for it in keys]
    if len(set(tested)) < len(tested):
        return "two tests of one key"
    # In a bucket's policy, no requester has a provider's keys.
    return f"{service.lower()}:" if service.lower() in ("jwt", "ldap") else f"{service}:{key}"
