"""Free loopback ports, below the ephemeral range so that no outgoing connection takes one meanwhile."""

import fcntl
import os
import random
import socket
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

# The data of releases 0.3.0 to 0.6.0 in tests/stored names these ports.
STORED_REMOTE_PORT, STORED_WEBHOOK_PORT = 19142, 19144
STORED_SITE_PORTS = {"other": 19152, "server": 19150}
STORED_LEVEL5_PORTS = {"main": 19160, "other": 19162}
STORED_LEVEL6_PORTS = {"moved": 19170, "other": 19172, "directory": 19179}
STORED_CLUSTER_PORTS = {"n1": 19181, "n2": 19182, "n3": 19183, "other": 19184}
_given = {STORED_REMOTE_PORT, STORED_WEBHOOK_PORT, *STORED_SITE_PORTS.values(), *STORED_LEVEL5_PORTS.values(), *STORED_LEVEL6_PORTS.values()}
_given |= set(STORED_CLUSTER_PORTS.values())
# Processes of tests that run side by side draw from ports of their own.
WORKERS_MAX = 8
WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0")[2:]) % WORKERS_MAX


def free_ports(count):
    with open("/proc/sys/net/ipv4/ip_local_port_range") as f:
        ephemeral_low = int(f.read().split()[0])
    low, high = (12000, ephemeral_low - 1) if ephemeral_low > 14000 else (61000, 65000)
    found = []
    while len(found) < count:
        port = random.randrange(low + WORKER, high + 1, WORKERS_MAX)
        if port in _given:
            continue
        with socket.socket() as s:
            try:
                s.bind(("127.0.0.1", port))
            except OSError:
                continue
        _given.add(port)
        found.append(port)
    return found


@contextmanager
def stored_ports(release: str) -> Iterator[None]:
    """A release's stored ports are fixed, so runs on one machine take turns."""
    with open(Path(tempfile.gettempdir()) / f"ringfort-stored-{release}-{os.getuid()}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def free_filer_port() -> int:
    """SeaweedFS's S3 server finds the filer's gRPC port only at its default, which is 10,000 higher."""
    while True:
        port: int = free_ports(1)[0] - 10_000
        with suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
