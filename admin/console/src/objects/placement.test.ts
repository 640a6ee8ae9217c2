import { expect, test } from "vitest";
import { folderPrefix, ownName, placeAll, placeAs, refuseOverlap, unlessEdited } from "./placement";

const item = (key: string) => ({ key, kind: key.endsWith("/") ? ("folder" as const) : ("object" as const) });
const check = (keys: string[], prefix: string, folder: string) => () =>
  refuseOverlap(placeAll(keys.map(item), prefix, folder));

test("names and typed folders", () => {
  expect(["a/b", "a/b/", "a", "a//"].map(ownName)).toEqual(["b", "b/", "a", "/"]);
  expect(["", "/", "a", "/a/b/"].map(folderPrefix)).toEqual(["", "", "a/", "a/b/"]);
  expect(placeAs(item("a/b/"), "a/", "c").to).toBe("a/c/");
  expect(() => placeAs(item("a"), "", "b/")).toThrow("slash");
});

test("a name keeps the line breaks that its field cannot show", () => {
  expect(["ab", "ac"].map((typed) => unlessEdited("a\r\nb", typed))).toEqual(["a\r\nb", "ac"]);
  expect(["/a/", "/b"].map((typed) => unlessEdited("/a/", typed, folderPrefix))).toEqual(["/a/", "b/"]);
});

test("nothing goes where something is still to be read", () => {
  expect(check(["a"], "", "")).toThrow("already there");
  expect(check(["a/"], "", "a/b/")).toThrow("into itself");
  expect(check(["a/a/"], "a/", "")).toThrow("overlaps");
  expect(check(["x", "d/x"], "", "d/")).toThrow("overlaps");
});

test("a name that only begins like a folder's is no overlap", () => {
  expect(check(["a/", "b"], "", "ab/")).not.toThrow();
  expect(check(["a/b/"], "a/", "")).not.toThrow();
  expect(() => refuseOverlap([placeAs(item("a"), "", "ab")])).not.toThrow();
});

test("a folder cannot be renamed to a slash", () => {
  expect(() => placeAs({ kind: "folder", key: "a/" }, "", "/")).toThrow("cannot begin with a slash");
});
