import { expect, test } from "vitest";
import { backupWriter, readBackup } from "./file";

const REGISTER = { name: "bucket/fotos-ü", ballot: "1-2", record: "ab".repeat(200) };

async function written() {
  const bytes: number[] = [];
  const writer = backupWriter(async (piece) => void bytes.push(...piece));
  await writer.begin({ cluster_id: "c", release: "1", at_ms: 2 ** 41, era: 0, version: 1, layout: "00" });
  await writer.register(REGISTER);
  await writer.bucket({ name: "b", id: "1" });
  await writer.objects([{ key: "k", ballot: "1-2", state: "00" }]);
  await writer.end();
  return Uint8Array.from(bytes);
}

test("a backup reads back", async () => {
  const backup = await readBackup(new Blob([await written()]));
  expect(backup).toEqual({ cluster: "c", begunMs: 2 ** 41, objects: 1, registers: [REGISTER] });
});

test("a changed or shortened file is refused", async () => {
  const bytes = await written();
  for (let at = 0; at < bytes.length; at += 3) {
    await expect(readBackup(new Blob([bytes.with(at, (bytes[at] ?? 0) ^ 4)]))).rejects.toThrow();
    await expect(readBackup(new Blob([bytes.slice(0, at)]))).rejects.toThrow();
  }
});
