"""Clients that write down what they asked and what they were told, for `check_history` to judge.

Signed requests over plain connections, one at a time a client, without retries, each to a gateway drawn anew. Every
write has an id of its own, and its body carries that id throughout, so that a body of two writes, or of another length,
is seen as torn. What was refused for certain (4xx, and the 503 that say so) must never be seen; every other error leaves
the operation open. The lines are described in tests/protocol/src/recorded/line.rs.
"""

import hashlib
import http.client
import json
import os
import random
import shutil
import subprocess
import tempfile
import threading
import time
import urllib.parse
import xml.etree.ElementTree as ElementTree
import zlib
from pathlib import Path

from .process import wait_until
from .sigv4 import UNSIGNED, Signer, amz_date, mac, uri_encode, wire_query

PIECE_BYTES = 16 * 1024
# Inline ones, ones in a chunk, and now and then one of several chunks.
SIZES = (200,) * 6 + (3_000,) * 6 + (60_000,) * 3 + (150_000,) * 3 + (700_000,) * 2
LARGE_BYTES = 9 << 20
MIX = {"get": 46, "put": 24, "put_match": 10, "put_absent": 6, "delete": 8, "delete_match": 2, "list": 4}


def size_of(name, large_permille=0):
    drawn = zlib.crc32(name.encode())
    if drawn % 1000 < large_permille:
        return LARGE_BYTES + drawn % 5_000
    return SIZES[drawn // 1000 % len(SIZES)] + drawn % 90


def body_of(name, size):
    """Each piece begins with the id and its number, and is filled with the id."""
    filler = f"{name}|".encode()
    filler = filler * (PIECE_BYTES // len(filler) + 1)
    pieces = (f"{name}|{at:06}|".encode() + filler for at in range(size // PIECE_BYTES + 1))
    return b"".join(piece[:PIECE_BYTES] for piece in pieces)[:size]


class DailySigner(Signer):
    """A signer for many requests: the key of a day is derived once."""

    _keys: dict = {}

    @property
    def signing_key(self):
        known = (self.secret_key, self.scope_date)
        if known not in self._keys:
            self._keys[known] = super().signing_key
        return self._keys[known]

    def sign_text(self, text):
        return mac(self.signing_key, text).hex()


class Answer:
    def __init__(self, status, headers, body):
        self.status, self.headers, self.body = status, headers, body

    def document(self):
        text = self.body.replace(b' xmlns="http://s3.amazonaws.com/doc/2006-03-01/"', b"")
        return ElementTree.fromstring(text)

    def is_refused(self):
        """Whether the answer to a write says that nothing was done, and nothing will be."""
        if self.status < 500:
            return True
        text = self.body.decode("utf-8", "replace")
        return self.status == 503 and ("<Code>SlowDown<" in text or "Nothing was written" in text)


class Connection:
    """One gateway, one connection, made anew after an error."""

    def __init__(self, endpoint, keys, timeout_seconds=30):
        self.address = endpoint.removeprefix("http://")
        self.keys, self.timeout_seconds = keys, timeout_seconds
        self.http = None

    def request(self, method, path, query=(), headers=(), body=b""):
        """The answer, whole; OSError or HTTPException where there is none, or not all of it."""
        path = uri_encode(path, True)
        signer = DailySigner(self.keys.access_key, self.keys.secret_key, date=amz_date())
        headers = [
            ("host", self.address),
            ("x-amz-date", signer.date),
            ("x-amz-content-sha256", UNSIGNED),
            *headers,
        ]
        headers.append(("authorization", signer.header_auth(method, path, query, headers, UNSIGNED)))
        target = f"{path}?{wire_query(query)}" if query else path
        try:
            if self.http is None:
                self.http = http.client.HTTPConnection(self.address, timeout=self.timeout_seconds)
            self.http.request(method, target, body=body or None, headers=dict(headers))
            answer = self.http.getresponse()
            content = answer.read()
            if answer.will_close:
                self.close()
            return Answer(answer.status, dict(answer.getheaders()), content)
        except BaseException:
            self.close()
            raise

    def close(self):
        if self.http is not None:
            self.http.close()
            self.http = None


class Client(threading.Thread):
    def __init__(self, history, number, seed):
        super().__init__(name=f"history-{number}", daemon=True)
        self.history, self.number = history, number
        self.rng = random.Random(f"{seed}/{number}")
        self.connections = [Connection(e, history.keys_of_access) for e in history.endpoints]
        self.lines, self.ops, self.acknowledged, self.known, self.broken = [], 0, 0, {}, None

    def run(self):
        kinds, weights = zip(*self.history.mix.items(), strict=True)
        while not self.history.stopped.is_set():
            try:
                outcome = self.one(self.rng.choices(kinds, weights)[0])
            except Exception as e:  # noqa: BLE001
                self.broken = e
                raise
            pause = self.history.pause_seconds if outcome in ("ok", "no") else max(0.05, self.history.pause_seconds)
            if pause:
                self.history.stopped.wait(pause * self.rng.uniform(0.5, 1.5))

    def one(self, kind):
        key = self.rng.choice(self.history.names)
        match kind:
            case "get":
                return self.get(key)
            case "list":
                return self.list(self.rng.choice(("k/", "k/", key[:-1])))
            case "put" | "put_absent":
                return self.put(key, is_absent=kind == "put_absent")
            case "put_match":
                return self.put(key, wanted=self.known.get(key))
            case "delete":
                return self.delete(key)
            case "delete_match":
                return self.delete(key, wanted=self.known.get(key))

    def record(self, line, outcome, began, is_open=False):
        line |= {"client": self.number, "op": self.ops, "called": began, "outcome": outcome}
        if not is_open:
            line["returned"] = time.monotonic_ns()
        self.ops += 1
        self.lines.append(line)
        return outcome

    def send(self, method, key, at=None, **more):
        """The answer and when it was asked for; None for the answer: there was none."""
        connection = self.rng.choice(self.connections) if at is None else self.connections[at]
        path = f"/{self.history.bucket}/{key}" if key else f"/{self.history.bucket}"
        began = time.monotonic_ns()
        try:
            return connection.request(method, path, **more), began
        except (OSError, http.client.HTTPException):
            return None, began

    def get(self, key, at=None):
        answer, began = self.send("GET", key, at)
        line = {"kind": "get", "key": key}
        if answer is None or answer.status not in (200, 404):
            return self.record(line, "unknown", began, answer is None)
        if answer.status == 200:
            name = answer.body.partition(b"|")[0].decode("utf-8", "replace")
            line["value"] = self.known[key] = name
            if wrong := self.history.wrong_of(name, answer):
                line["torn"] = wrong
        return self.record(line, "ok", began)

    def write(self, line, method, key, **more):
        answer, began = self.send(method, key, **more)
        if answer is None:
            return self.record(line, "unknown", began, True)
        if answer.status in (200, 204):
            self.acknowledged += 1
            return self.record(line, "ok", began)
        is_conditional = "if_match" in line or "if_absent" in line
        if is_conditional and (answer.status == 412 or (answer.status == 404 and "if_match" in line)):
            return self.record(line, "no", began)
        self.history.note_refusal(answer)
        return self.record(line, "refused" if answer.is_refused() else "unknown", began)

    def put(self, key, wanted=None, is_absent=False):
        name = f"c{self.number}-{self.ops}"
        body = body_of(name, size_of(name, self.history.large_permille))
        # Before it is sent: a listing or a read may show it at once.
        self.history.remember(name, body)
        line = {"kind": "put", "key": key, "value": name}
        headers = []
        if wanted is not None:
            line["if_match"] = wanted
            headers.append(("if-match", self.history.etags[wanted]))
        elif is_absent:
            line["if_absent"] = True
            headers.append(("if-none-match", "*"))
        outcome = self.write(line, "PUT", key, headers=headers, body=body)
        if outcome == "ok":
            self.known[key] = name
        return outcome

    def delete(self, key, wanted=None):
        line = {"kind": "delete", "key": key}
        headers = []
        if wanted is not None:
            line["if_match"] = wanted
            headers.append(("if-match", self.history.etags[wanted]))
        return self.write(line, "DELETE", key, headers=headers)

    def list(self, prefix, at=None):
        listed, token, first = {}, None, None
        page = self.rng.choice((3, 17, 1000))
        while True:
            query = [("list-type", "2"), ("max-keys", str(page)), ("prefix", prefix)]
            if token:
                query.insert(0, ("continuation-token", token))
            answer, began = self.send("GET", "", at, query=query)
            first = first or began
            line = {"kind": "list", "prefix": prefix}
            if answer is None or answer.status != 200:
                return self.record(line, "unknown", first, answer is None)
            document = answer.document()
            for entry in document.iter("Contents"):
                name = urllib.parse.unquote(entry.findtext("Key"))
                etag = entry.findtext("ETag")
                listed[name] = self.history.names_of_etags.get(etag, f"never written: {etag}")
            token = document.findtext("NextContinuationToken")
            if not token:
                return self.record(line | {"listed": listed}, "ok", first)


class History:
    """Clients on some keys of a bucket of their own. `start`, let it run, `end`, `check`."""

    def __init__(self, cluster, bucket, *, clients=6, keys=40, mix=None, large_permille=0, pause_seconds=0.0, seed=None):
        self.seed = random.SystemRandom().randrange(1 << 32) if seed is None else seed
        self.endpoints, self.keys_of_access, self.bucket = cluster.endpoints, cluster.keys, bucket
        self.names = [f"k/{i:04}" for i in range(keys)]
        self.mix = {**MIX, **(mix or {})}
        self.large_permille, self.pause_seconds = large_permille, pause_seconds
        self.path = Path(cluster.folder) / f"history-{self.seed}.jsonl"
        self.stopped = threading.Event()
        self.etags, self.names_of_etags, self.refusals = {}, {}, {}
        self.clients = [Client(self, n, self.seed) for n in range(clients)]

    def remember(self, name, body):
        etag = f'"{hashlib.md5(body, usedforsecurity=False).hexdigest()}"'
        self.etags[name], self.names_of_etags[etag] = etag, name

    def wrong_of(self, name, answer):
        """What is wrong with a body that says that it is this write's, or None."""
        if name not in self.etags:
            return f"{len(answer.body)} bytes of a write that nobody made"
        if answer.body != body_of(name, size_of(name, self.large_permille)):
            wanted = body_of(name, size_of(name, self.large_permille))
            pairs = zip(answer.body, wanted, strict=False)
            at = next((i for i, (a, b) in enumerate(pairs) if a != b), min(len(answer.body), len(wanted)))
            return f"{len(answer.body)} bytes of {len(wanted)}, another's from {at} on"
        etag = answer.headers.get("ETag") or answer.headers.get("etag")
        return None if etag == self.etags[name] else f"ETag {etag}, not {self.etags[name]}"

    def note_refusal(self, answer):
        code = answer.body.partition(b"<Code>")[2].partition(b"<")[0].decode()
        kind = f"{answer.status} {code}"
        self.refusals[kind] = self.refusals.get(kind, 0) + 1

    def start(self):
        for client in self.clients:
            client.start()
        return self

    def count(self):
        return sum(c.ops for c in self.clients)

    def has_written(self, count):
        """Until so many writes were acknowledged, however long that takes here."""
        wait_until(lambda: sum(c.acknowledged for c in self.clients) >= count, f"{count} acknowledged writes", 300)

    def stop(self):
        self.stopped.set()
        for client in self.clients:
            if client.is_alive():
                client.join()
        broken = [c.broken for c in self.clients if c.broken]
        assert not broken, broken

    def end(self):
        """Stops the clients, reads every key through each gateway, and writes the history down."""
        self.stop()
        self.read_all()
        with open(self.path, "w") as file:
            for line in self.lines():
                file.write(json.dumps(line) + "\n")
        return self

    def read_all(self):
        """Every key, and the listing, through each gateway: more lines of the history."""
        reader = Client(self, len(self.clients), self.seed)
        for at in range(len(self.endpoints)):
            for name in self.names:
                self._definitely(lambda name=name, at=at: reader.get(name, at))
            self._definitely(lambda at=at: reader.list("k/", at))
        self.clients.append(reader)

    @staticmethod
    def _definitely(read):
        wait_until(lambda: read() != "unknown", "an answer to a read at the end", 60, 0.2)

    def lines(self):
        return [line for client in self.clients for line in client.lines]

    def figures(self, since=0.0, until=float("inf")):
        """Of what was asked between two moments of the monotonic clock: counts, errors, and slowness of what was done."""
        lines = [x for x in self.lines() if since <= x["called"] / 1e9 < until]
        took = sorted((x["returned"] - x["called"]) / 1e6 for x in lines if x["outcome"] in ("ok", "no"))
        at = lambda share: round(took[min(len(took) - 1, int(len(took) * share))], 1) if took else None  # noqa: E731
        return {
            "operations": len(lines),
            "unknown": sum(x["outcome"] == "unknown" for x in lines),
            "refused": sum(x["outcome"] == "refused" for x in lines),
            "p50_ms": at(0.5),
            "p99_ms": at(0.99),
            "max_ms": at(1.0),
        }

    def check(self):
        """Judges what `end` wrote; the counts."""
        return check(self.path)


def checker():
    named = os.environ.get("RINGFORT_CHECK_HISTORY")
    beside = Path(os.environ.get("RINGFORT_BIN", "")).parent / "check_history"
    found = Path(named) if named else beside
    assert found.is_file(), "set RINGFORT_CHECK_HISTORY: cargo build -p ringfort-test-programs --bin check_history"
    return str(found)


def check(path):
    """Holds a history against its promises, and returns the counts. One that is not clean is kept, and named."""
    done = subprocess.run([checker(), str(path)], capture_output=True, text=True, timeout=900)
    if done.returncode:
        kept = Path(os.environ.get("RINGFORT_REPORTS") or tempfile.gettempdir()) / Path(path).name
        if kept != Path(path):
            shutil.copy(path, kept)
        raise AssertionError(f"history {kept}: {done.stdout[-6000:]}{done.stderr[-2000:]}")
    return json.loads(done.stdout.splitlines()[-1])
