import { spawn } from "node:child_process";
import type { Route } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { shell } from "../src/lib/shell";
import {
  api,
  choose,
  dialog,
  field,
  fill,
  follow,
  page,
  press,
  region,
  see,
  setup,
  signIn,
  snippet,
  submit,
} from "./browser";
import { inspect } from "./inspect";
import { send } from "./steps";

test("a node joins by the shown command, gets data after its plan, and takes the place of a member of the control set", async () => {
  const [port, adminPort] = setup.freePorts;
  await signIn();
  await follow("Nodes");
  await press("Add node");
  await fill({ Name: "n1", Address: "not an address" });
  await press("Create join command");
  await see("This name is taken");
  await see("Enter a host and a port");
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
  await api("POST", "layout/changes", {}, '{"changes": ["pause"]}', { "content-type": "application/json" });
  await press("Drain", region("n2"));
  await see("→ 0");
  let applied = 0;
  page.on("request", (request) => (applied += Number(request.url().endsWith("/layout/changes"))));
  await dialog().getByRole("button", { name: "Apply" }).dblclick();
  await dialog().waitFor({ state: "detached" });
  expect(applied).toBe(1);
  const moves = region("Rebalancing is paused");
  await see(/^192 partitions still to move/, moves);
  expect(await moves.getByRole("progressbar").getAttribute("aria-valuenow")).toBe("0");
  // A real move is over too soon to reload during it.
  const halfDone = async (route: Route) =>
    route.fulfill({ json: { ...(await send("POST", "layout/plan", { changes: [] })), replicas_moved: 192 } });
  await page.route("**/layout/plan", halfDone);
  await page.reload();
  expect(await moves.getByRole("progressbar").getAttribute("aria-valuetext")).toBe("50%");
  await page.unrouteAll({ behavior: "wait" });
  await press("Resume", moves);
  await submit("Resume");
  await see("Unused", region("n2"));
  expect((await send("POST", "layout/plan", { changes: [] })).replicas_moved).toBeGreaterThan(0);
  await choose("n2", "Remove");
  await see(/The control set becomes .*n4/);
  await see("Stop it afterwards");
  await submit("Apply");
  await region("n2").waitFor({ state: "detached" });
  await see("in the control set", region("n4"));
});

test("the loss of one of three nodes says what is at risk, as the doctor does", async () => {
  // The end of the previous test has killed n4.
  await signIn();
  await follow("Overview");
  const findings = region("Findings").locator(".notice", { hasText: /Problem.*n4/ });
  await see("At risk:", findings);

  await follow("Nodes");
  await press("Give up n4");
  await see("This holds once the change is done, with all nodes up.", dialog());
  await submit("Apply");
  // The nodes of this cluster serve no S3.
  const session = { ...JSON.parse(await api("GET", "session")), s3_port: 9000 };
  await page.route("**/admin/v1/session", (route) => route.fulfill({ json: session }));
  await page.reload();
  await press("Join its replacement");
  expect(await field("S3 port").inputValue()).toBe(":9000");
});
