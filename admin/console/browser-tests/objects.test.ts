import { randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import {
  api,
  choose,
  dialog,
  field,
  file,
  fill,
  follow,
  get,
  keysOf,
  openBucket,
  page,
  press,
  region,
  see,
  setup,
  submit,
  upload,
} from "./browser";

test("a retry sends only the missing part, and cancelling leaves no parts", async () => {
  await openBucket("parts");
  const content = randomBytes(4.5 * 2 ** 20).toString("hex");
  const path = `${setup.folder}/large`;
  writeFileSync(path, content);
  const parts: string[] = [];
  await page.route(/partNumber=/, (route) => {
    const part = new URL(route.request().url()).searchParams.get("partNumber") ?? "";
    const isLost = part === "2" && !parts.includes(part);
    parts.push(part);
    return isLost ? route.abort() : route.continue();
  });
  await upload("Upload files", path);
  await press("Retry");
  await see("1 of 1 file uploaded");
  expect(parts.sort()).toEqual(["1", "2", "2"]);
  expect((await get("parts", "large")) === content).toBe(true);

  await page.route(/partNumber=2/, () => {});
  await upload("Upload files", path);
  await Promise.all([page.waitForRequest(/partNumber=2/), press("Replace")]);
  await Promise.all([
    page.waitForResponse((response) => response.request().method() === "DELETE"),
    press("Cancel large"),
  ]);
  expect(await api("GET", "s3/parts", { uploads: "" })).not.toContain("<Upload>");
});

test("a dropped folder keeps its shape, and nothing is replaced unasked", async () => {
  await openBucket("drops", ["taken"]);
  await upload("Upload files", file("taken", "new"));
  await see("This name is taken");
  expect(await get("drops", "taken")).toBe("taken");
  await press("Replace");
  await see("1 of 1 file uploaded");
  expect(await get("drops", "taken")).toBe("new");

  mkdirSync(`${setup.folder}/tree/branch`, { recursive: true });
  mkdirSync(`${setup.folder}/tree/bare`);
  writeFileSync(`${setup.folder}/tree/branch/leaf`, "green");
  writeFileSync(`${setup.folder}/tree/empty`, "");
  const devtools = await page.context().newCDPSession(page);
  for (const type of ["dragEnter", "dragOver", "drop"] as const) {
    await devtools.send("Input.dispatchDragEvent", {
      type,
      x: 600,
      y: 450,
      data: { items: [], files: [`${setup.folder}/tree`], dragOperationsMask: 1 },
    });
  }
  await see("4 of 4 files uploaded");
  expect(await get("drops", "tree/bare/")).toBe("");
  expect([await get("drops", "tree/branch/leaf"), await get("drops", "tree/empty")]).toEqual(["green", ""]);
});

test("pages have addresses, and deleting a folder spares its neighbours", async () => {
  await openBucket("pages", ["a.txt", "ab/c", ...Array.from({ length: 1005 }, (_, index) => `a/item-${1000 + index}`)]);
  await follow("a/");
  await press("Next");
  await see("item-1100");
  await page.reload();
  await see("item-1100");
  await field("Search by prefix").pressSequentially("item-200");
  await see("item-2004");
  await field("Kind of search").selectOption("Contains");
  await fill({ "Search by name": "M-100" });
  await see("Searched all 1,005 names: 10 matches.");
  await follow("pages");
  await field("Select a/").check();
  await press("Delete");
  await see("This deletes 1,005 objects");
  await submit("Delete", { "Type “delete” to confirm": "delete" });
  expect(await keysOf("pages")).toEqual(["a.txt", "ab/c"]);
});

test("holds and retention protect a version, and a deleted object comes back", async () => {
  await openBucket("locked", ["deed"], { "x-amz-bucket-object-lock-enabled": "true" });
  await follow("deed");
  await press("Place hold");
  await submit("Place hold");
  await press("Delete version");
  await press("Delete version", dialog());
  await dialog().getByRole("alert").waitFor();
  await submit("Cancel");
  await press("Release hold");
  await submit("Release hold");
  await press("Set retention");
  await field("Mode").selectOption("GOVERNANCE");
  await submit("Save", { "Keep until": "2090-01-02T03:04" });
  await see("Governance, until Jan 2, 2090");
  await press("Set retention");
  await field("Mode").selectOption("None");
  await page.getByLabel("Bypass governance").check();
  await submit("Save");
  await see("None", region("Protection"));

  await follow("locked");
  await choose("deed", "Delete");
  await submit("Delete");
  await see("No objects here");
  await field("Show deleted").click();
  await fill({ "Search by prefix": "de" });
  await follow("deed");
  await press("Restore");
  await submit("Restore");
  expect(await field("Content").inputValue()).toBe("deed");
});
