import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { EXAMPLE_POLICY } from "../src/policy/documents";
import { api, field, file, fill, follow, page, press, put, see, signIn, submit, upload, visit } from "./browser";
import { inspect } from "./inspect";

async function inspectLink(name: string) {
  await follow(name);
  await inspect(name.replace(/\W+/g, "-"));
  expect(await page.getByRole("alert").allInnerTexts()).toEqual([]);
}

test("signing in and the cluster", async () => {
  await visit([]);
  await see("Secret key");
  await inspect("sign-in");
  await signIn();
  for (const name of ["Overview", "Nodes", "Jobs", "Connect"]) await inspectLink(name);
  await follow("Jobs");
  await page.getByText("of routine work").click();
  // A job without a title shows its internal name.
  const titles = await page.getByRole("table", { name: "Jobs" }).locator("td:first-child").allInnerTexts();
  expect(titles.filter((title) => /^[a-z]/.test(title))).toEqual([]);
});

// The scenarios `services` and `operator` inspect these pages in use.
test("data services that are not set up", async () => {
  await signIn();
  for (const name of ["Encryption keys", "Event targets", "Replication", "Tiers", "Moving in"]) await inspectLink(name);
});

test("buckets and objects", async () => {
  await api("PUT", "s3/design", {}, undefined, { "x-amz-bucket-object-lock-enabled": "true" });
  for (const key of ["drafts/a", "photos/b", "logo.svg", "README.md", `${"a_long_name_".repeat(8)}.csv`])
    await put("design", key, key.repeat(900));
  await put("design", "logo.svg", readFileSync("src/shell/logo.svg", "utf8"), "image/svg+xml");
  await signIn();
  await inspectLink("Buckets");
  await follow("design");
  await field("Select drafts/").check();
  await page.route(/x-key=report/, (route) => route.abort());
  await upload("Upload files", file("report.txt", "text"));
  await see("Failed");
  await inspect("objects");
  await press("Close uploads");
  await press("Delete");
  await inspect("delete");
  await submit("Cancel");
  await inspectLink("logo.svg");
  await follow("design");
  for (const name of ["Snapshots", "Usage", "Settings", "Events", "CORS"]) await inspectLink(name);
  await follow("Policy");
  await fill({ "Policy document": EXAMPLE_POLICY });
  await see(/Line \d+, column/);
  await inspect("bucket-policy");
  await follow("Lifecycle");
  await press("Add rule");
  await fill({ Name: "drafts", Prefix: "drafts/", Objects: "30" });
  await inspect("lifecycle-rule");
  await press("Preview");
  await submit("Save");
  await see("Preview");
  await page.setViewportSize({ width: 375, height: 800 });
  expect((await page.getByRole("table", { name: "Rules" }).boundingBox())?.width).toBeGreaterThan(500);
  await inspect("lifecycle");
  await visit(["buckets", "missing"]);
  await inspect("failed");
});

test("access", async () => {
  await signIn();
  for (const [section, noun, Name] of [
    ["Users", "user", "alice"],
    ["Groups", "group", "designers"],
    ["Roles", "role", "deploy"],
    ["Policies", "policy", "reports"],
  ] as const) {
    await follow(section);
    await press(`Create ${noun}`);
    if (noun !== "policy") await field("Permissions").selectOption("Read all buckets");
    await fill({ Name });
    await press("Create");
    if (noun === "user") {
      await see("Your new access key");
      await inspect("new-key");
      await submit("Done");
    }
    await inspectLink(Name);
    await inspectLink(section);
  }
  await inspectLink("Access keys");
  await visit(["explain"], {
    who: "user",
    name: "alice",
    action: "s3:DeleteObject",
    bucket: "design",
    key: "logo.svg",
  });
  await inspect("explain");
});
