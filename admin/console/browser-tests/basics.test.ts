import { expect, test } from "vitest";
import {
  choose,
  createReader,
  dialog,
  field,
  file,
  fill,
  follow,
  get,
  page,
  press,
  region,
  see,
  setup,
  shareLink,
  signIn,
  submit,
  upload,
  visit,
} from "./browser";

const NAME = "<img src=x onerror=alert(1)> #%41+🦀.txt";

test("an administrator stores, shares and restores; a reader is not offered to delete, and learns why it cannot write", async () => {
  await signIn();
  await see("3 of 3", region("Is my data safe?"));
  await see("Throughput");
  await follow("Buckets");
  await press("Create bucket");
  await page.getByLabel("Keep versions").check();
  await submit("Create", { Name: "basics" });
  await upload("Upload files", file(NAME, "first"));
  await see("1 of 1 file uploaded");
  await upload("Upload files", file(NAME, "second"));
  await see("2 of 2 files uploaded");
  await press("Close uploads");
  await follow(NAME);
  expect(await field("Content").inputValue()).toBe("second");
  await press("Restore");
  await submit("Restore");
  expect(await (await fetch(await shareLink())).text()).toBe("first");

  await follow("basics");
  await choose(NAME, "Copy");
  await submit("Copy", { "To folder": "copies" });
  expect(await get("basics", `copies/${NAME}`)).toBe("first");

  const reader = await createReader("basic+reader");
  await press("Sign out");
  await signIn(reader);
  expect(await page.getByRole("link", { name: "Nodes" }).count()).toBe(0);
  await visit(["buckets", "basics"]);
  await press(`Actions for ${NAME}`);
  await page.getByRole("menuitem", { name: "Download" }).waitFor();
  expect(await page.getByRole("menuitem", { name: "Delete" }).count()).toBe(0);
  await page.keyboard.press("Escape");
  expect(await page.getByRole("button", { name: "Upload files" }).count()).toBe(0);
  await choose(NAME, "Copy");
  await fill({ "To folder": "more" });
  await press("Copy", dialog());
  await follow("Why was this denied?");
  await see(/^Denied$/, region("Decision"));

  expect(await page.evaluate(() => [localStorage.length, sessionStorage.length, document.cookie])).toEqual([0, 0, ""]);
  await page.context().clearCookies();
  await page.evaluate(() => location.assign("#/buckets/basics"));
  await signIn(setup.key);
  await see(NAME);
});
