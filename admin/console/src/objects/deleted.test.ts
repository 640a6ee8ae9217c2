import { expect, test } from "vitest";
import type { Entry } from "../s3/list";
import { lastVersions, onlyKey } from "./deleted";

/** Entries as key and version, such as `a2`. A leading `-` is a delete marker, and a trailing `!` the latest. */
async function* pages(...lists: string[]): AsyncIterable<Entry[]> {
  for (const list of lists)
    yield list.split(" ").map((word) => {
      const [, marker, key = "", version, latest] = /(-?)(\D+)(\d)(!?)/.exec(word) ?? [];
      const modified = new Date(Number(version)).toISOString();
      return { kind: marker ? "marker" : "object", key, version, isLatest: Boolean(latest), size: 0, modified };
    });
}

async function found(batches: AsyncIterable<Entry[]>) {
  const words: string[] = [];
  for await (const batch of batches) words.push(...batch.map(({ key, version }) => key + version));
  return words.join(" ");
}

test("the newest content below any markers comes back, also across pages", async () => {
  expect(await found(lastVersions(pages("-a4! -a3", "a2 a1 -b1! -c2!", "c1"), 0))).toBe("a2 c1");
});

test("a key that exists is left alone, and so is one that was deleted earlier", async () => {
  expect(await found(lastVersions(pages("a3! -a2 a1 -b2! b1 -c5! c1"), 3))).toBe("c1");
});

test("restoring a key spares longer ones", async () => {
  expect(await found(lastVersions(onlyKey(pages("-a2!", "a1 -ab2! ab1"), "a"), 0))).toBe("a1");
});
