import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import {
  api,
  base,
  createReader,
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
  shareLink,
  signIn,
  submit,
  visit,
} from "./browser";

const MARKUP = "<img src=x onerror=alert(1)>";
const KEYS = [
  MARKUP,
  "a#b?c&d=e",
  "100% %41%2F",
  "a+b c",
  "..",
  ".",
  "up/../down",
  "/lead//twice",
  "🦀 日本語.txt",
  " \"quoted\" 'too' ",
  "line\r\nbreak\u0001",
];

async function download() {
  const [started] = await Promise.all([page.waitForEvent("download"), press("Download")]);
  return { name: started.suggestedFilename(), content: readFileSync(await started.path(), "utf8") };
}

test("odd keys are shown, downloaded, shared, restored and deleted as they are", async () => {
  await api("PUT", "s3/names", {}, undefined, { "x-amz-bucket-object-lock-enabled": "true" });
  for (const key of KEYS) {
    await put("names", key);
    await put("names", key, "overwritten");
  }
  await signIn(setup.key);
  const links = page.getByRole("table", { name: "Objects" }).getByRole("link");
  for (const key of KEYS) {
    await visit(["buckets", "names"]);
    for (const name of key.split(/(?<=\/)/)) {
      await expect.poll(() => links.allTextContents(), { timeout: 60_000 }).toContain(name);
      await links.nth((await links.allTextContents()).indexOf(name)).click();
    }
    await press("Restore");
    await submit("Restore");
    const saved = await download();
    expect(saved.content).toBe(key);
    if (/🦀|\+/.test(key)) expect(saved.name).toBe(key);
    // No address in a browser can end in these.
    if (key !== "." && key !== "..") expect.soft(await (await fetch(await shareLink())).text()).toBe(key);
  }
  await visit(["buckets", "names"]);
  await field("Select all on this page").check();
  await press("Delete");
  await submit("Delete");
  await see("No objects here");
});

test("HTML and SVG run no script, in a preview or opened by their address", async () => {
  const objects = [
    ["page.html", "<script>alert(1)</script>", "text/html"],
    [
      "image.svg",
      '<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9" onload="alert(1)"><script>alert(2)</script></svg>',
      "image/svg+xml",
    ],
  ] as const;
  await api("PUT", "s3/active");
  await signIn(setup.key);
  for (const [key, content, type] of objects) {
    await put("active", key, content, type);
    await visit(["buckets", "active", "object"], { key });
    if (type === "text/html") expect(await field("Content").inputValue()).toBe(content);
    else await page.getByAltText(key).evaluate((image: HTMLImageElement) => image.decode());
    expect(await download()).toEqual({ name: key, content });
  }
  await Promise.all([
    page.waitForEvent("download"),
    page.evaluate((url) => location.assign(url), `${base}/admin/v1/s3/active?x-key=page.html`),
  ]);
  await page.goto(`${base}/admin/v1/s3/active?x-key=image.svg`);
  expect(await page.evaluate(() => origin)).toBe("null");
});

test("tags and the names of users and keys stay text", async () => {
  const odd = `${MARKUP} #%41+..🦀`;
  await api("PUT", "s3/tagged");
  await put("tagged", "a");
  await signIn(setup.key);
  await visit(["buckets", "tagged", "object"], { key: "a" });
  await press("Edit tags");
  await press("Add tag");
  // As on AWS, tags and user names cannot contain markup.
  await fill({ "Name of tag 1": odd });
  await press("Save");
  await page.getByTitle("InvalidTag").waitFor();
  const tag = "../a+b =日本語";
  await submit("Save", { "Name of tag 1": tag, "Value of tag 1": tag });
  await see(tag, region("Tags"));
  expect(await region("Tags").locator("dt, dd").allTextContents()).toEqual([tag, tag]);

  for (const name of ["..", "a+b=c@d"]) {
    const [id] = await createReader(name);
    await follow(name);
    await see(id);
  }
  await follow("Users");
  await press("Create user");
  await fill({ Name: odd });
  await press("Create");
  await dialog().getByRole("alert").waitFor();
  await visit(["keys"]);
  await press("Create key");
  await fill({ Name: odd });
  await press("Create");
  await submit("Done");
  await see(odd);
});
