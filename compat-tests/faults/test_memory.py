"""A gateway's memory with hundreds of clients, fast and stalled, with replicas, with an erasure code and with compression."""

import asyncio
import collections
import contextlib
import json
import os
import re
import resource
import socket
import time
import zlib
from urllib.parse import urlsplit

import pytest
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Cluster
from harness.made import made_hex
from harness.process import wait_until

pytestmark = [
    pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own"),
    pytest.mark.timeout(1200),
]
MIB = 1 << 20
LIMIT_MIB = int(os.environ.get("RINGFORT_BODY_MEMORY_MIB", "256"))
# Connections, spare buffers, and free pages that the allocator keeps.
SLACK_MIB = 96
# A crowded gateway drops clients that stall for 20 s.
STALL_SECONDS = 5
BUCKET, PIECE = "crowd", 256 << 10


class Crowd:
    """Plain sockets and presigned URLs: a thousand SDK clients would be slower than the gateway."""

    def __init__(self, cluster, clients, body):
        self.s3, self.clients, self.body = s3_client(cluster.endpoints[0], cluster.keys), clients, memoryview(body)
        self.s3.create_bucket(Bucket=BUCKET)
        self.checksum = zlib.crc32(self.body)
        # Signed in advance: the gateway closes connections that stay silent.
        self.urls = {
            (method, key): urlsplit(self.s3.generate_presigned_url(f"{method.lower()}_object", {"Bucket": BUCKET, "Key": str(key)}))
            for method in ("PUT", "GET")
            for key in ("late", *range(clients))
        }

    async def send_head(self, method, key, length):
        url = self.urls[method, key]
        async with self.connecting:
            reader, writer = await asyncio.open_connection(url.hostname, url.port)
        # So many connections could use up the kernel's memory for sockets.
        for option in (socket.SO_SNDBUF, socket.SO_RCVBUF):
            writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, option, PIECE // 2)
        writer.write(f"{method} {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\nContent-Length: {length}\r\n\r\n".encode())
        return reader, writer

    async def put(self, key, pause):
        reader, writer = await self.send_head("PUT", key, len(self.body))
        with contextlib.closing(writer):
            for at in range(0, len(self.body), PIECE):
                writer.write(self.body[at : at + PIECE])
                await writer.drain()
                if at == 0:
                    await pause()
            head = await reader.readuntil(b"\r\n\r\n")
            assert head.startswith(b"HTTP/1.1 200"), head

    async def get(self, key, pause):
        reader, writer = await self.send_head("GET", key, 0)
        with contextlib.closing(writer):
            head = await reader.readuntil(b"\r\n\r\n")
            assert head.startswith(b"HTTP/1.1 200"), head
            await pause()
            checksum = 0
            for _ in range(0, len(self.body), PIECE):
                checksum = zlib.crc32(await reader.readexactly(PIECE), checksum)
            assert checksum == self.checksum

    async def all_at_once(self, transfer):
        """All clients begin and stall while one more transfers. Returns how long that one takes."""
        self.connecting = asyncio.Semaphore(50)
        begun, resumed = asyncio.Semaphore(0), asyncio.Event()

        async def stall():
            begun.release()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(resumed.wait(), STALL_SECONDS)

        async with asyncio.TaskGroup() as tasks:
            for key in range(self.clients):
                tasks.create_task(transfer(key, stall))
            for _ in range(self.clients):
                await begun.acquire()
            began = time.monotonic()
            await transfer("late", lambda: asyncio.sleep(0))
            resumed.set()
            return time.monotonic() - began


@pytest.mark.parametrize(("code", "compression"), [(None, "off"), ("2+1", "off"), (None, "on"), ("2+1", "on")])
@pytest.mark.parametrize(("clients", "size_mib"), [(300, 6), (1000, 2)])
def test_memory_stays_within_the_limit(clients, size_mib, code, compression):
    resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)
    settings = {**FEW_PARTITIONS, "RINGFORT_BODY_MEMORY_MIB": str(LIMIT_MIB), "RINGFORT_DEFAULT_COMPRESSION": compression}
    # A body that shrinks only to half needs much room in both forms.
    body = made_hex("crowd", size_mib * MIB) if compression == "on" else os.urandom(size_mib * MIB)
    cluster = Cluster(gateways=1, settings={**settings, **({"RINGFORT_CODE": code} if code else {})}).start()
    try:
        gateway, crowd = cluster.gateways[0], Crowd(cluster, clients, body)
        figures = {"clients": clients, "code": code, "compression": compression, "idle_mib": gateway.memory()["VmRSS"] // MIB}
        for name, transfer in (("put", crowd.put), ("get", crowd.get)):
            if name == "get" and code:
                # Reads have to decode.
                cluster.nodes[2].kill()
            # Starts the peak anew.
            with open(f"/proc/{gateway.pid}/clear_refs", "w") as file:
                file.write("5")
            began = time.monotonic()
            figures[f"{name}_late_s"] = round(asyncio.run(crowd.all_at_once(transfer)), 1)
            figures[f"{name}_s"] = round(time.monotonic() - began, 1)
            figures[f"{name}_peak_mib"] = gateway.memory()["VmHWM"] // MIB
            print(json.dumps(figures), flush=True)
        # Below the default, each client may take a little more than the limit provides for.
        limit = max(LIMIT_MIB, LIMIT_MIB // 2 + clients // 8)
        assert max(figures["put_peak_mib"], figures["get_peak_mib"]) <= figures["idle_mib"] + limit + SLACK_MIB
        assert not cluster.panics()
        if compression == "on":
            saved_bytes = wait_until(lambda: cluster.admin("bucket", "show", BUCKET)["saved_bytes"], "compressed bodies", 60)
            print(json.dumps({"saved_share": round(saved_bytes / clients / len(body), 2)}))
    finally:
        print(collections.Counter(re.findall(r'status=\d+ code="\w*"|(?:WARN|ERROR) .{60}', cluster.gateways[0].log_path.read_text())))
        cluster.stop()
