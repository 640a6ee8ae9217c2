// The metadata backup file without a seal, as `ringfort backup` writes and reads it. docs/internals/formats.md describes it.

import { blake3 } from "@noble/hashes/blake3.js";
import { bytesToHex, concatBytes, hexToBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import type { Received } from "../api/admin";

type Register = Received<"SavedRegister">;

const MAGIC = "RFBACKUP";
const HEADER = concatBytes(utf8ToBytes(MAGIC), Uint8Array.of(1, 0, 0, 0, 0, 0, 0, 0));
const HEAD_BYTES = 12;
const BODY_BYTES_MAX = 64 << 20;
const [ABOUT, LAYOUT, REGISTER, BUCKET, OBJECTS, END] = [1, 2, 3, 4, 5, 255];

const CRC_TABLE = Uint32Array.from({ length: 256 }, (_, crc) => {
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  return crc;
});

function crc32c(...parts: Uint8Array[]) {
  let crc = ~0;
  for (const part of parts) for (const byte of part) crc = (crc >>> 8) ^ (CRC_TABLE[(crc ^ byte) & 255] ?? 0);
  return ~crc >>> 0;
}

// Postcard's numbers, byte strings and texts.
function varint(value: number) {
  const digits = [];
  for (; value >= 128; value = Math.floor(value / 128)) digits.push((value % 128) + 128);
  return Uint8Array.of(...digits, value);
}
const sized = (data: Uint8Array) => concatBytes(varint(data.length), data);
const text = (value: string) => sized(utf8ToBytes(value));

function reader(body: Uint8Array) {
  let at = 0;
  function number() {
    let value = 0;
    for (let scale = 1; ; scale *= 128) {
      const byte = body[at++] ?? 0;
      value += (byte % 128) * scale;
      if (byte < 128) return value;
    }
  }
  function data(length = number()) {
    at += length;
    return body.subarray(at - length, at);
  }
  return { number, data, text: () => new TextDecoder().decode(data()) };
}

/** Call `begin` first and `end` last. */
export function backupWriter(write: (bytes: Uint8Array) => Promise<void>) {
  const hash = blake3.create();
  let sections = 0;
  let objects = 0;
  function put(bytes: Uint8Array) {
    hash.update(bytes);
    return write(bytes);
  }
  function section(kind: number, ...fields: Uint8Array[]) {
    const body = concatBytes(...fields);
    if (body.length > BODY_BYTES_MAX) throw new Error("A section of the backup is too long.");
    const head = new Uint8Array(HEAD_BYTES);
    const view = new DataView(head.buffer);
    view.setUint8(0, kind);
    view.setUint32(4, body.length, true);
    view.setUint32(8, crc32c(head.subarray(0, 8), body), true);
    sections++;
    return put(concatBytes(head, body));
  }
  return {
    async begin({ cluster_id, release, at_ms, era, version, layout }: Received<"SavedLayout">) {
      await put(HEADER);
      await section(ABOUT, text(cluster_id), text(release), varint(at_ms), varint(era), varint(version));
      await section(LAYOUT, hexToBytes(layout));
    },
    register: ({ name, ballot, record }: Register) =>
      section(REGISTER, text(name), text(ballot), sized(hexToBytes(record))),
    bucket: ({ name, id }: { name: string; id: string }) => section(BUCKET, text(name), text(id)),
    objects(page: Received<"SavedObject">[]) {
      objects += page.length;
      const fields = page.flatMap(({ key, ballot, state }) => [text(key), text(ballot), sized(hexToBytes(state))]);
      return section(OBJECTS, varint(page.length), ...fields);
    },
    end: () => section(END, varint(sections), varint(objects), hash.clone().digest()),
  };
}

export interface Backup {
  cluster: string;
  begunMs: number;
  objects: number;
  registers: Register[];
}

/** Verifies the whole file before it returns any of it. */
export async function readBackup(file: Blob): Promise<Backup> {
  const hash = blake3.create();
  const backup: Backup = { cluster: "", begunMs: 0, objects: 0, registers: [] };
  let at = 0;
  async function take(length: number) {
    if (at + length > file.size) throw new Error("The file is truncated.");
    at += length;
    return new Uint8Array(await file.slice(at - length, at).arrayBuffer());
  }
  if ((await file.slice(0, MAGIC.length).text()) !== MAGIC) throw new Error("This is not a metadata backup.");
  const header = await take(HEADER.length);
  if (header[MAGIC.length] !== 1)
    throw new Error("This backup is sealed, or from a newer release. Load it with `ringfort backup restore`.");
  hash.update(header);
  for (let sections = 0; ; sections++) {
    const head = await take(HEAD_BYTES);
    const view = new DataView(head.buffer);
    const [kind, length] = [view.getUint8(0), view.getUint32(4, true)];
    const damaged = new Error(`The file is damaged in section ${sections}.`);
    if (length > BODY_BYTES_MAX) throw damaged;
    const body = await take(length);
    if (crc32c(head.subarray(0, 8), body) !== view.getUint32(8, true)) throw damaged;
    const read = reader(body);
    if (kind === END) {
      const isWhole = read.number() === sections && read.number() === backup.objects;
      if (!isWhole || bytesToHex(read.data(32)) !== bytesToHex(hash.digest())) throw damaged;
      return backup;
    }
    hash.update(head).update(body);
    if (kind === ABOUT) {
      backup.cluster = read.text();
      read.text();
      backup.begunMs = read.number();
    } else if (kind === REGISTER) {
      backup.registers.push({ name: read.text(), ballot: read.text(), record: bytesToHex(read.data()) });
    } else if (kind === OBJECTS) {
      backup.objects += read.number();
    } else if (kind !== LAYOUT && kind !== BUCKET) {
      throw new Error("This backup is from a newer release.");
    }
  }
}
