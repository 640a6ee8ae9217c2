import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { shell } from "../src/lib/shell";
import {
  base,
  choose,
  dialog,
  field,
  file,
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
  upload,
} from "./browser";
import { inspect } from "./inspect";
import { startProxy } from "./proxy";
import { act, createTarget, replicate, sendEvents, startWebhook, storeFields } from "./services";

const SITES = {
  main: { base, key: setup.key },
  other: { base: await startProxy(setup.other.admin), key: setup.other.key },
};

async function enter(site: keyof typeof SITES, ...links: string[]) {
  await page.goto("about:blank");
  await page.context().clearCookies();
  await page.goto(`${SITES[site].base}/console/`);
  await signIn(SITES[site].key);
  for (const link of links) await follow(link);
}

test("a key is created, exported, rotated and retired", async () => {
  await enter("main", "Encryption keys");
  await press("Create key");
  await act("Create", { Name: "reports" });
  await choose("reports, generation 1", "Rotate");
  await act("Rotate");
  await press("Encrypt a bucket");
  await act("Start", { Bucket: "reports" });
  await see(/no default encryption.*with “Settings › Encryption”/, dialog());
  await submit("Done");
  await see(/^Done$/, region("Existing objects"));
  await inspect("kms");

  await press("Export keys");
  const [download] = await Promise.all([page.waitForEvent("download"), act("Download")]);
  expect(readFileSync(await download.path(), "utf8").match(/^reports:/gm)).toHaveLength(2);
  await submit("It is saved");
  await page.getByText("not exported").first().waitFor({ state: "detached" });

  await choose("all keys", "Count what needs each key");
  await act("Count");
  await see("master, generation 1", dialog());
  await submit("Done");
  await choose("reports, generation 1", "Retire");
  await act("Retire");
  await see(/^Retired$/, page.getByRole("table", { name: "Keys" }));

  await choose("master, generation 1", "Rotate");
  await act("Rotate");
  await choose("master, generation 1", "Retire");
  await press("Retire", dialog());
  await see(/use “Rewrap”.*With “Retire it even if something needs it”/, dialog());
  expect(await dialog().getByRole("alert").innerText()).not.toMatch(/ringfort|--/);
  await inspect("retire-refused");
});

test("an event that a target refuses is skipped", async () => {
  const webhook = await startWebhook("odd");
  await enter("main");
  await createTarget("uploads", webhook.url);
  await press("Test");
  await act("Test");
  await sendEvents("reports", "uploads");
  await follow("Objects");
  await upload("Upload files", file("odd.txt", "text"));
  await follow("Event targets");
  await see("reports/odd.txt");
  await inspect("targets");
  await press("Skip this event");
  await act("Skip event");
  await see("Delivering");
  await choose("uploads", "Replace");
  await field("Kind").selectOption("kafka");
  await dialog().getByText("More options").click();
  await inspect("target-form");
  await submit("Cancel");
  await choose("uploads", "Delete");
  await act("Delete target", { "Type “uploads” to confirm": "uploads" });
  await see("No targets");
});

test("the command of a new tier does the same", async () => {
  await enter("main", "Tiers");
  await press("Create tier");
  await fill({ ...storeFields(setup.other), "Bucket there": "cold", "Folder in it": "site-a" });
  await inspect("tier-form");
  const command = await act("Create");
  await see("In use", region("GLACIER_IR"));
  await inspect("tiers");
  await choose("GLACIER_IR", "Delete");
  await act("Delete tier");
  await see("No tiers");

  writeFileSync(`${setup.folder}/SECRET_FILE`, setup.other.key[1]);
  const at = `--data ${shell(setup.disks[0] ?? "")} --admin-endpoint ${setup.admin}`;
  execFileSync("sh", ["-c", `${command.replace("ringfort", shell(setup.binary))} ${at}`], { cwd: setup.folder });
  await page.reload();
  await see("cold/site-a/", region("GLACIER_IR"));
});

test("a bucket is handed over, and taken back", async () => {
  const confirmation = { "Type “photos” to confirm": "photos" };
  await enter("main");
  await replicate("photos");
  await choose("dr/photos", "Compare all keys");
  await act("Compare");
  await see("1 key compared, 0 missing or different");

  await enter("other", "Replication");
  await press("Create remote");
  await act("Create", { Name: "main", ...storeFields(setup) });
  await follow("photos");
  await press("Stand by");
  await act("Stand by", { "The leader’s remote": "main" });
  await see(/^Follower$/);

  await enter("main", "Replication");
  await inspect("replication");
  await follow("photos");
  await inspect("replication-bucket");
  await press("Hand over");
  await act("Hand over", confirmation);
  await see("Point the clients at dr/photos");
  await submit("Done");
  await press("Take over");
  await inspect("take-over");
  await act("Take over", confirmation);
  await see(/^Leader$/);
});

test("one of two rules is removed", async () => {
  await enter("main");
  for (const prefix of ["a/", "b/"]) {
    await follow("Replication");
    await press("Replicate a bucket");
    await dialog().getByText("More options").click();
    await act("Replicate", { Bucket: "reports", "Only keys that start with": prefix });
  }
  await see('this covers only objects under "a/", and objects under "b/"');
  await choose("dr/reports", 'Remove the rule for objects under "a/"');
  await submit("Remove");
  await see(/this covers only objects under "b\/"$/);
  await choose("dr/reports", "Stop replicating");
  await act("Stop replicating");
});

test("one site follows another", async () => {
  await enter("other", "Replication");
  await press("Follow a site");
  await field("Users, keys and buckets that only this site has").selectOption("keep");
  await act("Create invitation");
  const Invitation = await snippet("invitation");

  await enter("main", "Replication");
  await press("Schedule snapshots");
  await act("Save", { "Snapshots to keep": "9" });
  await see("keeping 9", region("Second site"));
  await press("Lead a site");
  await act("Pair the sites", {
    Invitation,
    "The other site’s address": setup.other.s3,
    "This site’s address": setup.s3,
    "Buckets to leave out": "photos, tmp-*",
  });
  await see("This site leads", region("Second site"));
  await see("To peer-site/reports");
  await inspect("site");
  // A schedule that exists stays, and a change of the options keeps the others.
  await see("keeping 9", region("Second site"));
  await choose("the second site", "Change options");
  await see("--version-deletes", dialog());
  await act("Save");
  await see("photos, tmp-*", region("Second site"));
  await choose("the second site", "End the pairing");
  await act("End pairing", { "Type “end” to confirm": "end" });
  await see("Lead a site");
});
