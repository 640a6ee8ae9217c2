"""A proxy in front of an S3 store that spoils chosen responses. It forwards only reads."""

import http.client
import ssl
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

EMPTY_PAGE = b"<ListVersionsResult><IsTruncated>true</IsTruncated></ListVersionsResult>"
REPLACEMENTS = {
    "throttle": (503, b"<Error><Code>SlowDown</Code></Error>"),
    "bad gateway": (502, b"<html>Bad Gateway"),
    "error in a 200": (200, b"<Error><Code>InternalError</Code></Error>"),
    "empty page": (200, EMPTY_PAGE),
}
# What a client can notice by itself. `corrupt` takes a checksum.
FAULTS = (*REPLACEMENTS, "hang up", "cut", "cut without a length")


class FaultyProxy(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, upstream: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.upstream, self.endpoint = upstream, f"http://127.0.0.1:{self.server_port}"
        # Gets the path with its query, and how often that was requested before.
        self.choose_fault: Callable[[str, int], str | None] = lambda _path, _count: None
        self.requests: Counter[str] = Counter()
        self.injected: Counter[str | None] = Counter()


class Handler(BaseHTTPRequestHandler):
    server: FaultyProxy

    def do_GET(self) -> None:
        fault = self.server.choose_fault(self.path, self.server.requests[self.path])
        if fault == "empty page" and "versions" not in parse_qs(urlsplit(self.path).query, keep_blank_values=True):
            fault = None
        self.server.requests[self.path] += 1
        self.server.injected[fault] += 1
        with suppress(ConnectionError, http.client.IncompleteRead):
            if fault in REPLACEMENTS:
                status, body = REPLACEMENTS[fault]
                self.respond(status, {"content-length": str(len(body))}, body)
            elif fault != "hang up":
                self.forward(fault)

    def do_HEAD(self) -> None:
        self.do_GET()

    def forward(self, fault: str | None) -> None:
        with closing(http.client.HTTPConnection(self.server.upstream, timeout=120)) as upstream:
            upstream.request(self.command, self.path, headers=dict(self.headers))
            response = upstream.getresponse()
            body = response.read()
        headers = {"content-length": str(len(body))} | {name.lower(): value for name, value in response.getheaders()}
        headers.pop("transfer-encoding", None)
        if fault == "cut without a length":
            del headers["content-length"]
        if fault == "corrupt":
            body = body[::-1]
        elif fault:
            body = body[: len(body) // 2]
        self.respond(response.status, headers, body)

    def respond(self, status: int, headers: dict[str, str], body: bytes) -> None:
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)


@contextmanager
def faulty_proxy(upstream: str, tls: ssl.SSLContext | None = None) -> Iterator[FaultyProxy]:
    with FaultyProxy(upstream) as proxy:
        if tls:
            proxy.socket = tls.wrap_socket(proxy.socket, server_side=True)
            proxy.endpoint = proxy.endpoint.replace("http:", "https:")
        threading.Thread(target=proxy.serve_forever).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()
