"""What the tests of event notifications share: a webhook, certificates, rules, and a check of what has arrived."""

import contextlib
import json
import socket
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from .ports import free_ports
from .process import ManagedProcess, wait_until

Json = dict[str, Any]


class Certificates:
    """A private authority, and its certificate for 127.0.0.1 and host.store.test."""

    def __init__(self, folder: Path) -> None:
        self.authority, self.certificate, self.key = folder / "ca.pem", folder / "server.pem", folder / "server.key"
        new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
        names = "subjectAltName=IP:127.0.0.1,DNS:host.store.test"
        issued = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", names, "-addext", "basicConstraints=CA:FALSE"]
        for arguments in (
            ["-subj", "/CN=authority", "-keyout", "ca.key", "-out", "ca.pem"],
            ["-subj", "/CN=server", "-keyout", "server.key", "-out", "server.pem", *issued],
        ):
            subprocess.run([*new, *arguments], cwd=folder, check=True, capture_output=True)


def wait_for_port(process: ManagedProcess, port: int, timeout_seconds: int = 60) -> None:
    def is_open() -> bool:
        assert process.is_alive, f"{process.name} has ended: {process.log_tail()}"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    wait_until(is_open, f"{process.name} on port {port}", timeout_seconds)


class Webhook:
    def __init__(self, folder: Path, certificates: Certificates | None = None, port: int | None = None) -> None:
        self.port = port or free_ports(1)[0]
        self.url = f"{'https' if certificates else 'http'}://127.0.0.1:{self.port}/secret-path"
        self.file = folder / f"webhook-{self.port}.jsonl"
        self.file.touch()
        tls = [certificates.certificate, certificates.key] if certificates else []
        argv = [sys.executable, "-P", Path(__file__).with_name("receiver.py"), self.port, self.file, *tls]
        self.process = ManagedProcess("webhook", argv, self.file.with_suffix(".log"))
        self._requests: list[Json] = []
        self._offset = 0

    def start(self) -> None:
        self.process.start()
        wait_for_port(self.process, self.port)

    def requests(self) -> list[Json]:
        """All so far, each with `at`, `headers`, `body`, and that parsed as `message`."""
        with self.file.open("rb") as file:
            file.seek(self._offset)
            lines = file.read().rpartition(b"\n")[0]
        self._offset += len(lines)
        for line in lines.splitlines():
            with contextlib.suppress(json.JSONDecodeError):
                request = json.loads(line)
                self._requests.append({**request, "message": json.loads(request["body"])})
        return self._requests

    def messages(self) -> list[Json]:
        return [request["message"] for request in self.requests()]


def queue_rule(target: str, *events: str, **filters: str) -> Json:
    rule: Json = {"QueueArn": f"arn:aws:sqs:::{target}", "Events": list(events or ("s3:ObjectCreated:*", "s3:ObjectRemoved:*"))}
    if filters:
        rule["Filter"] = {"Key": {"FilterRules": [{"Name": name, "Value": value} for name, value in filters.items()]}}
    return rule


def records(messages: Iterable[Json]) -> list[Json]:
    """The events in these messages, without test events."""
    return [record for message in messages for record in message.get("Records", [])]


def first_deliveries(messages: Iterable[Json]) -> tuple[dict[str, list[str]], int]:
    """Each key's version ids in the order in which they first arrived, and the number of duplicates. Checks the sequencers."""
    sequencers: dict[str, dict[str, str]] = {}
    objects = [record["s3"]["object"] for record in records(messages)]
    for it in objects:
        sequencers.setdefault(it["key"], {}).setdefault(it["versionId"], it["sequencer"])
    for key, of_key in sequencers.items():
        assert list(of_key.values()) == sorted(of_key.values()), f"the events of {key} are out of order"
    return {key: list(of_key) for key, of_key in sequencers.items()}, len(objects) - sum(map(len, sequencers.values()))
