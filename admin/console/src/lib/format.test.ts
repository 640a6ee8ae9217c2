import { expect, test } from "vitest";
import { exactBytes, parseBytes } from "./format";

test.each([0, 1, 1025, 5e9, 2 ** 40])("a quota of %d survives editing", (size) => {
  expect(parseBytes(exactBytes(size))).toBe(size);
});

test("decimal and binary units differ", () => {
  expect([" 1.5kb", "1.5 KiB", "2Ki"].map(parseBytes)).toEqual([1500, 1536, 2048]);
});

test.each(["", "-1", "1,5 GB", "ten", "9999 PiB"])("%j is not a size", (text) => {
  expect(() => parseBytes(text)).toThrow("not a size");
});
