"""A long line on loopback: it delays both directions, and breaks after so many bytes."""

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator
from contextlib import contextmanager, suppress

# How much one connection has in flight, as a TCP window would limit it.
BLOCK_BYTES, BLOCKS = 1 << 18, 16


class LongLine:
    """`breaks` is `each` if a connection breaks after its own `break_bytes`, and `all` if all do after theirs together."""

    def __init__(self, upstream: str, delay: float, breaks: str | None, break_bytes: int) -> None:
        self.port, self.delay, self.breaks, self.break_bytes = int(upstream.rpartition(":")[2]), delay, breaks, break_bytes
        self.address, self.sent_bytes, self.break_count = "", 0, 0
        self.connections: set[tuple[asyncio.StreamWriter, asyncio.StreamWriter]] = set()

    async def serve(self, client_in: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        try:
            # A new connection costs a round trip.
            await asyncio.sleep(2 * self.delay)
            store_in, store = await asyncio.open_connection("127.0.0.1", self.port, limit=BLOCK_BYTES)
        except OSError:
            client.transport.abort()
            return
        ends, own_bytes = (client, store), 0

        def count(length: int) -> None:
            nonlocal own_bytes
            own_bytes, self.sent_bytes = own_bytes + length, self.sent_bytes + length
            if self.breaks == "each" and own_bytes >= self.break_bytes:
                self.cut([ends])
            elif self.breaks == "all" and self.sent_bytes >= (self.break_count + 1) * self.break_bytes:
                self.cut(list(self.connections))

        self.connections.add(ends)
        pipes = [asyncio.create_task(it) for it in (*self.pipe(client_in, store, count), *self.pipe(store_in, client, lambda _: None))]
        try:
            # The end of the line cancels it, which asyncio's server would log as an error.
            with suppress(asyncio.CancelledError):
                await asyncio.wait(pipes[1::2], return_when=asyncio.FIRST_COMPLETED)
        finally:
            self.connections.discard(ends)
            for it in pipes:
                it.cancel()
            client.close()
            store.close()

    def pipe(
        self, source: asyncio.StreamReader, sink: asyncio.StreamWriter, count: Callable[[int], None]
    ) -> list[Coroutine[None, None, None]]:
        """One coroutine that reads, and one that writes what it has read a delay later."""
        loop = asyncio.get_running_loop()
        under_way: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(BLOCKS)

        async def read() -> None:
            with suppress(OSError):
                while not sink.is_closing() and (data := await source.read(BLOCK_BYTES)):
                    count(len(data))
                    await under_way.put((loop.time() + self.delay, data))
            await under_way.put((loop.time() + self.delay, b""))

        async def write() -> None:
            with suppress(OSError):
                while True:
                    due, data = await under_way.get()
                    await asyncio.sleep(due - loop.time())
                    if not data or sink.is_closing():
                        return
                    sink.write(data)
                    await sink.drain()

        return [read(), write()]

    def cut(self, connections: Iterable[Iterable[asyncio.StreamWriter]]) -> None:
        self.break_count += 1
        for ends in connections:
            for end in ends:
                end.transport.abort()


@contextmanager
def long_line(upstream: str, breaks: str | None = None, delay: float = 0.05, break_bytes: int = 24 << 20) -> Iterator[LongLine]:
    line, started, stop = LongLine(upstream, delay, breaks, break_bytes), threading.Event(), threading.Event()

    async def run() -> None:
        server = await asyncio.start_server(line.serve, "127.0.0.1", 0, backlog=1024, limit=BLOCK_BYTES)
        line.address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        started.set()
        await asyncio.to_thread(stop.wait)
        server.close()

    thread = threading.Thread(target=asyncio.run, args=[run()])
    thread.start()
    try:
        assert started.wait(10)
        yield line
    finally:
        stop.set()
        thread.join()
