"""Clients that read, overwrite and delete a fixed set of keys at a fixed rate, so that a healthy store reaches a steady state."""

import itertools
import math
import threading
import time
from dataclasses import replace

from harness.imports import in_parallel

from .client import CUSTOMER_PREFIX, ENCRYPTION, NAME, Client, Failed, body_of, by_id, customer_headers, md5_of, result_of
from .deployment import CODED, CONVERTED, DAY_SECONDS, EXPIRY_DAYS, KMS_KEY, LOCKED, MIB, PLAIN, REPLICATED, SNAPSHOTS, TIER, Deployment
from .journal import Journal
from .model import MARKER, Key, Version, Versions, Violation

WORKERS = 16
FAMILIES = [(PLAIN, it) for it in ("hot/", "expiring/", "cooling/", CUSTOMER_PREFIX)] + [
    (it, "k/") for it in (LOCKED, REPLICATED, SNAPSHOTS)
]
PART_BYTES = 5 * MIB
# The range of sizes of each family's n-th key: several chunks, one chunk, a short one, and inline.
SIZES = [(PART_BYTES + 1, 6 * MIB)] + [(128 << 10, MIB)] * 9 + [(4 << 10, 128 << 10)] * 30 + [(0, 4 << 10)] * 56
SMALL_FROM = 10
CHANGE_SHARE = 0.4
VERSIONS_MAX = 3
RESTORE = b"<RestoreRequest><Days>1</Days></RestoreRequest>"
RELEASE = b"<LegalHold><Status>OFF</Status></LegalHold>"


def is_versioned(key: Key) -> bool:
    return key.bucket != PLAIN


class Worker(Client):
    """Owns the keys with some numbers, in all families. Each operation checks what it is about to replace."""

    def __init__(self, deployment: Deployment, journal: Journal, seed: int, number: int) -> None:
        super().__init__(deployment.cluster.endpoints, deployment.cluster.keys, journal, f"{seed}/{number}")
        self.names = (f"{seed}-{number}-{count}" for count in itertools.count())
        self.peers = {n: [Key(bucket, f"{prefix}{n:03}") for bucket, prefix in FAMILIES] for n in range(number, len(SIZES), WORKERS)}
        # Keys whose model has failed: further findings about them would only repeat the first.
        self.broken: set[Key] = set()

    @property
    def keys(self) -> list[Key]:
        return [key for peers in self.peers.values() for key in peers]

    def operate(self) -> bool:
        """One random operation. True if it was a read of a small object."""
        number = self.random.choice(list(self.peers))
        key, is_change = self.random.choice(self.peers[number]), self.random.random() < CHANGE_SHARE
        if key in self.broken:
            return False
        began = self.journal.now()
        try:
            if is_change or key.undecided is not None:
                self.look(key, is_versioned(key))
            if key.undecided is None:
                self.alter(key, number) if is_change else self.read_any(key)
                return not is_change and number >= SMALL_FROM
        except Failed as failure:
            self.journal.count("failed requests")
            if not self.journal.disturbances_since(began):
                self.journal.fail("a request fails without a fault", str(failure))
        except Violation as violation:
            self.broken.add(key)
            self.journal.fail("lost or wrong", str(violation))
        return False

    def read_any(self, key: Key) -> None:
        version = self.random.choice((key.current, *key.versions))
        if version is None or version.name == MARKER:
            if key.current is None and self.send("GET", key, (), customer_headers(key), also=[404]).status != 404:
                raise Violation(f"{key} was deleted, but can be read")
            return
        start = self.random.randrange(version.size + 1)
        span = range(start, self.random.randint(start, version.size)) if self.random.random() < 0.3 else None
        answer = self.read(key, version, [] if version is key.current else by_id(version), span)
        if answer and answer.headers.get("x-amz-storage-class") == TIER and self.random.random() < 0.2:
            # 403: the body has not moved yet. 409: an earlier restore is under way.
            self.send("POST", key, [*by_id(version), ("restore", "")], body=RESTORE, also=[403, 404, 409])

    def alter(self, key: Key, number: int) -> None:
        # The oldest version is the next to go. Its bytes are checked first, so that no acknowledged write goes unread.
        if key.versions and (oldest := key.versions[0]).name != MARKER and key.bucket != SNAPSHOTS:
            self.read(key, oldest, by_id(oldest))
        if key.bucket == SNAPSHOTS and (current := key.current):
            self.read(key, current, ())
        if key.bucket in (LOCKED, REPLICATED) and len(key.versions) >= VERSIONS_MAX and not self.delete_oldest(key):
            return
        if self.random.random() < 0.15:
            self.change(key, self.outcome(key, Version(MARKER)) if is_versioned(key) else (), "DELETE")
        else:
            self.write(key, number)

    def delete_oldest(self, key: Key) -> bool:
        oldest = key.versions[0]
        if oldest.is_held is not None:
            # The store judges a retention at some time during the request.
            may_be_locked = oldest.is_held or time.time() < oldest.retained_until + 1
            if self.change(key, key.versions[1:], "DELETE", by_id(oldest), also=[403] if may_be_locked else []):
                if oldest.is_held or time.time() < oldest.retained_until - 1:
                    raise Violation(f"{key} has let a client delete the locked {oldest}")
                return True
            self.journal.count("deletions that locks refused")
        if oldest.is_held is not False:
            key.versions = (replace(oldest, is_held=None), *key.versions[1:])
            self.send("PUT", key, [*by_id(oldest), ("legal-hold", "")], {"content-md5": md5_of(RELEASE)}, RELEASE)
            key.versions = (replace(oldest, is_held=False), *key.versions[1:])
        return False

    def outcome(self, key: Key, new: Version) -> Versions:
        due = time.time() + EXPIRY_DAYS * DAY_SECONDS - 1
        if not is_versioned(key):
            return (replace(new, id="null", expires_at=due if key.name.startswith("expiring/") else math.inf),)
        replaced = tuple(replace(it, expires_at=due) if key.bucket == SNAPSHOTS else it for it in key.versions[-1:])
        return (*key.versions[:-1], *replaced, new)

    def write(self, key: Key, number: int) -> None:
        name = next(self.names)
        version, headers = self.draw_options(key, Version(name, name, self.random.randint(*SIZES[number])))
        source = self.random.choice(self.peers[number])
        original = source.current if source.undecided is None and source not in self.broken and not customer_headers(source) else None
        copy = {}
        if original and original.expires_at == math.inf and original.size and self.random.random() < 0.3:
            version = replace(version, content=original.content, size=original.size)
            copy = {"x-amz-copy-source": str(source)}
            if original.encryption and not version.encryption and not customer_headers(key):
                version = replace(version, encryption="AES256")
        if self.random.random() < (0.6 if version.size > PART_BYTES else 0.05):
            self.upload(key, version, headers, copy)
            return
        if (current := key.current) and current.etag and current.expires_at == math.inf and self.random.random() < 0.2:
            headers["if-match"] = current.etag
        if copy:
            self.change(key, self.outcome(key, version), "PUT", (), headers | copy | {"x-amz-metadata-directive": "REPLACE"})
        else:
            body = body_of(version)
            self.change(key, self.outcome(key, version), "PUT", (), headers | {"content-md5": md5_of(body)}, body)

    def draw_options(self, key: Key, version: Version) -> tuple[Version, dict[str, str]]:
        (storage_class,) = self.random.choices(("STANDARD", CODED, CONVERTED, TIER), (4, 4, 2, 1))
        version = replace(version, may_be_tiered=storage_class == TIER or key.name.startswith("cooling/"))
        headers = {NAME: version.name, "x-amz-storage-class": storage_class} | customer_headers(key)
        if not customer_headers(key) and (encryption := self.random.choice((None, None, "AES256", "aws:kms"))):
            version = replace(version, encryption=encryption)
            headers |= {ENCRYPTION: encryption} | ({f"{ENCRYPTION}-aws-kms-key-id": KMS_KEY} if encryption == "aws:kms" else {})
        lock = self.random.choice(("none", "hold", "retention")) if key.bucket == LOCKED else "none"
        if lock == "hold":
            version = replace(version, is_held=True)
            headers["x-amz-object-lock-legal-hold"] = "ON"
        elif lock == "retention":
            # Later than any request ends: a date in the past is refused.
            version = replace(version, retained_until=int(time.time()) + self.random.randint(120, 300))
            date = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(version.retained_until))
            headers |= {"x-amz-object-lock-mode": "COMPLIANCE", "x-amz-object-lock-retain-until-date": date}
        return version, headers

    def upload(self, key: Key, version: Version, headers: dict[str, str], copy: dict[str, str]) -> None:
        # Rules count an object's age from the start of its upload.
        outcome = self.outcome(key, version)
        upload = ("uploadId", result_of(self.send("POST", key, [("uploads", "")], headers)).findtext("UploadId", ""))
        body, parts = body_of(version), ""
        for number, start in enumerate(range(0, max(version.size, 1), PART_BYTES), 1):
            part, query = body[start : start + PART_BYTES], [("partNumber", str(number)), upload]
            if copy:
                span = {"x-amz-copy-source-range": f"bytes={start}-{start + len(part) - 1}"}
                etag = result_of(self.send("PUT", key, query, customer_headers(key) | copy | span)).findtext("ETag")
            else:
                etag = self.send("PUT", key, query, customer_headers(key) | {"content-md5": md5_of(part)}, part).headers["etag"]
            parts += f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
        # A tenth is left for the lifecycle rule to abort.
        if self.random.random() < 0.9:
            document = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()
            self.change(key, outcome, "POST", [upload], customer_headers(key), document)
            self.journal.count("multipart uploads")


class Workload:
    def __init__(self, deployment: Deployment, journal: Journal, seed: int) -> None:
        self.deployment, self.journal = deployment, journal
        self.workers = [Worker(deployment, journal, seed, number) for number in range(WORKERS)]
        self.filler = Worker(deployment, journal, seed, len(SIZES))
        # Objects that are written once, to fill the disks.
        self.ballast: list[Key] = []
        # Of each small read: when it was due, and how long after that it ended. So a stall counts for every read that it delays.
        self.latencies: list[tuple[float, float]] = []

    def keys(self) -> list[Key]:
        return [key for worker in self.workers for key in worker.keys if key not in worker.broken] + self.ballast

    def broken_keys(self) -> set[str]:
        return {str(key) for worker in self.workers for key in worker.broken}

    def write_every_key(self) -> None:
        in_parallel(lambda worker: [worker.write(key, number) for number, peers in worker.peers.items() for key in peers], self.workers)

    def fill_disks(self, share: float) -> None:
        """Adds ballast until the fullest disk has this share in use."""
        # The gateways have closed these if they were idle for two minutes, or a fault has.
        for connection in self.filler.connections:
            connection.close()
        while max(map(self.deployment.used_bytes, self.deployment.disks)) < share * self.deployment.disk_bytes:
            key, name = Key(PLAIN, f"ballast/{len(self.ballast):05}"), next(self.filler.names)
            self.ballast.append(key)
            headers = {NAME: name, "x-amz-storage-class": self.filler.random.choice(("STANDARD", CODED))}
            version = Version(name, name, 2 * MIB, id="null")
            self.filler.change(key, (version,), "PUT", (), headers, body_of(version))

    def run(self, number: int, rate: float, stopped: threading.Event) -> None:
        due = self.journal.now() + number / rate
        while not stopped.wait(max(0, due - self.journal.now())):
            with self.journal.checking("a client"):
                if self.workers[number].operate():
                    self.latencies.append((due, self.journal.now() - due))
            self.journal.count("operations")
            due += WORKERS / rate
