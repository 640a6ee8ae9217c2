import { expect, test } from "vitest";
import { causes, clusterVerdict, type Report } from "./health";

const HEALTHY = {
  state: "healthy",
  headline: "No problems.",
  claims: [{ state: "confirmed" }],
  can_fail: { disks: 1 },
};

test.each<[object, string, string]>([
  [{}, "good", "Your data is safe"],
  [{ claims: [{ state: "unknown" }] }, "info", "No problems so far"],
  [{ can_fail: { disks: 0 } }, "warn", "No problems, but no disk may fail"],
  [{ can_fail: { disks: 0 }, claims: [{ state: "unknown" }] }, "warn", "No problems, but no disk may fail"],
  [{ state: "degraded", headline: "n3 is down." }, "warn", "n3 is down"],
  [{ state: "critical", headline: "2 versions are lost." }, "bad", "2 versions are lost"],
  [{ state: undefined }, "warn", "The state of your data is unknown"],
])("%j is %s", (change, tone, headline) => {
  expect(clusterVerdict({ ...HEALTHY, ...change } as unknown as Report)).toEqual([tone, headline]);
});

test("consequences appear under their cause", () => {
  const down = { code: "node-down", about: "n3", is_problem: true };
  const short = { code: "partitions-short", is_problem: true, caused_by: down };
  const other = { code: "node-down", about: "n4", is_problem: true };
  const grouped = causes({ findings: [down, short, other] } as unknown as Report);
  expect(grouped.map(({ cause, consequences }) => [cause.about, consequences])).toEqual([
    ["n3", [short]],
    ["n4", []],
  ]);
});
