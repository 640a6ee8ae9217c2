// The words of the scenarios that work with other systems.

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { expect, onTestFinished } from "vitest";
import { shell } from "../src/lib/shell";
import { dialog, fill, follow, page, press, type Site, see, setup, snippet, submit } from "./browser";

/** Sends an action's dialog, once its command has proved free of secrets and known to the command line. */
export async function act(button: string, values: Record<string, string> = {}) {
  await fill(values);
  const command = await snippet("equivalent command");
  for (const input of await dialog().locator("input[type=password]").all()) {
    const secret = await input.inputValue();
    if (secret) expect(command).not.toContain(secret);
  }
  execFileSync("sh", ["-c", `${command.replace("ringfort ", `${shell(setup.binary)} `)} --help`]);
  const sent = await dialog().getByRole("figure", { name: "equivalent command" }).elementHandle();
  await press(button, dialog());
  const hasEnded = (it: Element | null) => !it?.isConnected || document.querySelector("[role=dialog] [role=alert]");
  await page.waitForFunction(hasEnded, sent);
  expect(await dialog().getByRole("alert").allInnerTexts()).toEqual([]);
  return command;
}

export const storeFields = ({ s3, key }: Omit<Site, "admin">) => ({
  Address: s3,
  "Access key": key[0],
  "Secret key": key[1],
});

/** A webhook that refuses the events which contain `refused`. */
export async function startWebhook(refused?: string) {
  const events: string[] = [];
  const server = createServer(async (request, response) => {
    const body = await text(request);
    const isRefused = refused !== undefined && body.includes(refused);
    if (!isRefused) events.push(body);
    response.writeHead(isRefused ? 400 : 200).end();
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  onTestFinished(() => void server.close());
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/secret-path`,
    expectEvent: (key: string) => expect.poll(() => events.join(), { timeout: 120_000 }).toContain(key),
  };
}

export async function createTarget(Name: string, Address: string) {
  await follow("Event targets");
  await press("Create target");
  expect(await act("Create", { Name, Address })).not.toContain("secret-path");
  expect(await snippet("signing secret")).toMatch(/^whsec_/);
  await submit("Done");
}

export async function sendEvents(bucket: string, Target: string) {
  await follow("Buckets");
  await follow(bucket);
  await follow("Events");
  await press("Add rule");
  await submit("Save", { Target });
}

/** With the first remote, which is the other site. */
export async function replicate(Bucket: string) {
  await follow("Replication");
  await press("Replicate a bucket");
  await act("Create", { Name: "dr", ...storeFields(setup.other) });
  await act("Replicate", { Bucket });
  await press("Check");
  await act("Check");
  await see(new RegExp(`to dr/${Bucket}: everything before .* has arrived`), dialog());
  await submit("Done");
}
