// Steps that several scenarios share.

import { spawn } from "node:child_process";
import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { expect, onTestFinished } from "vitest";
import { api, choose, dialog, follow, type Key, page, press, see, setup, submit, visit } from "./browser";
import { inspect } from "./inspect";

export const send = async (method: string, path: string, body: object) =>
  JSON.parse(await api(method, path, {}, JSON.stringify(body), { "content-type": "application/json" }));

/** Creates a user with this inline policy, and returns a key of theirs. */
export async function userWithPolicy(user: string, document: string, owner = "root"): Promise<Key> {
  await send("POST", `identities/${owner}`, { change: "create-user", name: user });
  await send("POST", `identities/${owner}`, { change: "set-user-policy", user, name: "own", document });
  const key = await send("POST", "keys", { role: "by-policy", user, owner });
  return [key.access_key, key.secret_key];
}

export async function takeSnapshot(bucket: string, Name = "before") {
  await visit(["buckets", bucket]);
  await follow("Snapshots");
  await press("Take snapshot");
  await submit("Take snapshot", { Name });
  await page.getByRole("link", { name: Name, exact: true }).waitFor();
  await page.getByText("Settling").waitFor({ state: "detached" });
}

/** `folder` ends in a slash, and the snapshot shows it. */
export async function deleteFolderAndBringBack(bucket: string, folder: string, snapshot = "before") {
  const row = page.getByRole("link", { name: folder, exact: true });
  await visit(["buckets", bucket]);
  await choose(folder, "Delete");
  await submit("Delete");
  await row.waitFor({ state: "detached" });
  await follow("Snapshots");
  await follow(snapshot);
  await choose(folder, "Restore");
  await see("Comes back", dialog());
  await inspect("restore-preview");
  await press("Restore", dialog());
  await see("To undo this", dialog());
  await submit("Done");
  await follow("Objects");
  await row.waitFor();
}

const isRunning = (pid: number) => {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
};

/** Takes a data folder from the running process `setup.node`, and follows the console's steps. */
export async function loseAndReplaceDisk(folder: string) {
  const {
    pid,
    argv: [program = "", ...words],
  } = setup.node;
  renameSync(folder, `${folder}-lost`);
  await follow("Overview");
  await follow("Go to Nodes");
  await see("touch FOLDER/new-disk");
  await inspect("dead-disk");

  process.kill(pid, "SIGKILL");
  const answers = () => fetch(`${setup.admin}/health/live`).then(Boolean, () => false);
  await expect.poll(async () => isRunning(pid) && (await answers()), { timeout: 60_000 }).toBe(false);
  mkdirSync(folder, { recursive: true });
  writeFileSync(`${folder}/new-disk`, "");
  const restarted = spawn(program, words, { stdio: "ignore" });
  onTestFinished(() => void restarted.kill("SIGKILL"));

  await page.getByRole("button", { name: "Remove the old disk" }).click({ timeout: 600_000 });
  await submit("Apply");
  await page.getByText("is no longer needed").waitFor({ state: "detached" });
  await follow("Overview");
  await see(/Your data is safe|No problems/);
}
