import { spawn } from "node:child_process";
import { expect, onTestFinished, test } from "vitest";
import { shell } from "../src/lib/shell";
import { api, choose, fill, follow, press, region, see, setup, signIn, snippet, submit } from "./browser";
import { inspect } from "./inspect";

test("a node joins by the shown command, gets data after its plan, is drained and removed", async () => {
  const [port, adminPort] = setup.freePorts;
  await signIn();
  await follow("Nodes");
  await press("Add node");
  await fill({ Name: "n4", Address: `127.0.0.1:${port}`, "Data folder": `${setup.folder}/new node` });
  await press("Create join command");
  const command = (await snippet("command")).replace("ringfort", shell(setup.binary));
  const node = spawn("sh", ["-c", `exec ${command} --admin-listen 127.0.0.1:${adminPort}`], { stdio: "inherit" });
  onTestFinished(() => void node.kill("SIGKILL"));
  await submit("Done");

  await press("Use", region("n4"));
  await see("0 →");
  expect(await api("GET", "layout")).toContain('"weight_bytes":0');
  await inspect("plan");
  await submit("Apply");
  await see(/^192$/, region("n4"));
  await region("Moving data").waitFor({ state: "detached" });
  await press("Drain", region("n4"));
  await see("→ 0");
  await submit("Apply");
  await see("Unused", region("n4"));
  await choose("n4", "Remove");
  await submit("Apply");
  await region("n4").waitFor({ state: "detached" });
});
