import { test } from "vitest";
import { choose, follow, press, region, see, signIn, submit, visit } from "./browser";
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
