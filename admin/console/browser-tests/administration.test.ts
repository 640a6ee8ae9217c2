import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { policyOf } from "../src/policy/documents";
import {
  api,
  choose,
  countButtons,
  dialog,
  field,
  fill,
  follow,
  page,
  press,
  put,
  region,
  see,
  setup,
  shownKey,
  signIn,
  submit,
  upload,
  visit,
} from "./browser";
import { inspect } from "./inspect";
import { userWithPolicy } from "./steps";

test("an empty store says what to do, and an account gets limits that the audit log records", async () => {
  await signIn();
  await see("Create your first bucket");
  await inspect("first-steps");
  await visit(["accounts"]);
  await press("Create account");
  await fill({ Name: "acme" });
  await press("Create", dialog());
  await shownKey();
  await submit("Done");
  await choose("acme", "Set quota");
  await submit("Save", { Size: "500 GiB" });
  await choose("acme", "Set rate limit");
  await fill({ "Requests per second": "200" });
  await see("ringfort account limit acme --requests 200 --bytes none");
  await inspect("rate-limit");
  await submit("Save");
  await see("200 requests/s");
  await see("of 500 GiB");
  await inspect("accounts");
  await follow("Audit log");
  await see("SetAccountLimit");
  await inspect("audit");
});

test("the audit page says who deleted an object, and the keys say when they were used", async () => {
  await signIn();
  await api("PUT", "s3/audited");
  await put("audited", "gone");
  await api("DELETE", "s3/audited", { "x-key": "gone" });
  await visit(["audit"]);
  await page.getByLabel("Who deleted").fill("audited/gone");
  await press("Search");
  await see("DeleteObject");
  await see("feed is off");
  await inspect("audit-deleted");
  await follow("Access keys");
  await see("Last used");

  const [id, secret] = await userWithPolicy("boss", policyOf({ Effect: "Allow", Action: "iam:*", Resource: "*" }));
  await api("POST", "iam", {}, "Action=CreateGroup&GroupName=hired", { authorization: `Bearer ${id}:${secret}` });
  await follow("Audit log");
  await page.getByLabel(/^Filter/).fill("boss");
  await see(/^boss$/, page.getByRole("row").filter({ hasText: "group/hired" }));
  await api("DELETE", "s3/audited");
});

test("requests are traced and summed up, and their names stay text", async () => {
  await signIn();
  await api("PUT", "s3/traced");
  await follow("Requests");
  const isShown = async () => {
    await put("traced", "<b>bold");
    return page.getByText("traced/<b>bold").count();
  };
  await expect.poll(isShown, { interval: 1000, timeout: 60_000 }).toBeGreaterThan(0);
  await inspect("trace");
  await page.getByLabel("Sum up by").selectOption("key");
  await press("Apply");
  await see("Mean time");
  await expect.poll(isShown, { interval: 1000, timeout: 60_000 }).toBe(1);
  await inspect("trace-sums");
  await api("DELETE", "s3/traced", { "x-key": "<b>bold" });
  await api("DELETE", "s3/traced");
});

test("a backup from the console is one for the command, and loads again", async () => {
  await api("PUT", "s3/kept");
  await api("PUT", "s3/lost");
  await put("kept", "a");
  await signIn();
  await page.evaluate("window.showSaveFilePicker = undefined");
  await visit(["backups"]);
  await see("Create a backup");
  await inspect("backups");
  await press("Create a backup");
  const [download] = await Promise.all([page.waitForEvent("download"), press("Download", dialog())]);
  const file = `${setup.folder}/console.backup`;
  await download.saveAs(file);
  const shown = JSON.parse(execFileSync(setup.binary, ["backup", "show", file, "--json"], { encoding: "utf8" }));
  expect(shown).toMatchObject({ buckets: 2, objects: 1 });
  await api("DELETE", "s3/lost");
  await upload("Load a backup", file);
  await see("2 buckets", dialog());
  await inspect("load-backup");
  await press("Load", dialog());
  await see("Created 1 bucket and 0 access keys");
});

test("an erasure code has a plan, and nothing is damaged", async () => {
  await signIn();
  await visit(["redundancy"]);
  await press("Change code");
  await press("Show plan");
  await see("--class STANDARD:code=2+1");
  await see("Code 2+1", dialog());
  await inspect("code-plan");
  await submit("Apply");
  await see("Erasure code 2+1");
  await inspect("redundancy");
  await see("the old space returns with garbage collection", region("Existing objects"));
  await press("Convert");
  await see(/This converts|Every object is stored/, dialog());
  await submit("Cancel");
  await follow("Damaged objects");
  await see("No damage is known");
  await inspect("damage");
  await press("Verify objects");
  await submit("Start");
  await see("Verified 1 object");
});

test("people are offered only what they may do", async () => {
  await signIn();
  await visit(["operators"]);
  await press("Create operator");
  await fill({ Name: "olga" });
  await field("Rights").selectOption("");
  await inspect("create-operator");
  await field("Rights").selectOption("admin:Read*");
  await press("Create", dialog());
  const operator = await shownKey();
  await submit("Done");
  await see("Read only");
  await inspect("operators");
  await press("Sign out");
  await signIn(operator);
  await visit(["buckets", "kept", "settings"]);
  await see("Operators set quotas");
  await region("Empty or delete").waitFor({ state: "detached" });
  expect([await countButtons("Empty bucket"), await countButtons("Edit")]).toEqual([0, 0]);
  expect(await page.getByRole("link", { name: "Objects", exact: true }).count()).toBe(0);
  await visit(["buckets", "kept", "objects"]);
  await page.getByRole("alert").waitFor();
  expect(await countButtons("Upload files")).toBe(0);

  const Statement = { Effect: "Allow", Action: "s3:*", Resource: ["arn:aws:s3:::kept", "arn:aws:s3:::kept/*"] };
  await press("Sign out");
  await signIn(await userWithPolicy("ann", JSON.stringify({ Statement })));
  await see("Shared with you");
  await inspect("places");
  await follow("kept");
  await see("Upload files");
});
