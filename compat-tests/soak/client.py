"""S3 requests without retries, each judged by the model of its key. boto3 would cost more CPU than the servers do."""

import base64
import hashlib
import http.client
import random
import select
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any
from xml.etree.ElementTree import Element

from harness.history import Answer, Connection
from harness.made import made_bytes, made_hex

from .journal import Journal
from .model import MARKER, Key, Seen, Version, Versions, Violation

Headers = Mapping[str, str]
Query = Sequence[tuple[str, str]]

NAME = "x-amz-meta-name"
ENCRYPTION = "x-amz-server-side-encryption"
CUSTOMER_PREFIX = "customer/"


def body_of(version: Version) -> bytes:
    """Half of all bodies can be compressed."""
    make = random.Random(version.content).choice((made_bytes, made_hex))
    return bytes(make(version.content, version.size))


def md5_of(body: bytes) -> str:
    return base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()


def customer_secret(key: Key) -> bytes:
    return bytes(made_bytes(key.name, 32))


def customer_headers(key: Key) -> dict[str, str]:
    if not key.name.startswith(CUSTOMER_PREFIX):
        return {}
    secret = customer_secret(key)
    values = {"algorithm": "AES256", "key": base64.b64encode(secret).decode(), "key-md5": md5_of(secret)}
    return {f"{ENCRYPTION}-customer-{name}": value for name, value in values.items()}


def by_id(version: Version) -> Query:
    return [] if version.id in (None, "null") else [("versionId", str(version.id))]


def result_of(answer: Answer) -> Element:
    """The document of a 200. A long request reports its error there."""
    document: Element = Answer(answer.status, answer.headers, answer.body.lstrip()).document()
    if document.tag == "Error":
        raise Failed(f"200 with {document.findtext('Code')}", is_refused=False)
    return document


class Failed(Exception):
    """A request has failed in a way that only a fault excuses."""

    def __init__(self, what: str, is_refused: bool) -> None:
        super().__init__(what)
        self.is_refused = is_refused


class Client:
    def __init__(self, endpoints: Sequence[str], keys: Any, journal: Journal, seed: str) -> None:
        self.connections = [Connection(endpoint, keys, timeout_seconds=60) for endpoint in endpoints]
        self.journal, self.random = journal, random.Random(seed)

    def send(
        self, method: str, key: Key, query: Query = (), headers: Headers | None = None, body: bytes = b"", also: Sequence[int] = ()
    ) -> Answer:
        """A success, or an answer whose status is in `also`."""
        connection = self.random.choice(self.connections)
        # As SDKs do: a connection that the server has closed while it was idle is not used again.
        if connection.http is not None and select.select([connection.http.sock], [], [], 0)[0]:
            connection.close()
        what = f"{method} {key} {dict(query)} at {connection.address}"
        self.journal.count("requests")
        try:
            answer: Answer = connection.request(method, f"/{key}", query, list((headers or {}).items()), body)
        except (OSError, http.client.HTTPException) as error:
            raise Failed(f"{what}: {error!r}", isinstance(error, ConnectionRefusedError)) from error
        if answer.status >= 500:
            raise Failed(f"{what}: {answer.status} {answer.body[:400]!r}", answer.is_refused())
        if answer.status >= 300 and answer.status not in also:
            raise Violation(f"{what}: {answer.status} {answer.body[:400]!r}")
        answer.headers = {name.lower(): value for name, value in answer.headers.items()}
        return answer

    def change(
        self,
        key: Key,
        outcome: Versions,
        method: str,
        query: Query = (),
        headers: Headers | None = None,
        body: bytes = b"",
        also: Sequence[int] = (),
    ) -> bool:
        """Sends a request that should leave the key with `outcome`. False if it is refused with a status in `also`."""
        key.begin(outcome)
        try:
            answer = self.send(method, key, query, headers, body, also)
            if answer.status in also:
                key.refused()
                return False
            if outcome and outcome[-1].id is None:
                outcome = (*outcome[:-1], replace(outcome[-1], id=self._version_id(answer)))
            etag = result_of(answer).findtext("ETag") if answer.body else answer.headers.get("etag")
        except Failed as failure:
            if failure.is_refused:
                key.refused()
            else:
                key.unanswered(time.time())
                self.journal.count("undecided changes")
            raise
        key.applied((*outcome[:-1], replace(outcome[-1], etag=etag)) if method != "DELETE" else outcome)
        self.journal.count("acknowledged changes")
        return True

    @staticmethod
    def _version_id(answer: Answer) -> str:
        if "x-amz-version-id" not in answer.headers:
            raise Failed("a long request has no version id", is_refused=False)
        return str(answer.headers["x-amz-version-id"])

    def look(self, key: Key, is_versioned: bool) -> None:
        """Compares the key's versions with the model."""
        began = time.time()
        seen = self._versions(key) if is_versioned else [("null", name) for name in self._names(key, ())]
        key.observe(seen, began, time.time())

    def _names(self, key: Key, query: Query) -> list[str]:
        answer = self.send("HEAD", key, query, customer_headers(key), also=[404])
        return [] if answer.status == 404 else [answer.headers.get(NAME, "no name")]

    def _versions(self, key: Key) -> list[Seen]:
        page = result_of(self.send("GET", Key(key.bucket, ""), [("prefix", key.name), ("versions", "")]))
        if page.findtext("IsTruncated") == "true":
            raise Failed(f"the listing of {key} is cut short", is_refused=True)
        known = {version.id: version.name for version in key.versions}
        seen = []
        for entry in reversed(page):
            version_id = entry.findtext("VersionId", "")
            if entry.tag == "DeleteMarker":
                seen.append((version_id, MARKER))
            elif entry.tag == "Version":
                names = [known[version_id]] if version_id in known else self._names(key, [("versionId", version_id)])
                seen.append((version_id, names[0] if names else "listed, but not found"))
        return seen

    def read(self, key: Key, version: Version, query: Query, span: range | None = None) -> Answer | None:
        """Checks that a GET returns this version. None if it has expired."""
        headers = customer_headers(key) | ({"range": f"bytes={span.start}-{span.stop - 1}"} if span else {})
        answer = self.send("GET", key, query, headers, also=[404])
        if answer.status == 404:
            if time.time() < version.expires_at:
                raise Violation(f"{key} has lost {version}")
            return None
        body = body_of(version)
        wanted = {NAME: version.name, "etag": version.etag, ENCRYPTION: version.encryption}
        if wrong := {name: answer.headers.get(name) for name, value in wanted.items() if value not in (None, answer.headers.get(name))}:
            raise Violation(f"{key} has {wrong}, but must be {version}")
        if answer.body != (body[span.start : span.stop] if span else body):
            raise Violation(f"{key} has {len(answer.body)} wrong bytes in {span or 'the whole'} of {version}")
        self.journal.count("checked reads")
        return answer
