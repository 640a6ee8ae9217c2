import { expect, test } from "vitest";
import {
  api,
  choose,
  dialog,
  field,
  file,
  fill,
  follow,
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

async function openTab(bucket: string, tab: string) {
  await api("PUT", `s3/${bucket}`);
  await put(bucket, "logs/a");
  await put(bucket, "other");
  await signIn();
  await visit(["buckets", bucket, tab]);
}

test("a prefix becomes public and private again, and the editor marks errors", async () => {
  await openTab("site", "policy");
  const statuses = () =>
    Promise.all(["logs/a", "other"].map(async (key) => (await fetch(`${setup.s3}/site/${key}`)).status));
  const deny =
    '{"Version": "2012-10-17", "Statement": {"Effect": "Deny", "Principal": "*",\n"Action": "s3:DeleteObject",\n"Resource": "arn:aws:s3:::site/*"}}';
  await fill({ "Policy document": deny.replace("Delete", "Delet") });
  await see("Line 2, column");
  expect(await page.locator('.editor-line[data-tone="bad"]').textContent()).toContain("DeletObject");
  await fill({ "Policy document": deny });
  await press("Save policy");
  await see("Policy saved");
  await press("Make public");
  await submit("Make public", { "Only this folder": "logs/", "Type “site” to confirm": "site" });
  expect(await statuses()).toEqual([200, 403]);
  await press("Make private");
  await submit("Make private");
  expect(await statuses()).toEqual([403, 403]);
  expect(await api("GET", "s3/site", { policy: "" })).toContain("Deny");
});

test("folders open as previewed, and close one by one", async () => {
  await openTab("album", "policy");
  const keys = ["photos/a", "photos-private/a", "logs/a"];
  for (const key of keys) await put("album", key);
  const statuses = () => Promise.all(keys.map(async (key) => (await fetch(`${setup.s3}/album/${key}`)).status));
  const confirmation = { "Type “album” to confirm": "album" };
  await press("Make public");
  for (const typed of ["photos/*", "/photos/", "photos"]) {
    await fill({ "Only this folder": "" });
    await see("Anyone can download: album/*", dialog());
    await fill({ "Only this folder": typed });
    await see("Anyone can download: album/photos/*", dialog());
  }
  await submit("Make public", confirmation);
  await press("Make public");
  await submit("Make public", { "Only this folder": "logs", ...confirmation });
  await see("album/logs/*", region("This bucket is public"));
  expect(await statuses()).toEqual([200, 403, 200]);

  await press("Make private");
  await dialog().getByLabel("album/photos/*").uncheck();
  await submit("Make private");
  expect(await statuses()).toEqual([200, 403, 403]);

  await follow("Objects");
  await choose("photos/", "Rename");
  await see(/This closes what is public.*album\/photos\/\*/, dialog());
});

test("a block that would defeat a public folder is named, and nothing is stored", async () => {
  await openTab("blocked", "policy");
  await press("Edit", region("Public access block"));
  await page.getByLabel("Restrict a public policy").check();
  await submit("Save");
  await press("Make public");
  await see(/This would open nothing.*RestrictPublicBuckets/, dialog());
  expect(await dialog().getByRole("button", { name: "Make public" }).isDisabled()).toBe(true);
});

test("making a bucket private also covers the ACLs of its objects", async () => {
  await api("PUT", "s3/acls", {}, undefined, { "x-amz-object-ownership": "ObjectWriter" });
  await api("PUT", "s3/acls", { "x-key": "open" }, "text", { "x-amz-acl": "public-read" });
  await signIn();
  await visit(["buckets", "acls", "policy"]);
  await see("Single objects may be public");
  expect((await fetch(`${setup.s3}/acls/open`)).status).toBe(200);
  await press("Make private");
  await submit("Make private");
  await see("This bucket is private");
  expect((await fetch(`${setup.s3}/acls/open`)).status).toBe(403);
});

test("editing a rule keeps its transitions, and does not take them for expirations", async () => {
  const rules = `<LifecycleConfiguration><Rule><ID>cold</ID><Filter/><Status>Enabled</Status>
    <NoncurrentVersionTransition><NoncurrentDays>0</NoncurrentDays><StorageClass>GLACIER</StorageClass>
    </NoncurrentVersionTransition></Rule></LifecycleConfiguration>`;
  await api("PUT", "s3/moves");
  await api("PUT", "s3/moves", { lifecycle: "" }, rules);
  await signIn();
  await visit(["buckets", "moves", "lifecycle"]);
  await see("Older versions to GLACIER after 0 days");
  await choose("cold", "Edit");
  await fill({ Objects: "60" });
  await press("Preview");
  await submit("Save");
  expect(JSON.parse(await api("GET", "buckets/moves/lifecycle")).rules).toMatchObject([
    { expire_days: 60, older_days: null, transitions: [{ class: "GLACIER", is_noncurrent: true, days: 0 }] },
  ]);
});

test("lifecycle and CORS rules are stored, and editing keeps their filters", async () => {
  await openTab("rules", "lifecycle");
  await press("Add rule");
  await dialog().getByText("Tags, sizes and more").click();
  await fill({ Name: "old logs", Prefix: "logs/", Objects: "30", "Larger than (bytes)": "2" });
  await press("Preview");
  await see("1 object", dialog());
  expect(await api("GET", "buckets/rules/lifecycle")).not.toContain("old logs");
  await submit("Save");
  await see("1 object", region("Preview"));
  await choose("old logs", "Edit");
  await fill({ Objects: "60" });
  await press("Preview");
  await submit("Save");
  expect(JSON.parse(await api("GET", "buckets/rules/lifecycle")).rules).toMatchObject([
    { id: "old logs", prefix: "logs/", size_above: 2, expire_days: 60 },
  ]);
  await choose("old logs", "Delete");
  await submit("Delete rule");
  await see("No lifecycle rules");

  await follow("CORS");
  await see("No CORS rules");
  await press("Add rule");
  await submit("Save", { Origins: "https://a.example, https://b.example" });
  const preflight = await fetch(`${setup.s3}/rules/other`, {
    method: "OPTIONS",
    headers: { origin: "https://b.example", "access-control-request-method": "GET" },
  });
  expect(preflight.status).toBe(200);
});

test("a bucket gets versions, a lock and a quota, and is emptied and deleted", async () => {
  await openTab("doomed", "settings");
  await press("Enable", region("Versioning"));
  await submit("Enable");
  await put("doomed", "other", "again");
  await api("POST", "s3/doomed", { "x-key": "open upload", uploads: "" });
  await press("Enable", region("Object lock"));
  await field("Retention of new versions").selectOption("GOVERNANCE");
  await submit("Save", { Period: "2" });
  await see("New versions stay for 2 days");
  await press("Edit", region("Usage and quota"));
  await submit("Save", { Size: "1.5 GiB" });
  await see("of 1.5 GiB");
  await press("Empty bucket");
  await submit("Empty bucket", { "Type “doomed” to confirm": "doomed" });
  expect(await api("GET", "s3/doomed", { uploads: "" })).not.toContain("<Upload>");
  await press("Delete bucket");
  await submit("Delete bucket");
  expect(await api("GET", "s3")).not.toContain("doomed");
});

test("a new bucket gets the default compression, shows what it saves, and can turn it off", async () => {
  async function setDefault(setting: string) {
    await visit(["overview"]);
    await press("Default compression");
    await field("Setting").selectOption(setting);
    await submit("Save");
  }
  await signIn();
  await setDefault("on");
  await see("--default-compression", region("Recorded settings"));
  await api("PUT", "s3/packed");
  await setDefault("off");

  await put("packed", "log", "the same line again\n".repeat(10_000));
  await visit(["buckets", "packed", "settings"]);
  await see("On, except for encrypted objects", region("Compression"));
  await see(/Saves 19\d.* KiB of 195/, region("Compression"));
  await press("Edit", region("Compression"));
  await field("Setting").selectOption("off");
  await see("ringfort bucket compression packed off", dialog());
  await submit("Save");
  await see(/^Off$/, region("Compression"));
});

test("default encryption applies to uploads, and a rewrite shows its progress", async () => {
  await openTab("sealed", "settings");
  await press("Edit", region("Encryption"));
  await field("Method").selectOption("AES256");
  await submit("Save");
  await see("SSE-S3");
  await follow("Objects");
  await upload("Upload files", file("secret", "text"));
  await follow("secret");
  await see("AES256", region("Details"));

  await api("POST", "rewrites", {}, '{"action": "encrypt", "bucket": "sealed"}', {
    "content-type": "application/json",
  });
  await visit(["kms"]);
  await see("2 rewritten");
});
