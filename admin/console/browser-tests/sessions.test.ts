import { writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { api, endSessionAt, get, page, press, see, setup, signIn, upload, visit } from "./browser";
import { inspect } from "./inspect";

const LARGE = "x".repeat(9 * 2 ** 20);

async function interruptUploads(bucket: string) {
  await api("PUT", `s3/${bucket}`);
  await signIn(setup.key);
  await visit(["buckets", bucket]);
  await endSessionAt(/partNumber=2/);
  writeFileSync(`${setup.folder}/large`, LARGE);
  await upload("Upload files", `${setup.folder}/large`);
  await see("to continue 1 upload");
}

test("an upload waits for its owner to sign in again", async () => {
  await interruptUploads("resumed");
  await inspect("session-ended");
  await signIn(setup.key);
  await see("1 of 1 file uploaded");
  expect((await get("resumed", "large")) === LARGE).toBe(true);
  expect(await api("GET", "s3/resumed", { uploads: "" })).not.toContain("<Upload>");
});

test("an upload does not continue as someone else", async () => {
  await interruptUploads("dropped");
  // Playwright can report a large request long after it began, so the page itself takes note.
  const requests = await page.evaluateHandle(() => {
    const urls: string[] = [];
    XMLHttpRequest.prototype.open = new Proxy(XMLHttpRequest.prototype.open, {
      apply: (open, request, words) => urls.push(words[1]) && Reflect.apply(open, request, words),
    });
    return urls;
  });
  await signIn();
  await see("cancelled their 1 upload");
  await see("No objects here");
  expect((await requests.jsonValue()).join()).toMatch(/^(?!.*x-key=large).*list-type/);
});

test("if the cluster cannot check a session, the page says why, and offers to end it or to use the token", async () => {
  await signIn(setup.key);
  const json = { code: "Unavailable", message: "the cluster cannot look up access keys now" };
  await page.route(/\/session$/, async (route) => {
    const { cookie } = await route.request().allHeaders();
    if (!cookie) return route.continue();
    if (route.request().method() === "DELETE") await page.context().clearCookies();
    return route.fulfill({ status: 503, json });
  });
  await page.reload();
  await see("cannot look up access keys");
  await inspect("no-quorum");
  await press("End this session");
  await see("This browser is signed out");
  await page.unrouteAll();
  await signIn();
});
