"""The line between two sites, the remotes that lead over it, and their pairing."""

import socket
from typing import Any

from .process import wait_until
from .relay import Relay
from .store import Store


class Line(Relay):
    """While it is cut, nothing moves. Afterwards, the connections that have tried are closed."""

    is_cut = False

    def observe(self, source: socket.socket, data: bytes) -> None:
        if self.is_cut:
            wait_until(lambda: not self.is_cut, "the end of the cut", 600)
            raise ConnectionResetError

    def server_close(self) -> None:
        self.is_cut = False
        super().server_close()


def add_remote(store: Any, name: str, address: str, keys: Any, *more: str) -> Any:
    secret = store.folder / f"{name}.secret"
    secret.write_text(keys.secret_key)
    return store.ringfort(
        "remote", "add", name, f"http://{address}", "--remote-access-key", keys.access_key, "--remote-secret-key-file", secret, *more
    )


def pair(leader: Store, follower: Store, *options: str) -> None:
    consent = ("--peer-data", follower.data, "--peer-admin-endpoint", f"http://{follower.admin}")
    leader.ringfort("site", "create", f"http://{follower.endpoint}", "--own-url", f"http://{leader.endpoint}", *consent, *options)


def settle(leader: Store) -> None:
    leader.ringfort("site", "sync")
    leader.ringfort("replication", "show", "--wait", timeout_seconds=3600)
