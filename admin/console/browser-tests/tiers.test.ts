import { expect, test } from "vitest";
import { api, choose, fill, follow, page, press, region, see, signIn, submit, visit } from "./browser";
import { inspect } from "./inspect";

test("an object in a tier is restored, and the tier comes home", async () => {
  await signIn();
  await visit(["buckets", "photos"]);
  await follow("old");
  await see("None", region("Tier"));
  await press("Restore a copy");
  await submit("Save", { "Days to keep it": "3" });
  await see(/Being restored|Until /, region("Tier"));
  await inspect("tiered object");

  await follow("Tiers");
  await see("In use", region("GLACIER_IR"));
  await choose("GLACIER_IR", "Bring home");
  await submit("Bring home");
  await see(/Coming home|^Home$/, region("GLACIER_IR"));
});

test("a rule's transitions are added, kept and removed", async () => {
  const row = (number: number) => page.getByRole("group", { name: `Transition ${number}`, exact: true });
  const stored = () => api("GET", "s3/aging", { lifecycle: "" });
  async function add(number: number, kind: string, storageClass: string, values: Record<string, string>) {
    await press("Add transition");
    await row(number).getByLabel("Move", { exact: true }).selectOption(kind);
    await row(number).getByLabel("To storage class").selectOption({ label: storageClass });
    for (const [label, value] of Object.entries(values)) await row(number).getByLabel(label).fill(value);
  }
  async function save() {
    await press("Preview");
    await submit("Save");
  }
  await api("PUT", "s3/aging");
  await signIn();
  await visit(["buckets", "aging", "lifecycle"]);
  await press("Add rule");
  await fill({ Name: "cold" });
  await add(1, "Objects, by age", "GLACIER_IR (tier)", { "After days": "0" });
  await add(2, "Older versions", "GLACIER", { "After days": "7", "Except the newest": "2" });
  await inspect("transitions");
  await press("Preview");
  await press("Back to the rule");
  await save();
  await see("Objects to GLACIER_IR after 0 days, older versions to GLACIER after 7 days except the newest 2");

  await choose("cold", "Edit");
  await press("Remove transition 1");
  await add(2, "Objects, on a date", "DEEP_ARCHIVE", { "From (UTC)": "2040-01-02" });
  await save();
  await see("Objects to DEEP_ARCHIVE from 2040-01-02, older versions to GLACIER after 7 days except the newest 2");
  const document = await stored();
  await choose("cold", "Edit");
  await save();
  expect(await stored()).toBe(document);
});
