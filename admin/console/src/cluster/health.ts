// The health report and the status, in a word or a line. The server judges; nothing is called safe unless it has confirmed every claim.

import type { Received } from "../api/admin";
import type { Tone } from "../ui/status";

export type Status = Received<"ClusterStatus">;
export type Node = Received<"NodeState">;
export type Disk = Received<"DiskState">;

export type Report = Received<"Diagnosis">;

type Verdict = [tone: Tone, label: string];

export function clusterVerdict({ state, headline, claims, can_fail }: Report): Verdict {
  if (state === "critical" || state === "degraded")
    return [state === "critical" ? "bad" : "warn", headline.replace(/\.$/, "")];
  if (state !== "healthy") return ["warn", "The state of your data is unknown"];
  // A new store's objects stay unchecked for days, which must not hide this warning.
  if (can_fail?.disks === 0) return ["warn", "No problems, but no disk may fail"];
  const isConfirmed = can_fail && claims.every((claim) => claim.state === "confirmed");
  return isConfirmed ? ["good", "Your data is safe"] : ["info", "No problems so far"];
}

/** The findings that follow from no other, each with the problems that follow from it. */
export const causes = ({ findings }: Report) =>
  findings
    .filter(({ caused_by }) => !caused_by)
    .map((cause) => ({
      cause,
      consequences: findings.filter(
        ({ is_problem, caused_by }) => is_problem && caused_by?.code === cause.code && caused_by.about === cause.about,
      ),
    }));

export const sortedNodes = ({ nodes }: Status) =>
  nodes.toSorted((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));

export const hostOf = ({ address }: Node) => address.replace(/:\d+$/, "");

/** Whether two disks of one machine report the same size and free space. Each counts that space as its own. */
export function mayShareSpace({ nodes }: Status) {
  const disks = nodes.flatMap((node) =>
    node.disks
      .filter((it) => it.total_bytes > 0)
      .map((it) => [hostOf(node), it.total_bytes, Math.round(it.free_bytes / 2 ** 28)].join()),
  );
  return new Set(disks).size < disks.length;
}

export const hasWeight = (node: Node) => node.disks.some((disk) => disk.weight_bytes > 0);
export const holdsData = (node: Node) => node.disks.some((disk) => disk.partitions > 0);

/** Leaves out disks that were replaced and hold nothing. */
export const presentDisks = (node: Node) =>
  node.disks.filter((disk) => !(disk.is_absent && disk.standing === "out" && disk.partitions === 0));

/** Whether a disk of a running node has failed, or was given up. A full one only needs room. */
export const needsReplacing = (disk: Disk, node: Node, { bad_disks, partitions }: Status) =>
  node.is_reachable &&
  partitions.without_quorum === 0 &&
  disk.is_in_layout &&
  !disk.must_be_kept &&
  (disk.is_absent ||
    disk.standing === "out" ||
    (!disk.health?.is_full && (disk.writes_closed !== null || bad_disks.some((bad) => bad.disk === disk.id))));

export const shortId = ({ id }: Disk) => id.slice(0, 8);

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
