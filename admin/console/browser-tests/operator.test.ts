// An operator's first day, with only the address and the key that the server has printed.

import { test } from "vitest";
import { field, file, fill, follow, page, press, region, see, setup, signIn, submit, upload } from "./browser";
import { inspect } from "./inspect";
import { act, createTarget, replicate, sendEvents, startWebhook, storeFields } from "./services";
import { deleteFolderAndBringBack, loseAndReplaceDisk, takeSnapshot } from "./steps";

async function moveIn() {
  await follow("Moving in");
  await press("Connect to a store");
  await fill(storeFields(setup.minio));
  await inspect("import-connect");
  await act("Start dry run");
  await see("Dry run done");
  await see("photos/unfinished", region("Report"));
  await inspect("import-dry-run");
  await press("Start copying");
  await act("Start copying");
  await see("Ready to switch");
  await press("Switch");
  await field(`Nothing writes to ${setup.minio.s3} any more`).check();
  await page.getByLabel("I have looked for MinIO’s hidden keys").check();
  await act("Switch");
  await see("Point your clients here");
  await inspect("import-done");
}

async function encrypt(Bucket: string) {
  await follow("Buckets");
  await follow(Bucket);
  await follow("Settings");
  await press("Edit", region("Encryption"));
  await field("Method").selectOption("AES256");
  await submit("Save");
  await press("Encrypt existing objects");
  await act("Start");
  await follow("Encryption keys");
  await see(/^Done$/, region("Existing objects"));
  await press("Export keys");
  await act("Download");
  await submit("It is saved");
}

test("import, encrypt, send events, replicate, snapshot, undelete and replace a disk", async () => {
  await signIn(setup.key);
  await moveIn();
  await encrypt("photos");

  const webhook = await startWebhook();
  await createTarget("uploads", webhook.url);
  await sendEvents("photos", "uploads");
  await follow("Objects");
  await upload("Upload files", file("news.txt", "news"));
  await webhook.expectEvent("news.txt");

  await replicate("photos");
  await takeSnapshot("photos");
  await deleteFolderAndBringBack("photos", "2024/");
  await loseAndReplaceDisk(setup.disks.at(-1) ?? "");
});
