"""What stands in a disk's segment files, record by record, by docs/internals/formats.md: for tests that break bytes, or that look what
is stored behind the server's back. Checks no checksum: it is for files that are whole, or was told to be so by a scrub.
"""

import bisect
import os
import struct
from dataclasses import dataclass

HEADER_BYTES, HEAD_BYTES, ALIGN, COMMIT_ALIGN, FRAME_BYTES = 4096, 64, 64, 512, 64 * 1024
MAGIC = b"RFr1"
ROW, DROP_ROW, CHUNK, DELETE_CHUNK, GENERATION, SEAL, LINK = 1, 2, 3, 4, 8, 15, 16
FACTS = {5: "floor", 6: "bound", 7: "epoch", 8: "generation", 9: "joined", 10: "lost", 13: "synced"}


@dataclass
class Record:
    path: object
    offset: int
    kind: int
    sequence: int
    # Of the register, chunk or fact that it is of.
    name: tuple
    # What decides between two of one name: a ballot, or a number.
    rank: bytes
    state_len: int
    # Behind head, fields and sums; behind the payload; behind the padding.
    payload_at: int
    end: int
    padded_end: int
    is_live: bool = False

    def payload(self):
        with open(self.path, "rb") as file:
            file.seek(self.payload_at)
            return file.read(self.end - self.payload_at)

    def body(self):
        """Of a row: what stands behind its state."""
        return self.payload()[self.state_len :]


def row_name(fields):
    """Bucket, key, and of a part its upload and number: as it stands there."""
    (key_len,) = struct.unpack_from("<H", fields, 16)
    is_part = fields[18 + key_len]
    end = 19 + key_len + (18 if is_part else 0)
    return bytes(fields[:end])


def key_of(name):
    """The key of a row's name, or None for a part."""
    (key_len,) = struct.unpack_from("<H", name[1], 16)
    return None if name[1][18 + key_len] else name[1][18 : 18 + key_len].decode()


def bucket_of(name):
    return name[1][:16]


def meaning(kind, fields):
    """(name, rank, length of the state)."""
    if kind == ROW:
        (state_len,) = struct.unpack_from("<I", fields, 36)
        return ("row", row_name(fields[40:])), bytes(fields[12:36]), state_len
    if kind == DROP_ROW:
        return ("row", row_name(fields[24:])), bytes(fields[:24]), 0
    if kind in (CHUNK, LINK, DELETE_CHUNK):
        return ("chunk", bytes(fields[:16])), b"", 0
    if kind == GENERATION:
        return ("generation", bytes(fields[:16])), bytes(fields[16:24][::-1]), 0
    if kind in FACTS:
        rank = bytes(fields[4:28]) if kind == 5 else bytes(fields[4:12][::-1])
        return (FACTS[kind], bytes(fields[:4])), rank, 0
    return ("seal",), b"", 0


def records_of(path):
    data = path.read_bytes()
    found, offset = [], HEADER_BYTES
    while offset + HEAD_BYTES <= len(data):
        if data[offset : offset + 4] != MAGIC:
            # The gap up to the next commit, or the end of what was written.
            following = data.find(MAGIC, offset)
            while following >= 0 and following % ALIGN:
                following = data.find(MAGIC, following + 1)
            if following < 0:
                break
            offset = following
            continue
        kind = data[offset + 4]
        sequence, fields_len, payload_len = struct.unpack_from("<QII", data, offset + 8)
        payload_at = offset + HEAD_BYTES + fields_len + 4 * -(-payload_len // FRAME_BYTES)
        fields = data[offset + HEAD_BYTES : offset + HEAD_BYTES + fields_len]
        name, rank, state_len = meaning(kind, fields)
        end = payload_at + payload_len
        padded = -(-end // ALIGN) * ALIGN
        found.append(Record(path, offset, kind, sequence, name, rank, state_len, payload_at, end, padded))
        offset = padded
        if kind == SEAL:
            break
    return found


def flip(path, offset, bit):
    with open(path, "r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ (1 << bit)]))
        file.flush()
        os.fsync(file.fileno())


class Disk:
    """All records of a disk's segments, and which of them count."""

    def __init__(self, folder):
        self.by_path = {path: records_of(path) for path in sorted(folder.glob("segment-*"))}
        self.live = {}
        for record in self.records():
            self._apply(record)
        for record in self.live.values():
            record.is_live = True

    def records(self):
        return (record for records in self.by_path.values() for record in records)

    def _apply(self, record):
        known = self.live.get(record.name)
        if record.kind == DROP_ROW:
            if known is not None and known.rank == record.rank:
                del self.live[record.name]
        elif record.kind == DELETE_CHUNK:
            self.live.pop(record.name, None)
        elif record.kind != SEAL and (known is None or record.rank >= known.rank):
            self.live[record.name] = record

    def rows(self):
        return {name: record for name, record in self.live.items() if name[0] == "row"}

    def chunks(self):
        return {name: record for name, record in self.live.items() if name[0] == "chunk"}

    def written_end(self, path):
        records = self.by_path[path]
        return records[-1].padded_end if records else HEADER_BYTES

    def what_is_at(self, path, offset):
        """(what a byte of a segment belongs to, the record or None)."""
        if offset < HEADER_BYTES:
            return "segment header", None
        records = self.by_path[path]
        at = bisect.bisect_right(records, offset, key=lambda r: r.offset) - 1
        record = records[at] if at >= 0 else None
        if record is None or offset >= record.padded_end:
            return ("gap between commits" if offset < self.written_end(path) else "never written"), None
        if offset >= record.end:
            return "padding", record
        place = "head" if offset < record.payload_at else "payload"
        return f"{'live' if record.is_live else 'superseded'} {record.name[0]}, {place}", record
