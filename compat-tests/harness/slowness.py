"""Six reasons for "S3 is slow", each on a cluster of its own, beside the same light load."""

import base64
import http.client
import itertools
import json
import os
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from .clients import s3_client
from .cluster import FEW_PARTITIONS, Cluster, Keys
from .relay import Relay
from .slow import SlowSyncs

FAULTS = ["disk", "link", "vault", "client", "key", "tenant"]


class Link(Relay):
    """All its connections share one rate."""

    bytes_per_second, lock = 0, None

    def throttle(self, bytes_per_second: int) -> None:
        self.lock, self.bytes_per_second = threading.Lock(), bytes_per_second

    def forward(self, source: socket.socket, sink: socket.socket) -> None:
        while data := source.recv(16_384):
            if self.lock and self.bytes_per_second:
                with self.lock:
                    time.sleep(len(data) / self.bytes_per_second)
            sink.sendall(data)


class Transit(BaseHTTPRequestHandler):
    """Enough of Vault's transit engine to hand out keys. It protects nothing."""

    server: Any

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers.get("content-length", 0))) or "{}")
        time.sleep(self.server.delay)
        key = body.get("ciphertext", base64.b64encode(os.urandom(32)).decode()).rpartition(":")[2]
        answer = json.dumps({"data": {"plaintext": key, "ciphertext": f"vault:v1:{key}"}}).encode()
        self.send_response(200)
        self.send_header("content-length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    do_GET = do_POST

    def log_message(self, *_: Any) -> None:
        pass


def upload(url: str, size: int, pieces: int = 1, pause_seconds: float = 0) -> None:
    parts = urlsplit(url)
    with closing(http.client.HTTPConnection(parts.netloc, timeout=120)) as connection:
        connection.request("PUT", f"{parts.path}?{parts.query}", headers={"content-length": str(size)})
        for _ in range(pieces):
            time.sleep(pause_seconds)
            connection.send(bytes(size // pieces))
        assert connection.getresponse().status in (200, 503)


@contextmanager
def slow_cluster(fault: str, folder: Path) -> Iterator[Cluster]:
    """The culprit is node n2, Vault, the account `lab`, or its key `state.json`."""
    with ExitStack() as stack:
        vault: Any = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Transit))
        vault.delay, vault.handle_error = 0, lambda *_: None  # Callers leave early.
        threading.Thread(target=vault.serve_forever, daemon=True).start()
        stack.callback(vault.shutdown)
        (folder / "token").write_text("token")
        settings = {
            **FEW_PARTITIONS,
            "RINGFORT_VAULT_ADDRESS": f"http://127.0.0.1:{vault.server_port}",
            "RINGFORT_VAULT_TOKEN_FILE": str(folder / "token"),
            "RINGFORT_KMS_CACHE_TIME": "3s",
        }
        links: list[Link] = []

        def advertise(address: str) -> str:
            links.append(stack.enter_context(Link(address)))
            return links[-1].address

        cluster = Cluster(folder=folder, settings=settings, advertise=advertise).start()
        stack.callback(cluster.stop)
        clients = {}
        for account, endpoint in zip(["shop", "lab"], cluster.endpoints, strict=True):
            cluster.admin("account", "create", account)
            made = cluster.admin("key", "create", "--account", account, "--name", "app", "--role", "admin")
            clients[account] = s3 = s3_client(endpoint, Keys(made["access_key"], made["secret_key"]))
            s3.create_bucket(Bucket=account)
        rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
        clients["shop"].put_bucket_encryption(Bucket="shop", ServerSideEncryptionConfiguration=rules)
        pool, stop, numbers = stack.enter_context(ThreadPoolExecutor(48)), threading.Event(), itertools.count()

        def url(account: str, key: str = "") -> str:
            return str(clients[account].generate_presigned_url("put_object", {"Bucket": account, "Key": key or f"file-{next(numbers)}"}))

        def repeat(work: Callable[[], object], pause_seconds: float) -> None:
            def run() -> None:
                while not stop.wait(pause_seconds):
                    work()

            stack.callback(pool.submit(run).result)

        try:
            if fault == "disk":
                stack.callback(SlowSyncs(cluster.nodes[1].pid, 0.3).end)
            elif fault == "link":
                links[1].throttle(130_000)
            elif fault == "vault":
                vault.delay = 1.5
            elif fault == "client":
                repeat(lambda: upload(url("lab"), 200_000, 20, 0.25), 0.1)
            elif fault == "key":
                hot = url("lab", "state.json")
                repeat(lambda: list(pool.map(upload, [hot] * 24, [100] * 24)), 3)
            elif fault == "tenant":
                for link in links:
                    link.throttle(1_000_000)
                repeat(lambda: upload(url("lab"), 4_000_000), 0.1)
            repeat(lambda: upload(url("shop"), 200_000), 1.5)
            repeat(lambda: upload(url("lab"), 1_000), 1.5)
            yield cluster
        finally:
            stop.set()
