import { expect, test } from "vitest";
import { href, parseRoute } from "./route";

test.each(["..", "a/../b", "#?&=", "100% + %41", " 🦀\n"])("%j survives an address", (name) => {
  const { hash } = new URL(href(["users", name], { key: name }), "http://localhost/");
  expect(parseRoute(hash)).toEqual({ path: ["users", name], query: { key: name } });
});

test("a broken escape is an unknown view", () => {
  expect(parseRoute("#/users/%").path).toEqual(["users/%"]);
});
