// compat-tests/sdks/test_console_people.py runs these one at a time, and uses the key that a person has made.

import { writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { choose, fill, follow, page, press, region, see, setup, shownKey, signIn, submit, visit } from "./browser";
import { inspect } from "./inspect";

const { step, login, password, issuer, link, keyFile } = JSON.parse(process.env.CONSOLE_PERSON ?? "");

/** Without the proxy, whose port changes: a provider wants to know the console's address. */
async function signInAsPerson() {
  await page.goto(`${setup.admin}/console/`);
  if (!issuer) {
    await fill({ "User name": login, Password: password });
    if (step === "key") await inspect("directory-sign-in");
    return press("Sign in");
  }
  await press(`Continue with ${issuer.replace("http://", "")}`);
  await page.locator("#username").fill(login);
  await page.locator("#password").fill(password);
  await page.keyboard.press("Enter");
}

async function arrive() {
  if (issuer) await page.getByRole("button", { name: "Continue" }).click();
  await see(login, page.locator(".identity"));
}

async function createKey() {
  await press("Create key");
  await press("Create");
  const key = await shownKey();
  await submit("Done");
  return key;
}

test.runIf(step === "key")("a person signs in, finds every page whole, and manages their keys", async () => {
  await signInAsPerson();
  await arrive();
  await page.getByRole("link", { name: "Access keys" }).waitFor();
  const links = await page.getByRole("navigation", { name: "Main" }).getByRole("link").allInnerTexts();
  expect(links).toEqual(["Buckets", "Connect", "Access keys", "Why denied?"]);
  for (const name of links) {
    await follow(name);
    await page.getByRole("heading", { level: 1, name: name.split(" ")[0] }).waitFor();
    await page.getByRole("status", { name: "Loading" }).first().waitFor({ state: "detached" });
    expect(await page.getByRole("alert").allInnerTexts(), name).toEqual([]);
  }
  await follow("Access keys");
  const [spare] = await createKey();
  await choose(spare, "Delete");
  await submit("Delete key");
  await see("None.");
  writeFileSync(keyFile, JSON.stringify(await createKey()));
  await see("The keys work until");
  await inspect("own-keys");
});

test.runIf(step === "again")("a person signs in again", async () => {
  await signInAsPerson();
  await arrive();
});

test.runIf(step === "refused")("a person who was disabled cannot sign in", async () => {
  await signInAsPerson();
  await see(issuer ? "Authentication error" : "The name or the password is wrong");
  expect((await page.request.get(`${setup.admin}/admin/v1/session`)).status()).toBe(401);
});

test.runIf(step === "administer")("an administrator sees the person, and changes a link", async () => {
  await visit([]);
  if (!issuer) await page.getByRole("tab", { name: "Directory" }).waitFor();
  await signIn();
  await visit(["users"]);
  await see(login, page.getByRole("table"));
  await inspect("people");
  await page.getByRole("table").getByRole("link").click();
  await see("The keys work until", region("Person"));
  await inspect("person");
  await follow("writers");
  await see("Through a link");
  await press(`Unlink ${link}`);
  await submit("Unlink");
  await see("None.", region("Users"));
  await press("Add link");
  await submit("Link", { Link: link });
  await see("Through a link");
  await inspect("linked-group");
  await visit(["groups"]);
  await see(link);
  await inspect("linked-groups");
});
