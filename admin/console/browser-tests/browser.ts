// A fresh page for each test, and the words to drive it. compat-tests/sdks/test_console.py starts the cluster.
// Any script error, alert, breach of the content security policy or request to another host fails the test.

import { type Browser, chromium, type Locator, type Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, beforeEach, expect } from "vitest";
import { href, type Query, queryString } from "../src/lib/route";
import { startProxy } from "./proxy";

export type Key = [id: string, secret: string];

export interface Site {
  admin: string;
  s3: string;
  key: Key;
}

interface Setup {
  chromium: string;
  python: string;
  binary: string;
  folder: string;
  admin: string;
  s3: string;
  token: string;
  key: Key;
  /** The last node. */
  node: { pid: number; argv: string[] };
  freePorts: number[];
  /** Only in scenarios with single servers. */
  disks: string[];
  other: Site;
  minio: Omit<Site, "admin">;
}

export const setup: Setup = JSON.parse(process.env.CONSOLE_SETUP ?? "");
export const base = await startProxy(setup.admin);
export let page: Page;

let browser: Browser;
let incidents: string[];

beforeAll(async () => {
  browser = await chromium.launch({
    executablePath: setup.chromium,
    args: [
      "--disable-gpu",
      "--disable-quic",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
    ],
  });
});
afterAll(() => browser.close());

beforeEach(async () => {
  incidents = [];
  page = await browser.newPage({ viewport: { width: 1280, height: 800 }, reducedMotion: "reduce", locale: "en-US" });
  page.setDefaultTimeout(Number(process.env.CONSOLE_TIMEOUT_MS ?? 120_000));
  page.on("pageerror", (error) => incidents.push(String(error.stack)));
  page.on("dialog", (dialog) => {
    if (dialog.type() !== "beforeunload") incidents.push(`A script ran: ${dialog.message()}`);
    return dialog.accept();
  });
  page.on(
    "console",
    (message) =>
      page.url().includes("/console/") &&
      message.text().includes("Content Security Policy") &&
      incidents.push(message.text()),
  );
  page.on(
    "request",
    (request) => !/^(http:\/\/127\.0\.0\.1:|data:)/.test(request.url()) && incidents.push(request.url()),
  );
});

afterEach(async ({ task }) => {
  if (task.result?.state === "fail")
    console.log((await page.locator("body").innerText()).replace(/\s+/g, " ").slice(-1500));
  await page.close();
  expect(incidents).toEqual([]);
});

export const dialog = () => page.getByRole("dialog");
export const region = (name: string) => page.getByRole("region", { name, exact: true });
export const field = (label: string) => page.getByLabel(label, { exact: true });
export const see = (text: string | RegExp, within: Page | Locator = page) => within.getByText(text).first().waitFor();
export const press = (name: string, within: Page | Locator = page) =>
  within.getByRole("button", { name, exact: true }).click();
export const follow = (name: string) => page.getByRole("link", { name, exact: true }).first().click();
export const visit = (path: string[], query?: Query) => page.goto(`${base}/console/${href(path, query)}`);
export const snippet = (name: string) => page.getByRole("figure", { name, exact: true }).locator("pre").innerText();
export const countButtons = (name: string) => page.getByRole("button", { name, exact: true }).count();
export const shownKey = async (): Promise<Key> => [await snippet("access key ID"), await snippet("secret key")];

export async function fill(values: Record<string, string>) {
  for (const [label, value] of Object.entries(values)) await field(label).fill(value);
}

/** Fills in the dialog, sends it and waits for its success. */
export async function submit(button: string, values: Record<string, string> = {}) {
  await fill(values);
  await press(button, dialog());
  await dialog().waitFor({ state: "detached" });
}

export async function choose(subject: string, action: string) {
  await press(`Actions for ${subject}`);
  await page.getByRole("menuitem", { name: action }).click();
}

/** Signs in with an access key, or else with the admin token. */
export async function signIn(key?: Key) {
  if (page.url() === "about:blank") await page.goto(`${base}/console${process.env.CONSOLE_DIST ? "/" : ""}`);
  if (!key) await page.getByRole("tab", { name: "Admin token" }).click();
  await fill(key ? { "Access key ID": key[0], "Secret key": key[1] } : { Token: setup.token });
  await page.keyboard.press("Enter");
  await page.getByRole("button", { name: "Sign out" }).waitFor();
}

/** Drops the cookie, and lets the server answer the next such request as one without a session. */
export const endSessionAt = (url: RegExp) =>
  page.route(
    url,
    async (route) => {
      await page.context().clearCookies();
      const response = await fetch(`${setup.admin}/admin/v1/session`);
      await route.fulfill({ status: response.status, json: await response.json() });
    },
    { times: 1 },
  );

export async function upload(button: string, files: Parameters<Locator["setInputFiles"]>[0]) {
  const [chooser] = await Promise.all([page.waitForEvent("filechooser"), press(button)]);
  await chooser.setFiles(files);
}

export const file = (name: string, content: string | Buffer) => ({
  name,
  mimeType: "text/plain",
  buffer: Buffer.from(content),
});

export async function shareLink() {
  await press("Share");
  await press("Create link");
  const link = await snippet("link");
  await submit("Done");
  return link;
}

export async function createReader(name: string): Promise<Key> {
  await visit(["users"]);
  await press("Create user");
  await fill({ Name: name });
  await field("Permissions").selectOption("Read all buckets");
  await press("Create");
  const key = await shownKey();
  await submit("Done");
  return key;
}

/** A request that bypasses the browser, to prepare or check what is stored. */
export async function api(method: string, path: string, query: Query = {}, body?: string, headers = {}) {
  const response = await fetch(`${setup.admin}/admin/v1/${path}${queryString(query)}`, {
    method,
    body,
    headers: { authorization: `Bearer ${setup.token}`, ...headers },
  });
  const text = await response.text();
  expect(response.ok, text).toBe(true);
  return text;
}

export const put = (bucket: string, key: string, body = key, type = "text/plain") =>
  api("PUT", `s3/${bucket}`, { "x-key": key }, body, { "content-type": type });
export const get = (bucket: string, key: string) => api("GET", `s3/${bucket}`, { "x-key": key });

export async function openBucket(name: string, keys: string[] = [], headers = {}) {
  await api("PUT", `s3/${name}`, {}, undefined, headers);
  for (const key of keys) await put(name, key);
  await signIn(setup.key);
  await visit(["buckets", name]);
}

export const keysOf = async (bucket: string) => (await api("GET", `s3/${bucket}`)).match(/(?<=<Key>)[^<]+/g) ?? [];
