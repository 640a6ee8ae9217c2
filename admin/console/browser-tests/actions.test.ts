// An action is whole or refused, overwrites no change that its page has not seen, and is offered to those who may take it.

import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import { expect, test } from "vitest";
import { EXAMPLE_POLICY, policyOf } from "../src/policy/documents";
import {
  api,
  choose,
  countButtons,
  dialog,
  field,
  file,
  fill,
  follow,
  type Key,
  openBucket,
  page,
  press,
  region,
  see,
  setup,
  shownKey,
  signIn,
  snippet,
  submit,
  upload,
  visit,
} from "./browser";
import { startWebhook } from "./services";
import { send, userWithPolicy } from "./steps";

const CHANGED = "Someone else has changed";
const change = (body: object) => send("POST", "identities/root", body);
const iam = (form: Record<string, string>) => api("POST", "iam", {}, String(new URLSearchParams(form)));
const statusFor = async (key: Key) =>
  (await fetch(`${setup.admin}/admin/v1/session`, { headers: { authorization: `Bearer ${key.join(":")}` } })).status;

const userWith = (user: string, Action: string, owner?: string) =>
  userWithPolicy(user, policyOf({ Effect: "Allow", Action, Resource: "*" }), owner);

async function isRefused(button: string, why: string) {
  await press(button, dialog());
  await see(why, dialog());
}

test("a stale Policy tab keeps its edits, and does not make a private bucket public again", async () => {
  const open = policyOf({ Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::stale/*" });
  const edited = open.replace("stale/*", "stale/a/*");
  await openBucket("stale");
  await api("PUT", "s3/stale", { policy: "" }, open);
  await follow("Policy");
  await fill({ "Policy document": edited });
  await follow("CORS");
  await see("No CORS rules");
  await follow("Policy");
  expect(await field("Policy document").inputValue()).toBe(edited);

  await api("DELETE", "s3/stale", { policy: "" });
  await press("Save policy");
  await see(CHANGED);
  await expect(api("GET", "s3/stale", { policy: "" })).rejects.toThrow("NoSuchBucketPolicy");
  await page.getByRole("button", { name: "Delete policy" }).waitFor({ state: "detached" });
  expect(await field("Policy document").inputValue()).toBe(edited);
  await press("Discard edits");
  expect(await field("Policy document").inputValue()).toBe("");
});

test("stale forms overwrite no block, quota or inline policy", async () => {
  await api("PUT", "s3/forms");
  await signIn();
  await visit(["buckets", "forms", "policy"]);
  await press("Edit", region("Public access block"));
  const block =
    "<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy></PublicAccessBlockConfiguration>";
  await api("PUT", "s3/forms", { publicAccessBlock: "" }, block);
  await isRefused("Save", CHANGED);
  await submit("Cancel");

  await follow("Settings");
  await press("Edit", region("Usage and quota"));
  await send("PUT", "buckets/forms/quota", { bytes: 1.5e9 });
  await isRefused("Save", CHANGED);
  await submit("Cancel");
  await see("of 1.4 GiB");
  await press("Edit", region("Usage and quota"));
  expect(await field("Size").inputValue()).toBe("1500 MB");
  await submit("Save", { Objects: "5" });

  await userWith("edited", "s3:GetObject");
  await visit(["users", "edited"]);
  await choose("own", "Edit");
  await fill({ "Policy document": EXAMPLE_POLICY });
  await page.keyboard.press("Escape");
  const document = policyOf({ Effect: "Deny", Action: "*", Resource: "*" });
  await change({ change: "set-user-policy", user: "edited", name: "own", document });
  await isRefused("Save", CHANGED);
  expect(await field("Policy document").inputValue()).toBe(EXAMPLE_POLICY);
});

test("a change that arrives after a form's last read is not overwritten", async () => {
  const kinds = { "x-amz-bucket-object-lock-enabled": "true", "x-amz-object-ownership": "ObjectWriter" };
  await openBucket("raced", ["note"], kinds);
  const tags = "<Tagging><TagSet><Tag><Key>by</Key><Value>rival</Value></Tag></TagSet></Tagging>";
  const lock = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2090-01-01T00:00:00Z</RetainUntilDate></Retention>";
  const acl = { "x-amz-acl": "authenticated-read" };

  /** Sends the open form, and lets a rival write the same subresource just ahead of it. */
  async function loses(button: string, body: string, headers = {}) {
    await page.route(/s3\/raced/, async (route) => {
      const query = Object.fromEntries(new URL(route.request().url()).searchParams);
      const md5 = { "content-md5": hash("md5", body, "base64") };
      if (route.request().method() !== "GET" && route.request().method() !== "HEAD")
        await api("PUT", "s3/raced", query, body, { ...md5, ...headers });
      await route.continue();
    });
    await isRefused(button, CHANGED);
    await page.unrouteAll({ behavior: "wait" });
    await submit("Cancel");
  }

  await follow("note");
  await press("Edit tags");
  await loses("Save", tags);
  await press("Replace", region("Access control list"));
  await loses("Replace", "", acl);
  await press("Set retention");
  await field("Mode").selectOption("GOVERNANCE");
  await fill({ "Keep until": "2091-01-02T03:04" });
  await loses("Save", lock);

  await visit(["buckets", "raced", "settings"]);
  await press("Edit tags");
  await loses("Save", tags);
  await follow("Policy");
  await press("Replace", region("Access control list"));
  await loses("Replace", "", acl);
});

test("a group with a link and a member is deleted by one request", async () => {
  await change({ change: "create-user", name: "member" });
  await change({ change: "create-group", name: "mixed" });
  await change({ change: "add-to-group", user: "member", group: "mixed" });
  await change({ change: "link-group", group: "mixed", link: "oidc:staff" });
  await signIn(setup.key);
  await visit(["groups", "mixed"]);
  const changes: string[] = [];
  page.on("request", (request) => changes.push(...(request.postData()?.match(/(?<=^Action=)(?!Get|List)\w+/) ?? [])));
  await press("Delete group");
  await submit("Delete group");
  expect(changes).toEqual(["DeleteGroup"]);
  expect(await api("GET", "identities/root")).not.toContain("mixed");
});

test("neither a new account nor a list of buckets reaches another tenant", async () => {
  await signIn();
  await visit(["accounts"]);
  await press("Create account");
  await send("POST", "keys", { role: "admin", owner: "acme", new_account: true });
  await api("PUT", "s3/theirs", { "x-account": "acme" });
  await fill({ Name: "acme" });
  await isRefused("Create", "exists");
  await submit("Cancel");

  await visit(["keys"]);
  await press("Create key");
  await fill({ Name: "narrow", "Only these buckets": "theirs" });
  await isRefused("Create", "belongs to another account");
  expect(await api("GET", "keys")).not.toContain("narrow");
});

test("a double click makes one key, whose secret outlasts Escape, and the key can be rotated", async () => {
  await signIn(setup.key);
  await visit(["keys"]);
  await press("Create key");
  await fill({ Name: "twice" });
  await dialog().getByRole("button", { name: "Create", exact: true }).dblclick();
  const key = await shownKey();
  await page.keyboard.press("Escape");
  // A second click that arrives once the next dialog is there.
  await dialog().getByRole("button", { name: "Done" }).dispatchEvent("click", { detail: 2 });
  expect(await shownKey()).toEqual(key);
  await submit("Done");
  expect((await api("GET", "keys")).match(/"twice"/g)).toHaveLength(1);

  await choose(key[0], "Rotate");
  await dialog().getByRole("button", { name: "Rotate" }).dblclick();
  expect([await statusFor(await shownKey()), await statusFor(key)]).toEqual([200, 401]);
});

test("an operator who rotates their own key sees its secret, and stays signed in", async () => {
  const key = await userWith("rotator", "admin:*", "ringfort:operators");
  await signIn(key);
  await visit(["keys"]);
  await choose(key[0], "Rotate");
  await press("Rotate", dialog());
  expect([await statusFor(await shownKey()), await statusFor(key)]).toEqual([200, 401]);
  await submit("Done");
  expect(await page.evaluate("fetch('../admin/v1/session').then((it) => it.status)")).toBe(200);
});

test("replacing a target asks before it drops the token", async () => {
  const { url } = await startWebhook();
  await send("PUT", "targets/hook", { definition: { url, token: "secret" } });
  await signIn();
  await visit(["targets"]);
  await choose("hook", "Replace");
  await fill({ Address: url });
  await press("Replace", dialog());
  await dialog().locator("input[type=checkbox]:user-invalid").waitFor();
  expect(await api("GET", "targets")).toContain('"has_login":true');
  await dialog().getByLabel("Remove its password or token").check();
  await press("Replace", dialog());
  await see("hook is ready");
  expect(await api("GET", "targets")).toContain('"has_login":false');
});

test("a user of one bucket gets lines that work, their own keys, and no offer that would be denied", async () => {
  await openBucket("single", ["note"], { "x-amz-bucket-object-lock-enabled": "true" });
  await visit(["users"]);
  await press("Create user");
  await field("Permissions").selectOption("Read and write one bucket");
  await fill({ Name: "app", Bucket: "absent" });
  await isRefused("Create", "No such bucket");
  await fill({ Bucket: "single" });
  await press("Create", dialog());
  const key = await shownKey();
  expect(await snippet("lines for aws CLI")).toMatch(/aws s3 ls s3:\/\/single\/$/);
  await page.getByRole("tab", { name: "boto3" }).click();
  expect(String(execFileSync(setup.python, ["-c", await snippet("lines for boto3")]))).toContain("'note'");
  await submit("Done");
  await follow("app");
  await press("Allow own keys");
  await submit("Save");

  await press("Sign out");
  await signIn(key);
  await follow("single");
  await follow("Settings");
  await see(/^Enabled$/, region("Versioning"));
  expect(await countButtons("Empty bucket")).toBe(0);
  await follow("Objects");
  await see("Upload files");
  expect(await field("Show deleted").count()).toBe(0);
  await follow("Access keys");
  await press("Create key");
  await press("Create", dialog());
  expect(await statusFor(await shownKey())).toBe(200);
});

test("someone who administers the account by a policy disables a user, and sees that", async () => {
  const victim = await userWith("leaver", "s3:*");
  const deputy = await userWith("deputy", "s3:GetObject");
  await iam({
    Action: "AttachUserPolicy",
    UserName: "deputy",
    PolicyArn: "arn:aws:iam::aws:policy/AdministratorAccess",
  });
  await signIn(deputy);
  await visit(["users", "leaver"]);
  await press("Disable user");
  await submit("Disable user");
  await see(/^Disabled$/);
  expect(await statusFor(victim)).toBe(401);
  await press("Enable user");
  await submit("Enable user");
  expect(await statusFor(victim)).toBe(200);
});

test("an operator with one right gets its page", async () => {
  await api("PUT", "s3/limited");
  await signIn(await userWith("clerk", "admin:SetLimits", "ringfort:operators"));
  await follow("limited");
  await press("Edit", region("Usage and quota"));
  await submit("Save", { Objects: "7" });
  await page.getByText("Administration").click();
  await follow("Accounts");
  await choose("root", "Set quota");
  await submit("Save", { Size: "2 TiB" });
  await see("of 2 TiB");

  await press("Sign out");
  await signIn(await userWith("keeper", "admin:ManageKms", "ringfort:operators"));
  await follow("Encryption keys");
  await press("Create key");
  await submit("Create", { Name: "payroll" });
  await see("payroll", page.getByRole("table", { name: "Keys" }));
  await see("No rewrites");
});

test("a taken folder, a folder named by a slash and an origin with a final slash are dealt with", async () => {
  await openBucket("inputs", ["taken/"]);
  await press("Create folder");
  await fill({ Name: "taken" });
  await isRefused("Create", "A folder of this name exists");
  await submit("Cancel");
  await choose("taken/", "Rename");
  await fill({ Name: "/" });
  await isRefused("Rename", "cannot begin with a slash");
  await submit("Cancel");
  await follow("CORS");
  await press("Add rule");
  await submit("Save", { Origins: "https://app.example.com/" });
  expect(await api("GET", "s3/inputs", { cors: "" })).toContain(">https://app.example.com<");
});

test("the retry of an upload whose answer was lost says that it may have arrived", async () => {
  await openBucket("unanswered");
  await page.route(/x-key=note/, async (route) => {
    if (route.request().method() !== "PUT") return route.fallback();
    await api("PUT", "s3/unanswered", { "x-key": "note" }, "text");
    return route.abort();
  });
  await upload("Upload files", file("note", "text"));
  await press("Retry");
  await see("The earlier attempt may have arrived");
});

test("the retry of a new operator goes on after any lost answer, but takes over nobody else's", async () => {
  const loseAnswer = (path: string) =>
    page.route(
      (url) => decodeURIComponent(url.pathname).endsWith(path),
      async (route) => {
        if (route.request().method() !== "POST") return route.fallback();
        await send("POST", path, route.request().postDataJSON());
        await route.abort();
      },
    );
  async function createUnanswered(path: string) {
    await loseAnswer(path);
    await Promise.all([page.waitForEvent("requestfailed"), press("Create", dialog())]);
    await see("The server did not respond", dialog());
    await page.unrouteAll({ behavior: "wait" });
  }
  const operators = "identities/ringfort:operators";
  await signIn();
  await visit(["operators"]);
  await press("Create operator");
  await fill({ Name: "contested" });
  await createUnanswered(operators);
  await send("POST", "keys", { role: "by-policy", user: "contested", owner: "ringfort:operators" });
  await isRefused("Create", "There is already a user named contested");

  await fill({ Name: "retried" });
  await createUnanswered(operators);
  await createUnanswered("keys");
  await press("Create", dialog());
  expect(await statusFor(await shownKey())).toBe(200);
});
