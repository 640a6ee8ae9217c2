import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import {
  api,
  choose,
  dialog,
  field,
  fill,
  follow,
  openBucket,
  page,
  press,
  put,
  region,
  see,
  signIn,
  snippet,
  submit,
  visit,
} from "./browser";
import { inspect } from "./inspect";

const header = () => page.locator("main header").first();

test("tags, the website and the public access block are stored, and routing rules stay", async () => {
  await openBucket("home", [], { "x-amz-bucket-object-lock-enabled": "true" });
  const rules =
    "<RoutingRules><RoutingRule><Condition><KeyPrefixEquals>old/</KeyPrefixEquals></Condition>" +
    "<Redirect><ReplaceKeyPrefixWith></ReplaceKeyPrefixWith></Redirect></RoutingRule></RoutingRules>";
  const site = `<WebsiteConfiguration><IndexDocument><Suffix>start</Suffix></IndexDocument>${rules}</WebsiteConfiguration>`;
  await api("PUT", "s3/home", { website: "" }, site);
  const before = await api("GET", "s3/home", { website: "" });
  await follow("Settings");
  await press("Edit tags");
  await press("Add tag");
  await submit("Save", { "Name of tag 1": "team", "Value of tag 1": "web" });
  expect(await api("GET", "s3/home", { tagging: "" })).toContain("<Value>web</Value>");

  await page.reload();
  await press("Edit", region("Website"));
  await inspect("website");
  await submit("Save", { "Index page": "index.html" });
  expect(await api("GET", "s3/home", { website: "" })).toBe(before.replace("start", "index.html"));
  for (const trait of ["Versioned", "Object lock", "Website"]) await see(trait, header());
  await inspect("settings");
  await press("Edit", region("Website"));
  await field("Visitors get").selectOption("redirect");
  await see("This deletes 1 routing rule");
  await submit("Save", { Host: "a.example" });
  await see("a.example", region("Website"));
  await press("Edit", region("Website"));
  await field("Visitors get").selectOption("off");
  await submit("Save");
  await see("Off", region("Website"));

  await follow("Policy");
  await press("Edit", region("Public access block"));
  await page.getByLabel("Refuse public policies").check();
  await inspect("public-access-block");
  await submit("Save");
  await inspect("policy");
  await press("Make public");
  await fill({ "Type “home” to confirm": "home" });
  await press("Make public", dialog());
  await dialog().getByRole("alert").waitFor();
});

test("a rule sends events to a webhook, and editing it keeps what the form does not offer", async () => {
  let received = "";
  const hook = createServer(async (request, response) => {
    for await (const chunk of request) received += chunk;
    response.end();
  });
  await once(hook.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void hook.close().closeAllConnections());
  const definition = { url: `http://127.0.0.1:${(hook.address() as AddressInfo).port}/` };
  await api("PUT", "targets/hook", {}, JSON.stringify({ definition, all_accounts: true }), {
    "content-type": "application/json",
  });

  await openBucket("news");
  await follow("Events");
  await press("Add rule");
  await fill({ Target: "missing", "Keys that start with": "in/" });
  await press("Save");
  await dialog().getByRole("alert").waitFor();
  await inspect("event-rule");
  await submit("Save", { Target: "hook" });
  await see("Sends events", header());
  await inspect("events");
  await put("news", "in/story");
  await expect.poll(() => received, { timeout: 120_000 }).toContain("story");

  const topic =
    "<NotificationConfiguration><TopicConfiguration><Id>own</Id><Topic>arn:aws:sns:::hook</Topic>" +
    "<Event>s3:ObjectCreated:Copy</Event></TopicConfiguration></NotificationConfiguration>";
  await api("PUT", "s3/news", { notification: "" }, topic);
  const before = await api("GET", "s3/news", { notification: "" });
  await page.reload();
  await choose("hook", "Edit");
  await submit("Save");
  expect(await api("GET", "s3/news", { notification: "" })).toBe(before);
  await choose("hook", "Delete");
  await submit("Delete rule");
  await see("No event rules");
});

test("a bucket's default cannot name a missing key, which the dialog offers to create", async () => {
  await api("PUT", "s3/sealed");
  await signIn();
  await visit(["buckets", "sealed", "settings"]);
  await press("Edit", region("Encryption"));
  await field("Method").selectOption("aws:kms");
  await fill({ "KMS key": "fresh" });
  await press("Save");
  await see("every upload would fail");
  await page.getByLabel("Create the key “fresh”").check();
  await submit("Save");
  await put("sealed", "first");

  // The command line reads no fractions.
  await press("Edit", region("Usage and quota"));
  await fill({ Size: "1.5 GiB" });
  await expect.poll(() => snippet("equivalent command")).toContain("--bytes 1536MiB");
});
