import { expect, test } from "vitest";
import { api, choose, dialog, follow, get, keysOf, page, press, put, see, signIn, submit, visit } from "./browser";
import { inspect } from "./inspect";
import { deleteFolderAndBringBack, takeSnapshot } from "./steps";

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
  await press("Clone");
  await submit("Clone", { "New bucket": "trial" });
  await page.getByRole("button", { name: "Upload files" }).waitFor();
  await expect.poll(() => keysOf("trial"), { timeout: 120_000 }).toEqual(["2025/a.jpg", "2025/b.jpg", "notes.txt"]);

  await deleteFolderAndBringBack("photos", "2025/");
  expect(await keysOf("photos")).toEqual(["2025/a.jpg", "2025/b.jpg", "new.txt", "notes.txt"]);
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
