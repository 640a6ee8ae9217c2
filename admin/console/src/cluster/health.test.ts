import { expect, test } from "vitest";
import { clusterVerdict, type Finding, type Status } from "./health";

const WHOLE = {
  layout_version: 1,
  replicas: 3,
  partitions: {},
  replication: { is_whole: true },
  nodes: [],
  bad_disks: [],
};

test.each<[string, string, object, Partial<Finding>[]]>([
  ["a whole cluster with a note", "good", {}, [{ is_problem: false }]],
  ["a single replica", "warn", { replicas: 1 }, []],
  ["a loss that only this process has seen", "warn", { partitions: { degraded: 1 } }, []],
  ["a lost quorum", "bad", { partitions: { without_quorum: 1, degraded: 1 } }, []],
  ["a comparison that is due", "info", { replication: { is_whole: false } }, []],
  ["a lost storage class", "bad", { nodes: [{ disks: [{ lost_class: "REDUCED_REDUNDANCY" }] }] }, []],
  ["damage without repair", "bad", {}, [{ code: "rot-unmended" }]],
  ["any other problem", "warn", {}, [{ is_problem: true }]],
])("%s is %s", (_, tone, change, findings) => {
  expect(clusterVerdict({ ...WHOLE, ...change } as unknown as Status, findings as Finding[])[0]).toBe(tone);
});
