import { expect, test } from "vitest";
import { safeName, zipNamer } from "./zipNames";

test.each([
  ["a/🦀 b.txt", "a/🦀 b.txt"],
  ["empty/", "empty/"],
  ["../../etc/passwd", "__/__/etc/passwd"],
  ["/root//./x", "_/root/_/_/x"],
  ["C:\\..\\x", "C__.._x"],
  ["nul.txt", "_nul.txt"],
  ["line\nbreak. ", "line_break__"],
  ["a\u202egpj.exe", "a_gpj.exe"],
  ["", "_"],
])("%j is stored as %j", (path, name) => {
  expect(zipNamer()(path)).toBe(name);
});

test("no entry overwrites another", () => {
  const paths = ["a.txt", "A.TXT", "a:b", "a?b", "d", "d/x", "d/y", "D/x"];
  const names = ["a.txt", "A (2).TXT", "a_b", "a_b (2)", "d", "d (2)/x", "d (2)/y", "D (3)/x"];
  expect(paths.map(zipNamer())).toEqual(names);
});

test("a long name keeps its extension", () => {
  expect(safeName(`${"é".repeat(500)}.txt`)).toBe(`${"é".repeat(118)}.txt`);
});
