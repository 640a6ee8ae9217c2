import { test } from "vitest";
import { api, follow, page, press, region, see, signIn, submit, visit } from "./browser";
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

  await follow("Jobs");
  await see("In use", region("Tiers"));
  await inspect("tiers");
  await api("POST", "tiers/GLACIER_IR", {}, '{"action": "bring-home"}', { "content-type": "application/json" });
  await page.reload();
  await see("Coming home", region("Tiers"));
});
