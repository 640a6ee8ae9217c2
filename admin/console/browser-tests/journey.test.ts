import { spawn } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { appendFileSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import {
  createReader,
  file,
  follow,
  get,
  page,
  press,
  put,
  region,
  see,
  setup,
  shareLink,
  signIn,
  submit,
  upload,
  visit,
} from "./browser";
import { inspect } from "./inspect";

function writeLargeFile(path: string): string {
  const hash = createHash("sha256");
  for (let mib = 0; mib < 500; mib++) {
    const block = randomBytes(2 ** 20);
    hash.update(block);
    appendFileSync(path, block);
  }
  onTestFinished(() => rmSync(path));
  return hash.digest("hex");
}

test("from the first bucket to a refused delete", async () => {
  page.setDefaultTimeout(600_000);
  const digest = writeLargeFile(`${setup.folder}/film.bin`);
  mkdirSync(`${setup.folder}/notes/old`, { recursive: true });
  for (const name of ["plan.txt", "old/idea.txt"]) writeFileSync(`${setup.folder}/notes/${name}`, name);

  await signIn(setup.key);
  await press("Create bucket");
  await page.getByLabel("Keep versions").check();
  await submit("Create", { Name: "journey" });
  await upload("Upload folder", `${setup.folder}/notes`);
  await upload("Upload files", `${setup.folder}/film.bin`);
  await see("3 of 3 files uploaded");
  await press("Close uploads");
  expect(await get("journey", "notes/old/idea.txt")).toBe("old/idea.txt");
  await follow("film.bin");
  const hash = createHash("sha256");
  await (await fetch(await shareLink())).body?.pipeTo(
    new WritableStream({ write: (chunk) => void hash.update(chunk) }),
  );
  expect(hash.digest("hex")).toBe(digest);

  await visit(["buckets", "journey"], { prefix: "notes/" });
  await upload("Upload files", file("plan.txt", "a mistake"));
  await press("Close uploads");
  await follow("plan.txt");
  await press("Restore");
  await submit("Restore");

  const reader = await createReader("visitor");
  await press("Sign out");
  await signIn(reader);
  await visit(["buckets", "journey", "object"], { key: "notes/plan.txt" });
  await page.getByRole("button", { name: "Download" }).waitFor();
  expect(await page.getByRole("button", { name: /^(Delete|Restore|Edit tags)/ }).count()).toBe(0);
  expect(await get("journey", "notes/plan.txt")).toBe("plan.txt");
});

test("a stopped node shows without a reload, and so does its healing", async () => {
  page.setDefaultTimeout(300_000);
  const node = page.getByRole("listitem", { name: "n3" });
  // All nodes of this cluster run on one device.
  const healthy = "No problems, but no disk may fail";
  await signIn();
  await see(healthy);
  await see(/share a machine/);
  process.kill(setup.node.pid, "SIGKILL");
  await see("Down", node);
  await see(/^Node n3 is down/, region("Is my data safe?"));
  await see("n3", region("Findings"));
  await put("journey", "written meanwhile");
  await inspect("node-down");
  await follow("Go to Nodes");
  await see("Replace n3, if it is lost");
  await inspect("dead-node");
  await follow("Overview");

  const restarted = spawn(setup.binary, setup.node.argv.slice(1), { stdio: "ignore" });
  onTestFinished(async () => void (restarted.kill("SIGKILL") && (await once(restarted, "exit"))));
  await see(/^Up$/, node);
  await see(healthy);

  await page.route("**/admin/v1/**", (route) => route.abort());
  await see("The state of your data is unknown");
  expect(await page.getByText(healthy).count()).toBe(0);
});
