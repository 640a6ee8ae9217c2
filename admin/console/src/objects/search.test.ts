import { expect, test } from "vitest";
import type { Entry } from "../s3/list";
import { containing, describeCoverage, parseOrder, sorted } from "./search";

const ENTRIES: Entry[] = [
  { kind: "object", key: "in/Cafe\u0301", size: 10, modified: "2020-01-02T00:00:00Z", isLatest: true },
  { kind: "object", key: "in/b", size: 9, modified: "2020-01-03T00:00:00Z", isLatest: true },
  { kind: "folder", key: "in/z/", size: 0, modified: "", isLatest: true },
];
const names = (entries: Entry[]) => entries.map(({ key }) => key[3]).join("");

test.each([
  ["name", "zCb"],
  ["-name", "zbC"],
  ["size", "zbC"],
  ["-size", "zCb"],
  ["-modified", "zbC"],
  ["constructor", "zCb"],
])("the order %s", (order, expected) => {
  expect(names(sorted(ENTRIES, parseOrder(order)))).toBe(expected);
});

test("a search ignores case, composition and the folder's own name", () => {
  expect(names(containing(ENTRIES, "in/", "AFÉ"))).toBe("C");
  expect(containing(ENTRIES, "in/", "in")).toEqual([]);
});

test("a result says what it covers", () => {
  expect(describeCoverage(1005, true)).toBe("Sorted all 1,005 names.");
  expect(describeCoverage(10_000, false, 0)).toMatch(/^Searched only the first 10,000 names: 0 matches. More follow/);
});
