"""A webhook in a process of its own, so that tests can kill it.

    receiver.py PORT FILE [CERTIFICATE KEY]

It appends each request that has a body to the file, as one line of JSON, before it answers 200.
"""

import asyncio
import contextlib
import json
import os
import ssl
import sys
import time


async def serve(port: str, path: str, *certificate_and_key: str) -> None:
    file = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, OSError):
            while True:
                lines = (await reader.readuntil(b"\r\n\r\n")).decode().splitlines()[1:-1]
                headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
                body = await reader.readexactly(int(headers.get("content-length", 0)))
                # A line that a kill has cut off must not spoil the next one.
                line = json.dumps({"at": time.time(), "headers": headers, "body": body.decode()})
                os.write(file, f"\n{line}\n".encode() if body else b"")
                writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")

    context = None
    if certificate_and_key:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate_and_key[0], certificate_and_key[1])
    server = await asyncio.start_server(answer, "127.0.0.1", int(port), ssl=context)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(serve(*sys.argv[1:]))
