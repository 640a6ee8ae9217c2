import { expect, test } from "vitest";
import { oneBucketPolicy, policyOf } from "../src/policy/documents";
import {
  api,
  choose,
  dialog,
  endSessionAt,
  fill,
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
  visit,
} from "./browser";
import { inspect } from "./inspect";
import { takeSnapshot, userWithPolicy } from "./steps";

const names = (folder: string, length: number) => Array.from({ length }, (_, index) => `${folder}/${100 + index}`);
const remove = (bucket: string, key: string) => api("DELETE", `s3/${bucket}`, { "x-key": key });
const countVersions = async (bucket: string) =>
  (await api("GET", `s3/${bucket}`, { versions: "" })).split("<Version>").length - 1;
const setVersioning = (bucket: string, status: string) =>
  api(
    "PUT",
    `s3/${bucket}`,
    { versioning: "" },
    `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`,
  );

const signInWith = async (user: string, document: string) => signIn(await userWithPolicy(user, document));

async function empty(bucket: string) {
  await visit(["buckets", bucket, "settings"]);
  await press("Empty bucket");
  await fill({ [`Type “${bucket}” to confirm`]: bucket });
  await inspect(`empty-${bucket}`);
  await press("Empty bucket", dialog());
  await region("Failures").waitFor();
  await submit("Close");
}

async function startRenaming() {
  await choose("a/", "Rename");
  await fill({ Name: "b" });
  await press("Rename", dialog());
}

/** Runs `interfere` just before the next such request is sent on. */
const before = (url: RegExp, interfere: () => Promise<unknown>) =>
  page.route(url, (route) => interfere().then(() => route.continue()), { times: 1 });

test("emptying hides what a snapshot holds, and deletes the rest", async () => {
  await openBucket("held", ["deleted", "replaced", "same", "odd\u0001\r\n "]);
  await setVersioning("held", "Enabled");
  await takeSnapshot("held");
  await remove("held", "deleted");
  for (const key of ["replaced", "new", "odd\u0001\r\n "]) await put("held", key, "newer");
  await empty("held");
  expect([await keysOf("held"), await countVersions("held")]).toEqual([[], 4]);
});

test("emptying hides what a policy keeps, also while versioning is suspended", async () => {
  await api("PUT", "s3/suspended");
  await setVersioning("suspended", "Enabled");
  for (const key of ["deleted", "replaced"]) await put("suspended", key);
  await setVersioning("suspended", "Suspended");
  await remove("suspended", "deleted");
  await put("suspended", "replaced", "newer");
  const Condition = { StringNotEquals: { "s3:VersionId": "null" } };
  await signInWith(
    "cleaner",
    policyOf(
      { Effect: "Allow", Action: "s3:*", Resource: "*" },
      { Effect: "Deny", Action: "s3:DeleteObjectVersion", Resource: "*", Condition },
    ),
  );
  await empty("suspended");
  expect([await keysOf("suspended"), await countVersions("suspended")]).toEqual([[], 2]);
});

test("a user of one bucket renames a folder of tagged objects, with about one request for each", async () => {
  await api("PUT", "s3/many");
  const odd = ["a/", "a/ +%41&<", "a/\u0001\r", "a/😀"];
  const headers = {
    "x-amz-tagging": "k=v",
    "x-amz-server-side-encryption": "AES256",
    "x-amz-storage-class": "STANDARD_IA",
  };
  for (const key of [...names("a", 206), ...odd]) await api("PUT", "s3/many", { "x-key": key }, key, headers);
  await signInWith("writer", oneBucketPolicy("many", true));
  await visit(["buckets", "many"]);
  await choose("a/", "Rename");
  let requests = 0;
  page.on("request", (request) => {
    if (request.url().includes("/s3/many")) requests++;
  });
  await submit("Rename", { Name: "b" });
  expect(requests).toBeLessThan(240);
  const listing = await api("GET", "s3/many", { "list-type": "2", metadata: "true" });
  for (const kept of ["<Key>", "<Key>b/", ">k=v<", ">AES256<", "<StorageClass>STANDARD_IA"])
    expect(listing.split(kept).length - 1, kept).toBe(210);
  for (const key of odd) expect(await get("many", key.replace("a", "b"))).toBe(key);
});

test("a batch keeps each original that changed or lost its copy, also across a new sign-in", async () => {
  await openBucket("batch", names("a", 8));
  await endSessionAt(/[?&]delete/);
  await startRenaming();
  await see("to continue 1 task");
  await put("batch", "a/100", "other content");
  await put("batch", "a/101", "a/101", "text/csv");
  const tags = "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>";
  await api("PUT", "s3/batch", { "x-key": "a/102", tagging: "" }, tags);
  await remove("batch", "b/103");
  await put("batch", "b/104", "not the copy");
  await put("batch", "a/105x");
  await before(/[?&]delete/, () => put("batch", "a/105", "after the checks"));
  await signIn(setup.key);
  await see(/Renamed 2 of 8 objects.*6 failed/);
  expect((await keysOf("batch")).filter((key) => key.startsWith("a/"))).toEqual([...names("a", 6), "a/105x"]);
});

test("a batch that is stopped leaves each object in one place", async () => {
  await openBucket("stopped", names("a", 12));
  const stopped = see(/^Stopping/);
  await page.route(/x-key=b%2F/, (route) => stopped.then(() => route.continue()));
  await Promise.all([page.waitForRequest(/x-key=b%2F102/), startRenaming()]);
  await press("Stop");
  await see("Stopped. Renamed 3 of 12 objects");
  expect(await keysOf("stopped")).toEqual([...names("a", 12).slice(3), ...names("b", 3)]);
});

test("an object that exceeds the quota moves once its batch has made room", async () => {
  await openBucket("tight", names("a", 4));
  const refusal = { status: 403, contentType: "application/xml", body: "<Error><Code>QuotaExceeded</Code></Error>" };
  await page.route(/x-key=b%2F103/, (route) => route.fulfill(refusal), { times: 1 });
  await startRenaming();
  await see("Renamed 4 objects");
  expect(await keysOf("tight")).toEqual(names("b", 4));
});

test("a folder moves to where its user may only write", async () => {
  await api("PUT", "s3/inbox");
  for (const key of names("a", 4)) await put("inbox", key);
  await signInWith(
    "sender",
    policyOf(
      { Effect: "Allow", Action: "s3:*", Resource: "*" },
      { Effect: "Deny", Action: "s3:GetObject", Resource: "arn:aws:s3:::inbox/b/*" },
      { Effect: "Deny", Action: "s3:ListBucket", Resource: "*", Condition: { StringLike: { "s3:prefix": "b/*" } } },
    ),
  );
  await visit(["buckets", "inbox"]);
  await startRenaming();
  await see("Renamed 4 objects");
  expect(await keysOf("inbox")).toEqual(names("b", 4));
});
