import { test } from "vitest";
import { api, follow, press, region, see, signIn } from "./browser";
import { inspect } from "./inspect";

test("a slow import shows its progress, and a dry run its report", async () => {
  await signIn();
  await follow("Jobs");
  const [slow, trial] = [region("Import “slow”"), region("Dry run “trial”")];
  await see(/About .* left/, slow);
  await see("Done, with items skipped", trial);
  await press("Show report", trial);
  await see("photos/<b>unfinished</b>", trial);
  await inspect("imports");

  const cancel = JSON.stringify({ action: "cancel", delete_buckets: true });
  await api("POST", "imports/slow", {}, cancel, { "content-type": "application/json" });
  await see("Cancelled", slow);
});
