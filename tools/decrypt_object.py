#!/usr/bin/env python3
"""Writes a sealed object to stdout, using only disk folders, docs/internals/formats.md and the `cryptography` package.

It demonstrates the format: it reads whole disks into memory, skips their checksums, and takes the key's newest row in any bucket.
"""

import argparse
import base64
import contextlib
import hmac
import io
import struct
import sys
from collections.abc import Iterator
from compression import zstd
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

ROW, CHUNK, LINK = 1, 3, 16
SEALED_INLINE, SEALED_CHUNKS, SEALED_LISTED = 3, 4, 5
FRAME_BYTES, TAG_BYTES = 65536, 16
COMPRESSED_BODY, ZSTD_BLOCKS = 0x0729, 1
SSE_C, IN_VAULT, ENVELOPE_SEALED_BYTES = 0, 2, 64


def records(disks: list[Path]) -> Iterator[tuple[int, bytes, bytes]]:
    """The kind, fields and payload of each record."""
    for path in (path for disk in disks for path in disk.glob("segment-*")):
        data, at = path.read_bytes(), 4096
        while (at := data.find(b"RFr1", at)) >= 0:
            fields_len, payload_len = struct.unpack_from("<II", data, at + 16)
            payload_at = at + 64 + fields_len + 4 * -(-payload_len // 65536)
            yield data[at + 4], data[at + 64 : at + 64 + fields_len], data[payload_at : payload_at + payload_len]
            at = payload_at + payload_len


class Postcard(io.BytesIO):
    def number(self) -> int:
        (byte,) = self.read(1)
        return byte if byte < 128 else byte - 128 + 128 * self.number()

    def string(self) -> bytes:
        return self.read(self.number())

    def checksums(self) -> list[tuple[bytes, bytes]]:
        return [(self.read(2), self.string()) for _ in range(self.number())]

    def chunk_refs(self) -> list[tuple[bytes, int, bytes]]:
        return [(self.read(16), self.number(), self.read(32)) for _ in range(self.number())]

    def skip_to_body_place(self) -> int:
        """Returns the object's size."""
        _version = self.number(), self.read(16)
        _owner = self.read(16) if self.number() else (self.read(16), self.number())
        _modified, size, _etag = self.number(), self.number(), self.string()
        _headers, _metadata = ([(self.string(), self.string()) for _ in range(self.number())] for _ in range(2))
        _checksums, _part_count = self.checksums(), self.number()
        return size


def derive(key: bytes, label: bytes, data: bytes) -> bytes:
    return hmac.digest(key, label + b"\0" + data, "sha256")


def unwrap(envelope: bytes, keys: list[bytes]) -> bytes:
    """The data key. One of `keys` must be the customer's key, or the material of the generation that the envelope names."""
    header, sealed = envelope[:-ENVELOPE_SEALED_BYTES], envelope[-ENVELOPE_SEALED_BYTES:]
    fields, needed = Postcard(header), "the customer's key"
    if fields.number() != SSE_C:
        name, generation, fingerprint = fields.string().decode(), fields.number(), fields.read(16)
        in_vault = (fields.string().decode(), fields.string().decode()) if fields.number() == IN_VAULT else None
        bucket, needed = fields.read(16), f"generation {generation} of the key {name}, with the fingerprint {fingerprint.hex()}"
        if in_vault:
            needed += ":\nvault write -field=plaintext transit/decrypt/{} ciphertext={}".format(*in_vault)
        keys = [derive(key, b"ringfort bucket", bucket) for key in keys if derive(key, b"ringfort fingerprint", b"")[:16] == fingerprint]
    for key in keys:
        with contextlib.suppress(InvalidTag):
            return bytes(AESGCM(derive(key, b"ringfort seal", sealed[:16])).decrypt(bytes(12), sealed[16:], header))
    sys.exit(f"pass a --key-file with {needed}")


def read_keys(path: str) -> list[bytes]:
    content = Path(path).read_bytes()
    if len(content) == 32:
        return [content]
    texts = (line.partition("#")[0].rpartition(":")[2].strip() for line in content.decode().splitlines())
    return [bytes.fromhex(text) if len(text) == 64 else base64.b64decode(text) for text in texts if text]


def open_frames(data_key: bytes, salt: bytes, frames: bytes) -> bytes:
    cipher, step = AESGCM(HKDF(SHA256(), 32, salt, b"ringfort frames").derive(data_key)), FRAME_BYTES + TAG_BYTES
    starts = enumerate(range(0, len(frames), step))
    return b"".join(cipher.decrypt(number.to_bytes(12, "big"), frames[at : at + step], None) for number, at in starts)


def unpack(packed: bytes, plain_len: int) -> bytes:
    """The blocks are consecutive zstd frames, so a reader of all of them can skip their table."""
    blocks = -(-plain_len // int.from_bytes(packed[:4], "little"))
    return zstd.decompress(packed[4 + 4 * blocks :])


def chunk_mac(salt: bytes, k: int, stored: bytes) -> int:
    keys = [salt[:11] + len(stored).to_bytes(3, "little") + bytes([k, index]) for index in range(k)] or [salt]
    step, mac = 16 * -(-len(stored) // (16 * len(keys))), 0
    for index, key in enumerate(keys):
        mac ^= int.from_bytes(AESGCM(key).encrypt(bytes(12), b"", stored[index * step :][:step])[:12], "big")
    return mac


def decrypt(disks: list[Path], key: bytes, keys: list[bytes], unwrapped: bytes | None) -> Iterator[bytes]:
    found, name = list(records(disks)), struct.pack("<H", len(key)) + key + b"\0"
    # A link has the digest of its target.
    by_digest = {fields[28:60]: payload for kind, fields, payload in found if kind == CHUNK}
    chunks = {fields[:16]: by_digest.get(fields[28:60], b"") for kind, fields, _ in found if kind in (CHUNK, LINK)}
    rows = [(fields[12:36], fields[36:40], payload) for kind, fields, payload in found if kind == ROW and fields[56:] == name]
    _ballot, state_len, row = max(rows, default=(b"", b"", b""))
    state, inline = Postcard(row[1:]), row[int.from_bytes(state_len, "little") :]
    if state.read(1) != b"\1":
        sys.exit("these disks hold no such object")
    size = state.skip_to_body_place()
    place = state.number()
    if place < SEALED_INLINE:
        sys.exit("the object is not sealed")
    refs = [] if place == SEALED_INLINE else state.chunk_refs()
    if place == SEALED_CHUNKS:
        _parts = [(state.number(), state.number(), state.checksums()) for _ in range(state.number())]
    if place == SEALED_LISTED:
        refs = Postcard(b"".join(chunks[chunk_id] for chunk_id, _, _ in refs)[1:]).chunk_refs()
    is_wrapped = state.number()
    stored_key = state.string() if is_wrapped else state.read(32)
    data_key = (unwrapped or unwrap(stored_key, keys)) if is_wrapped else stored_key
    extensions = {state.number(): state.string() for _ in range(state.number())}
    content = open_frames(data_key, inline[:16], inline[16:])
    yield unpack(content, size) if content and COMPRESSED_BODY in extensions else content
    for chunk_id, length, digest in refs:
        fragments = (chunks.get(chunk_id[:15] + bytes([chunk_id[15] & 0xC0 | index]), b"") for index in range(32))
        salt, stored = digest[:16], (chunks.get(chunk_id) or b"".join(fragments))[:length]
        if len(stored) != length or chunk_mac(salt, digest[31] // 8, stored) != int.from_bytes(digest[16:28], "big"):
            sys.exit(f"chunk {chunk_id.hex()} is damaged, or on another disk")
        content = open_frames(data_key, salt, stored)
        yield unpack(content, int.from_bytes(digest[28:31], "little")) if digest[31] % 8 == ZSTD_BLOCKS else content


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("key", help="the object's key, without its bucket")
    parser.add_argument("disks", nargs="+", type=Path, help="folders with segment files")
    parser.add_argument("--key-file", type=read_keys, default=[], help="a key file or export, or the customer's key")
    parser.add_argument("--data-key", type=bytes.fromhex, help="the unwrapped key in hexadecimal, instead of --key-file")
    args = parser.parse_args()
    sys.stdout.buffer.writelines(decrypt(args.disks, args.key.encode(), args.key_file, args.data_key))
