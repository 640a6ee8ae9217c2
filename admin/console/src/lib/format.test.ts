import { expect, test } from "vitest";
import { exactBytes, parseBytes } from "./format";

test.each([0, 1, 1025, 5e9, 2 ** 40])("a quota of %d survives editing", (size) => {
  expect(parseBytes(exactBytes(size))).toBe(size);
});

test("a size reopens in the unit that it was given in", () => {
  expect(["1.5 GB", "1.5 GiB", "1001"].map(parseBytes).map(exactBytes)).toEqual(["1500 MB", "1536 MiB", "1001 B"]);
});

test("decimal and binary units differ", () => {
  expect([" 1.5kb", "1.5 KiB", "2Ki"].map(parseBytes)).toEqual([1500, 1536, 2048]);
});

test.each(["", "-1", "1,5 GB", "ten", "9999 PiB"])("%j is not a size", (text) => {
  expect(() => parseBytes(text)).toThrow("not a size");
});
