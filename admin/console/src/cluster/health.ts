// What the status means, in a word or a line. Nothing is called safe or healthy unless the status shows it.

import type { Received } from "../api/admin";
import type { Tone } from "../ui/status";

export type Status = Received<"ClusterStatus">;
export type Node = Received<"NodeState">;
export type Disk = Received<"DiskState">;

export type Finding = Received<"Finding">;

type Verdict = [tone: Tone, label: string];

export function clusterVerdict(
  { layout_version, partitions, replication, replicas, nodes, bad_disks }: Status,
  findings: Finding[],
): Verdict {
  const disks = nodes.flatMap((node) => node.disks);
  if (layout_version === 0) return ["info", "The cluster is forming"];
  if (disks.some((disk) => disk.lost_class)) return ["bad", "Some data has lost its only replica"];
  if (partitions.without_quorum > 0 || replication.without_quorum > 0) return ["bad", "Some data is unavailable"];
  if (findings.some(({ code }) => code === "rot-unmended")) return ["bad", "Damaged data has not been repaired"];
  if (partitions.degraded > 0 || replication.partitions_short > 0)
    return ["warn", "Your data is available, with fewer replicas"];
  if (bad_disks.length > 0) return ["warn", "A disk needs attention"];
  if (!replication.is_whole) return ["info", partitions.moving > 0 ? "Data is moving" : "Replicas are being checked"];
  if (replicas === 1) return ["warn", "Your data has only one copy"];
  if (findings.some(({ is_problem }) => is_problem)) return ["warn", "Fully replicated, but something needs attention"];
  return ["good", "Your data is safe"];
}

export const sortedNodes = ({ nodes }: Status) =>
  nodes.toSorted((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));

export const hasWeight = (node: Node) => node.disks.some((disk) => disk.weight_bytes > 0);
export const holdsData = (node: Node) => node.disks.some((disk) => disk.partitions > 0);

/** Leaves out disks that were replaced and hold nothing. */
export const presentDisks = (node: Node) =>
  node.disks.filter((disk) => !(disk.is_absent && disk.standing === "out" && disk.partitions === 0));

export function nodeVerdict(node: Node): Verdict {
  if (node.watch.standing === "maintenance")
    return ["info", node.is_reachable ? "Maintenance" : "Down for maintenance"];
  if (node.watch.standing === "out") return ["bad", "Out"];
  if (!node.is_reachable) return ["bad", "Down"];
  if (node.watch.condition === "returning") return ["warn", "Returning"];
  if (node.watch.condition && node.watch.condition !== "up") return ["warn", "Suspect"];
  if (!hasWeight(node)) return holdsData(node) ? ["info", "Draining"] : ["neutral", "Unused"];
  return ["good", "Up"];
}

export function diskVerdict(disk: Disk, node: Node, { bad_disks }: Status): Verdict {
  if (!node.is_reachable) return ["neutral", "Unknown"];
  if (disk.is_absent) return ["bad", "Missing"];
  if (disk.standing === "out") return ["bad", "Out"];
  if (disk.health?.is_full) return ["bad", "Full"];
  if (disk.writes_closed) return ["bad", "Read-only"];
  if (disk.health?.slow_since_ms) return ["warn", "Slow"];
  if (bad_disks.some((bad) => bad.disk === disk.id)) return ["bad", "Faulty"];
  if (disk.missing_chunks > 0) return ["warn", "Repairing"];
  if (disk.weight_bytes === 0) return disk.partitions > 0 ? ["info", "Draining"] : ["neutral", "Unused"];
  return ["good", "Healthy"];
}
