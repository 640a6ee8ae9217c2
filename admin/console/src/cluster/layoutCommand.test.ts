import { expect, test } from "vitest";
import { type Change, layoutCommand } from "./layoutCommand";

test.each<[Change, string]>([
  ["pause", "pause"],
  [{ out: { what: "a b" } }, "apply --out 'a b'"],
  [{ zone: { node: "n1", zone: "z" } }, "apply --zone n1=z"],
  [{ replicas: { count: 5 } }, "apply --replicas 5"],
  [{ class: { name: "GLACIER", code: "4+2", zones: ["a"] } }, "apply --class GLACIER:code=4+2,zone=a"],
  [{ class: { name: "GLACIER" } }, "apply --class GLACIER:standard"],
])("%j", (change, words) => {
  expect(layoutCommand(change)).toBe(`ringfort layout ${words}`);
});
