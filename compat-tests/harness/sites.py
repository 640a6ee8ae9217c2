"""The line between two sites, and the remotes that lead over it."""

import select
import socket
import socketserver
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from .process import wait_until


class Line(socketserver.ThreadingTCPServer):
    """Forwards connections on loopback. While it is cut, nothing moves, and afterwards those connections are closed."""

    daemon_threads, request_queue_size = True, 256

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.port, self.address, self.is_cut = port, f"127.0.0.1:{self.server_address[1]}", False

    def finish_request(self, client: Any, _: Any) -> None:
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.port)) as store:
            while not self.is_cut:
                for side in select.select([client, store], [], [], 0.1)[0]:
                    if not (data := side.recv(1 << 16)):
                        return
                    (store if side is client else client).sendall(data)
            wait_until(lambda: not self.is_cut, "the end of the cut", 600)


@contextmanager
def line_to(address: str) -> Iterator[Line]:
    with Line(int(address.rpartition(":")[2])) as line:
        threading.Thread(target=line.serve_forever).start()
        try:
            yield line
        finally:
            line.is_cut = False
            line.shutdown()


def add_remote(store: Any, name: str, address: str, keys: Any, *more: str) -> Any:
    secret = store.folder / f"{name}.secret"
    secret.write_text(keys.secret_key)
    return store.ringfort(
        "remote", "add", name, f"http://{address}", "--remote-access-key", keys.access_key, "--remote-secret-key-file", secret, *more
    )
