import { test } from "vitest";
import { choose, field, follow, see, signIn, submit } from "./browser";
import { inspect } from "./inspect";

test("a slow import shows its progress, and a dry run its report", async () => {
  await signIn();
  await follow("Moving in");
  await see("Dry run done, with items skipped");
  await inspect("imports");
  await follow("trial");
  await see("photos/<b>unfinished</b>");

  await follow("Moving in");
  await follow("slow");
  await see(/About .* left/);
  await inspect("import-progress");
  await choose("slow", "Cancel the import");
  await field("The buckets that it has created here").selectOption("delete");
  await submit("Cancel import", { "Type “slow” to confirm": "slow" });
  await see("Cancelled");
});
