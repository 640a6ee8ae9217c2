import type { Received } from "../api/admin";
import type { State } from "../services/parts";

export type Import = Received<"ImportInfo">;

export const ACTIVITIES: Partial<Record<Import["state"], string>> = {
  scanning: "Counting",
  copying: "Copying",
  comparing: "Comparing",
  opening: "Opening buckets",
  cancelling: "Cancelling",
};

export function stateOf({ state, error, failed, skipped, fits, is_dry_run }: Import): State {
  const activity = ACTIVITIES[state];
  if (activity) return error ? ["bad", "Paused"] : ["accent", activity];
  if (state === "cancelled") return ["neutral", "Cancelled"];
  if (error || failed > 0 || (is_dry_run && fits === false)) return ["bad", "Needs attention"];
  if (state === "ready") return ["info", "Ready to switch"];
  const done = is_dry_run ? "Dry run done" : "Done";
  return skipped > 0 ? ["warn", `${done}, with items skipped`] : ["good", done];
}
