import { expect, test } from "vitest";
import { ringfort } from "./command";

test("names and values stay single words", () => {
  expect(ringfort("target create", ["a b"], { webhook: "http://h/?a=$(x)&b='" })).toBe(
    `ringfort target create 'a b' --webhook 'http://h/?a=$(x)&b='\\'''`,
  );
});

test("empty flags are left out, and lists repeat", () => {
  const flags = { a: "", b: false, c: undefined, d: true, e: 0, f: ["x", "y"] };
  expect(ringfort("x", [], flags)).toBe("ringfort x --d --e 0 --f x --f y");
});

test("a leading dash does not make a flag", () => {
  expect(ringfort("x", ["-y"], { prefix: "-z" })).toBe("ringfort x --prefix=-z -- -y");
});
