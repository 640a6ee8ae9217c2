import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import type { Route } from "playwright-core";
import { expect, test } from "vitest";
import { policyOf } from "../src/policy/documents";
import {
  api,
  choose,
  dialog,
  endSessionAt,
  field,
  file,
  fill,
  follow,
  get,
  keysOf,
  openBucket,
  page,
  press,
  put,
  region,
  see,
  setup,
  signIn,
  submit,
  upload,
  visit,
} from "./browser";
import { inspect } from "./inspect";

const VERSIONED = { "x-amz-bucket-object-lock-enabled": "true" };

async function headersOf(bucket: string, key: string) {
  const headers = { authorization: `Bearer ${setup.token}` };
  const response = await fetch(`${setup.admin}/admin/v1/s3/${bucket}?x-key=${key}`, { method: "HEAD", headers });
  return Object.fromEntries(response.headers);
}

/** Holds back the requests of one method for a key, until `release`. */
async function hold(method: string, key: string) {
  const held: Route[] = [];
  const matches = (url: URL) => url.searchParams.get("x-key") === key;
  await page.route(matches, (route) =>
    route.request().method() === method ? void held.push(route) : route.continue(),
  );
  return {
    arrived: () => expect.poll(() => held.length, { timeout: 120_000 }).toBe(1),
    release: () => held[0]?.continue(),
  };
}

/** Python reads the archive, and checks its checksums. */
function unzip(path: string) {
  const script =
    "import json, sys, zipfile; z = zipfile.ZipFile(sys.argv[1]); print(json.dumps({n: z.read(n).decode() for n in z.namelist()}))";
  return JSON.parse(execFileSync(setup.python, ["-c", script, path], { encoding: "utf8" }));
}

test("a folder moves with its objects' properties, but not into itself or over other objects", async () => {
  const properties = {
    "x-amz-server-side-encryption": "AES256",
    "x-amz-storage-class": "STANDARD_IA",
    "x-amz-meta-by": "hand",
    "content-type": "text/csv",
  };
  await openBucket("moves", ["a/taken", "a/deep/x", "ab", "b/a/taken"]);
  await api("PUT", "s3/moves", { "x-key": "a/rich" }, "rich", { ...properties, "x-amz-tagging": "k=v" });
  await choose("a/", "Move");
  await fill({ "To folder": "a/deep" });
  await press("Move", dialog());
  await see("cannot go into itself");
  await inspect("move");
  await fill({ "To folder": "b" });
  await press("Move", dialog());
  await see(/Moved 2 of 3 objects.*1 failed/);
  await see("a/taken", region("Failures"));
  await inspect("move-failed");
  await submit("Close");
  expect(await keysOf("moves")).toEqual(["a/taken", "ab", "b/a/deep/x", "b/a/rich", "b/a/taken"]);
  expect(await get("moves", "b/a/taken")).toBe("b/a/taken");
  expect(await headersOf("moves", "b/a/rich")).toMatchObject(properties);
  expect(await api("GET", "s3/moves", { "x-key": "b/a/rich", tagging: "" })).toContain("<Key>k</Key>");

  await choose("a/", "Move");
  await page.getByLabel("Replace objects").check();
  await submit("Move", { "To folder": "b" });
  expect(await get("moves", "b/a/taken")).toBe("a/taken");

  await api("PUT", "s3/elsewhere");
  await field("Select ab").check();
  await field("Select b/").check();
  await press("Copy");
  await submit("Copy", { "To bucket": "elsewhere" });
  expect(await keysOf("elsewhere")).toEqual(await keysOf("moves"));

  await follow("ab");
  await press("More actions");
  await page.getByRole("menuitem", { name: "Rename" }).click();
  await submit("Rename", { Name: "../a+b %41" });
  await page.getByRole("heading", { name: "a+b %41" }).waitFor();
  expect(await get("moves", "../a+b %41")).toBe("ab");
});

test("a move keeps an object that was written after its copy", async () => {
  await openBucket("races", ["old"]);
  const deletion = await hold("DELETE", "old");
  await choose("old", "Rename");
  await fill({ Name: "new" });
  await press("Rename", dialog());
  await deletion.arrived();
  await put("races", "old", "written meanwhile");
  await deletion.release();
  await see("changed after it was copied");
  expect([await get("races", "old"), await get("races", "new")]).toEqual(["written meanwhile", "old"]);
});

test("a task goes on in the background and through a new sign-in, and stops between objects", async () => {
  await openBucket("tasks", ["a/1", "b/1"]);
  await field("Select all on this page").check();
  const copy = await hold("PUT", "c/a/1");
  await endSessionAt(/x-key=a%2F1/);
  await press("Move");
  await fill({ "To folder": "c" });
  await press("Move", dialog());
  await see("to continue 1 task");
  await signIn(setup.key);
  await copy.arrived();
  await inspect("task-in-background");
  await press("Stop", region("Moving 2 items"));
  await copy.release();
  await see("Stopped. Moved 1 of 2 objects");
  expect(await keysOf("tasks")).toEqual(["b/1", "c/a/1"]);
});

test("deleted objects and folders come back, and what exists stays", async () => {
  await openBucket("undo", ["a", "ab", "e/1", "f/1", "f/g/2", "f/kept"], VERSIONED);
  await put("undo", "f/1", "newest");
  await field("Select all on this page").check();
  await press("Delete");
  await submit("Delete");
  await put("undo", "f/kept", "written again");
  await field("Show deleted").click();
  await field("Select a").check();
  await field("Select f/").check();
  const deleted = page.getByRole("row").filter({ has: page.getByText("Deleted", { exact: true }) });
  expect(await deleted.getByRole("link").allInnerTexts()).toEqual(["e/", "a", "ab"]);
  await inspect("deleted");
  await press("Restore");
  await field("Objects that were deleted").selectOption("In the last hour");
  await see("This brings back 3 objects");
  await inspect("restore");
  await submit("Restore");
  expect(await keysOf("undo")).toEqual(["a", "f/1", "f/g/2", "f/kept"]);
  expect([await get("undo", "f/1"), await get("undo", "f/kept")]).toEqual(["newest", "written again"]);
});

test("a zip has safe names and the stored bytes, and lists what it lacks", async () => {
  await openBucket("zips", ["f/../../up", "f/🦀", "f/lost"]);
  await put("zips", "f/empty/", "");
  await api("PUT", "s3/zips", { "x-key": "f/coded" }, "as stored", { "content-encoding": "gzip" });
  const content = { "f/__/__/up": "f/../../up", "f/coded": "as stored", "f/empty/": "", "f/🦀": "f/🦀" };

  await page.evaluate("showSaveFilePicker = undefined");
  await page.route(/x-key=f%2Flost/, async (route) => {
    await api("DELETE", "s3/zips", { "x-key": "f/lost" });
    await route.continue();
  });
  await choose("f/", "Download");
  await inspect("zip");
  const [download] = await Promise.all([page.waitForEvent("download"), press("Download", dialog())]);
  await see("f/lost", region("Failures"));
  await submit("Close");
  expect([download.suggestedFilename(), unzip(await download.path())]).toEqual(["f.zip", content]);

  // The browser's private file system stands in for the file that a user picks.
  const picked = "navigator.storage.getDirectory().then((root) => root.getFileHandle('picked', { create: true }))";
  await page.evaluate(`void (showSaveFilePicker = () => ${picked})`);
  await choose("f/", "Download");
  await submit("Download");
  const saved = `${picked}.then((it) => it.getFile()).then((it) => it.arrayBuffer()).then((it) => [...new Uint8Array(it)])`;
  writeFileSync(`${setup.folder}/picked.zip`, Buffer.from(await page.evaluate<number[]>(saved)));
  expect(unzip(`${setup.folder}/picked.zip`)).toEqual(content);

  await page.route(/x-key=f%2Fcoded/, () => {});
  await choose("f/", "Download");
  await Promise.all([page.waitForRequest(/x-key=f%2Fcoded/), press("Download", dialog())]);
  await press("Stop");
  await see(/Stopped.*The archive was not saved/);
});

test("a search reaches subfolders, and columns sort", async () => {
  await openBucket("finds", ["a", "ccc", "bb", "in/Yearly Report"]);
  const names = () => page.getByRole("table", { name: "Objects" }).getByRole("link").allTextContents();
  await press("Size");
  await see("Sorted all 4 names.");
  expect(await names()).toEqual(["in/", "ccc", "bb", "a"]);
  await fill({ "Search by prefix": "report" });
  await follow("Search inside names and subfolders");
  await see("Searched all 4 names: 1 match.");
  expect(await names()).toEqual(["in/Yearly Report"]);
  await inspect("search");
});

test("with upload options, a bucket that demands encryption accepts small and large files", async () => {
  await openBucket("strict");
  const Condition = { Null: { "s3:x-amz-server-side-encryption": "true" } };
  const deny = { Effect: "Deny", Principal: "*", Action: "s3:PutObject", Resource: "arn:aws:s3:::strict/*", Condition };
  await api("PUT", "s3/strict", { policy: "" }, policyOf(deny));
  await upload("Upload files", [file("small", "text"), file("large", Buffer.alloc(9 * 2 ** 20))]);
  await page.getByRole("button", { name: "Retry 2 files" }).waitFor();
  await press("Change upload options");
  await field("Encryption").selectOption("AES256");
  await field("Storage class").selectOption("STANDARD_IA");
  await press("Add tag");
  await press("Add field");
  await fill({ "Name of tag 1": "team", "Value of tag 1": "a b", "Name of field 1": "By", "Value of field 1": "hand" });
  await inspect("upload-options");
  await submit("Apply");
  await inspect("upload-denied");
  await press("Retry 2 files");
  await see("2 of 2 files uploaded");
  for (const key of ["small", "large"])
    expect(await headersOf("strict", key)).toMatchObject({
      "x-amz-server-side-encryption": "AES256",
      "x-amz-storage-class": "STANDARD_IA",
      "x-amz-tagging-count": "1",
      "x-amz-meta-by": "hand",
    });
});

/** Two pages: text, then a black image in the format of scanners. Opening it asks for a script. */
const PDF = `%PDF-1.4
1 0 obj <</Type/Catalog/Pages 2 0 R/OpenAction<</S/JavaScript/JS(app.alert\\(1\\))>>>> endobj
2 0 obj <</Type/Pages/Kids[3 0 R 4 0 R]/Count 2/MediaBox[0 0 595 842]>> endobj
3 0 obj <</Type/Page/Parent 2 0 R/Contents 5 0 R/Resources<</Font<</F<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>>>>>>> endobj
4 0 obj <</Type/Page/Parent 2 0 R/Contents 6 0 R/Resources<</XObject<</I 7 0 R>>>>>> endobj
5 0 obj <</Length 44>> stream
BT /F 48 Tf 60 740 Td (Yearly report) Tj ET
endstream endobj
6 0 obj <</Length 25>> stream
595 0 0 842 0 0 cm /I Do
endstream endobj
7 0 obj <</Subtype/Image/Width 8/Height 8/BitsPerComponent 1/ColorSpace/DeviceGray/Length 3
/Filter[/ASCIIHexDecode/CCITTFaxDecode]/DecodeParms[null<</K -1/Columns 8/Rows 8/BlackIs1 true>>]>> stream
FF>
endstream endobj
trailer <</Root 1 0 R>>
%%EOF`;

test("a PDF is drawn as pixels, and a broken one has no preview", async () => {
  await openBucket("papers", ["broken.pdf"]);
  await put("papers", "report", PDF, "application/pdf");
  const darkShare = (number: number) =>
    page.locator(`canvas[aria-label="Page ${number}"][aria-busy=false]`).evaluate((canvas: HTMLCanvasElement) => {
      const pixels = canvas.getContext("2d")?.getImageData(0, 0, canvas.width, canvas.height).data ?? [];
      return pixels.filter((value) => value < 128).length / (pixels.length * 0.75);
    });
  await visit(["buckets", "papers", "object"], { key: "report" });
  expect(await darkShare(1)).toBeGreaterThan(0.001);
  await inspect("pdf");
  await press("Next");
  expect(await darkShare(2)).toBeGreaterThan(0.9);
  expect(await page.locator("iframe, embed, object").count()).toBe(0);
  await visit(["buckets", "papers", "object"], { key: "broken.pdf" });
  await see("No preview");
});
