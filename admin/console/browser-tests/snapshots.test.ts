import { expect, test } from "vitest";
import { api, choose, dialog, follow, get, keysOf, page, press, put, see, signIn, submit, visit } from "./browser";
import { inspect } from "./inspect";
import { deleteFolderAndBringBack, takeSnapshot } from "./steps";

const PATIENT = { timeout: 120_000 };
const ENABLE_VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

test("a snapshot is browsed, compared, restored and cloned", async () => {
  await api("PUT", "s3/photos");
  for (const key of ["2025/a.jpg", "2025/b.jpg", "notes.txt"]) await put("photos", key);
  await signIn();
  await visit(["buckets", "photos", "snapshots"]);
  await press("Enable versioning");
  await submit("Enable");
  await takeSnapshot("photos");
  await press("Set a schedule");
  await submit("Save", { "Snapshots to keep": "14" });
  await see("keeping 14 snapshots");
  await put("photos", "notes.txt", "a mistake");
  await put("photos", "new.txt");
  await page.reload();
  await see("Together they hold 9 B");
  await inspect("snapshots");

  await choose("before", "See what changed");
  await see("1 added, 1 changed, 0 deleted");
  await inspect("snapshot-changes");
  await follow("As it was");
  await page.getByRole("link", { name: "2025/" }).waitFor();
  await inspect("snapshot");
  await choose("notes.txt", "Restore");
  await submit("Restore");
  expect(await get("photos", "notes.txt")).toBe("notes.txt");
  await page.getByText("Changed", { exact: true }).waitFor({ state: "detached" });
  await press("Clone");
  await submit("Clone", { "New bucket": "trial" });
  await page.getByRole("button", { name: "Upload files" }).waitFor();
  await expect.poll(() => keysOf("trial"), { timeout: 120_000 }).toEqual(["2025/a.jpg", "2025/b.jpg", "notes.txt"]);

  await deleteFolderAndBringBack("photos", "2025/");
  expect(await keysOf("photos")).toEqual(["2025/a.jpg", "2025/b.jpg", "new.txt", "notes.txt"]);
});

test("the usage tab splits a folder's size, and the list of buckets puts the largest first", async () => {
  await api("PUT", "s3/videos");
  await api("PUT", "s3/videos", { versioning: "" }, ENABLE_VERSIONING);
  for (const size of [500, 300]) await put("videos", "2025/raw/a", "a".repeat(size));
  await put("videos", "2025/b", "b".repeat(20));
  const upload = /<UploadId>([^<]+)/.exec(await api("POST", "s3/videos", { "x-key": "2025/raw/c", uploads: "" }));
  await api("PUT", "s3/videos", { "x-key": "2025/raw/c", uploadId: upload?.[1], partNumber: "1" }, "c".repeat(70));
  const cells = () => page.getByRole("table", { name: "Usage by folder" }).locator("td").allInnerTexts();
  await signIn();
  await visit(["buckets", "videos", "usage"]);
  await expect.poll(cells, PATIENT).toEqual(["2025/", "", "890 B", "320 B in 2", "500 B in 1", "–", "70 B in 1"]);
  await follow("2025/");
  await expect
    .poll(cells, PATIENT)
    .toEqual([
      ...["raw/", "", "870 B", "300 B in 1", "500 B in 1", "–", "70 B in 1"],
      ...["In no folder", "", "20 B", "20 B in 1", "–", "–", "–"],
    ]);
  // The chart shows only what happens while it is open.
  await expect
    .poll(async () => (await get("videos", "2025/b")) && page.locator(".chart").last().innerText(), PATIENT)
    .toMatch(/Peak [1-9]/);
  await inspect("usage");

  await follow("Buckets");
  await press("Size");
  await expect.poll(() => page.getByRole("table").getByRole("link").first().innerText(), PATIENT).toBe("videos");
});

test("a date is browsed and restored", async () => {
  const at = String(Date.now());
  await api("DELETE", "s3/photos", { "x-key": "new.txt" });
  await signIn();
  await visit(["buckets", "photos", "snapshots"], { at });
  await see(/^Deleted$/);
  await inspect("past");
  await press("Restore the bucket");
  await see("This brings back 1 object");
  await press("Restore", dialog());
  await see("To undo this");
  expect(await get("photos", "new.txt")).toBe("new.txt");
});
