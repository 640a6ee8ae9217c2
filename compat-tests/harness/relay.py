"""A TCP relay on loopback. Its subclasses record, delay or damage what passes."""

import socket
import socketserver
import threading
from contextlib import suppress
from typing import Any


class Relay(socketserver.ThreadingTCPServer):
    """Forwards connections to the port of `upstream` until it is closed."""

    daemon_threads, request_queue_size = True, 256

    def __init__(self, upstream: str) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.upstream, self.address = upstream, f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()

    def finish_request(self, client: Any, _: Any) -> None:
        with suppress(OSError), socket.create_connection(("127.0.0.1", int(self.upstream.rpartition(":")[2]))) as server:
            threading.Thread(target=self.carry, args=(client, server), daemon=True).start()
            self.carry(server, client)

    def carry(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.forward(source, sink)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def forward(self, source: socket.socket, sink: socket.socket) -> None:
        """Carries one direction. The connection ends when it returns."""
        while data := source.recv(1 << 20):
            self.observe(source, data)
            sink.sendall(data)

    def observe(self, source: socket.socket, data: bytes) -> None:
        """Called before the data is passed on. An `OSError` ends the connection."""
