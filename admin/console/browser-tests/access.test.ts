import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { EXAMPLE_POLICY } from "../src/policy/documents";
import {
  api,
  choose,
  createReader,
  field,
  file,
  fill,
  follow,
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

async function create(section: string, noun: string, Name: string) {
  await follow(section);
  await press(`Create ${noun}`);
  await submit("Create", { Name });
  await follow(Name);
}

async function remove(noun: string) {
  await press(`Delete ${noun}`);
  await submit(`Delete ${noun}`);
}

test("a policy reaches a user through a group, and all can be deleted again", async () => {
  await api("PUT", "s3/my-bucket");
  await signIn(setup.key);
  await createReader("ann");
  await create("Policies", "policy", "writing");
  // One more than IAM keeps.
  for (const version of [2, 3, 4, 5, 6]) {
    await fill({ "Policy document": EXAMPLE_POLICY.replace("GetObject", "PutObject").replace("/*", `/${version}/*`) });
    await press("Save policy");
    await see("Policy saved");
    await page.reload();
  }
  await create("Groups", "group", "staff");
  await press("Attach");
  await field("Policy").selectOption("writing");
  await submit("Attach");
  await press("Add user");
  await submit("Add", { User: "ann" });
  await follow("Why denied?");
  await field("Who").selectOption("user");
  await fill({ "User name": "ann", Action: "s3:PutObject", Bucket: "my-bucket", "Object key": "6/a" });
  await press("Explain");
  await see(/^Allowed$/, region("Decision"));

  await create("Roles", "role", "backup");
  expect(JSON.parse(await field("Trust policy").inputValue())).toHaveProperty("Statement");
  await remove("role");
  await visit(["users", "ann"]);
  await press("Add");
  await submit("Save", { Name: "extra" });
  await choose("extra", "Edit");
  expect(await field("Policy document").inputValue()).toBe(EXAMPLE_POLICY);
  await submit("Cancel");
  await remove("user");
  await visit(["groups", "staff"]);
  await remove("group");
  await follow("Policies");
  await follow("writing");
  await remove("policy");
  expect(await api("GET", "identities/root")).not.toMatch(/"(ann|staff|writing)"/);
});

test("the lines for a new key work until it is disabled", async () => {
  await signIn(setup.key);
  await follow("Access keys");
  await press("Create key");
  await fill({ Name: "script" });
  await press("Create");
  const id = await snippet("access key ID");
  await page.getByRole("tab", { name: "boto3" }).click();
  const script = await snippet("lines for boto3");
  const run = () => execFileSync(setup.python, ["-c", script], { stdio: "pipe" });
  run();
  await submit("Done");
  await choose(id, "Disable");
  await submit("Disable");
  expect(run).toThrow("InvalidAccessKeyId");
  await choose(id, "Delete");
  await submit("Delete key");
  expect(await api("GET", "keys")).not.toContain(id);
});

test("the admin token acts in the chosen account", async () => {
  const first = '{"role": "admin", "owner": "tenant", "new_account": true}';
  await api("POST", "keys", {}, first, { "content-type": "application/json" });
  await signIn();
  await follow("Buckets");
  await field("Account").selectOption("tenant");
  await page.waitForURL(/account=tenant/);
  await press("Create bucket");
  await submit("Create", { Name: "rented" });
  expect(JSON.parse(await api("GET", "buckets/rented")).owner).toBe("tenant");
});

test("another account's bucket is never taken for one's own", async () => {
  const json = { "content-type": "application/json" };
  await api("POST", "keys", {}, '{"role": "admin", "owner": "neighbour", "new_account": true}', json);
  await api("PUT", "s3/next-door", { "x-account": "neighbour" });
  await signIn();
  await follow("Buckets");
  await press("Create bucket");
  await field("Name").fill("next-door");
  await press("Create");
  await page.getByRole("alert").getByText("not available").waitFor();
  await page.keyboard.press("Escape");
  await press("Open by name");
  await submit("Open", { "Bucket or folder": "next-door" });
  await page.getByText("Belongs to neighbour").waitFor();
  await follow("Switch to neighbour");
  await page.getByText("No objects here").waitFor();
});

test("a read-only operator sees the cluster and cannot change it", async () => {
  const key = JSON.parse(
    execFileSync(
      setup.binary,
      [
        "operator",
        "add",
        "watcher",
        "--read-only",
        "--json",
        "--admin-endpoint",
        setup.admin,
        "--admin-token",
        setup.token,
      ],
      { encoding: "utf8" },
    ),
  );
  await signIn([key.access_key, key.secret_key]);
  await follow("Nodes");
  await see("n2");
  expect(await page.getByRole("button", { name: /^Actions for|^Add/ }).count()).toBe(0);
});

test("a user of one bucket can write there, and is offered nothing else", async () => {
  await api("PUT", "s3/only");
  await signIn(setup.key);
  await visit(["users"]);
  await press("Create user");
  await field("Permissions").selectOption("Read and write one bucket");
  await fill({ Name: "app", Bucket: "*" });
  await press("Create");
  await see("Enter the name of one bucket");
  await fill({ Bucket: "only" });
  await field("Bucket").blur();
  await press("Create");
  const key = await shownKey();
  await submit("Done");
  await press("Sign out");
  await signIn(key);
  await follow("only");
  await upload("Upload files", file("note.txt", "hello"));
  await see("1 of 1 file uploaded");
  await follow("note.txt");
  await see("5 bytes");
  await region("Uploads").waitFor({ state: "detached" });
  await region("Tags").waitFor();
  expect(await page.getByRole("link", { name: "Access keys" }).count()).toBe(0);
});
