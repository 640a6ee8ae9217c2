// The background jobs of all processes, as one row for each kind of work.

import type { Received } from "../api/admin";

type Process = Received<"ProcessJobs">;

/** A job with where it runs. */
export type Job = Received<"JobInfo"> & { place: string };

const TITLES: Record<string, string> = {
  "announce-address": "Announcing its address",
  "announce-disks": "Announcing new disks",
  "check-directory": "Checking people in the directory",
  "apply-layout": "Following layout changes",
  "apply-setup": "Applying the set-up file",
  "build-index": "Building a disk’s index",
  "check-keys": "Checking encryption keys",
  "claim-disk": "Taking a disk into use",
  clones: "Cloning buckets",
  "collect-garbage": "Finding deleted data",
  compact: "Freeing disk space",
  conductor: "Planning repairs and moves",
  "copy-keys": "Copying built-in encryption keys",
  "keep-protections": "Comparing settings with the store’s",
  "report-stale-secret": "Watching for secrets that a start has refused",
  "follow-first-key": "Keeping the first key’s file current",
  "copy-server-files": "Copying the server’s own files",
  "delete-chunks": "Erasing deleted data",
  feed: "Publishing changes and events",
  "fetch-authority": "Fetching the key that admits nodes",
  "fetch-chunks": "Fetching missing replicas",
  "fetch-layout": "Fetching the layout",
  "finalize-snapshots": "Settling snapshots",
  "send-audit-log": "Sending the audit log",
  trace: "Tracing requests",
  import: "Importing",
  lifecycle: "Applying lifecycle rules",
  "monitor-disks": "Watching the disks",
  "move-partitions": "Moving data between disks",
  "publish-layout": "Publishing the layout",
  "rebuild-fragments": "Rebuilding erasure-coded data",
  "record-use": "Recording the use of access keys",
  "record-damage": "Recording damaged objects",
  "reload-certificates": "Reloading TLS certificates",
  "renew-vault-token": "Renewing the Vault token",
  replication: "Replicating to remotes",
  probe: "Testing S3",
  "watch-folders": "Checking folders",
  "report-jobs": "Reporting on jobs",
  rewrite: "Encrypting or converting objects",
  scrub: "Checking disks for damage",
  "seal-credentials": "Encrypting stored secrets",
  site: "Keeping the paired site up to date",
  "snapshot-schedule": "Taking scheduled snapshots",
  "stale-uploads": "Removing abandoned uploads",
  "store-horizons": "Recording how far deletions are collected",
  sweep: "Comparing replicas",
  tiers: "Moving objects to tiers",
  "traffic-report": "Counting traffic",
  "trim-metrics": "Trimming metrics",
  "update-addresses": "Following nodes’ addresses",
  verify: "Verifying objects",
  "watch-access-keys": "Following changes of access",
  "watch-keys": "Following encryption keys",
  "watch-membership": "Checking its membership",
  "watch-nodes": "Watching the nodes",
  "write-log": "Writing the log",
};

/** A newer process may have jobs that this console does not know. */
export const titleOf = (name: string) => TITLES[name] ?? name;

export const isFailing = ({ state }: Job) => state === "failing" || state === "restarting";

/** Many jobs run for a moment every few seconds. Only one that has counted something is worth a row. */
export const isWorking = ({ state, progress }: Job) =>
  state === "running" && Boolean(progress?.total || progress?.done);

export const jobsOf = (processes: Process[]): Job[] =>
  processes.flatMap(({ name, jobs }) =>
    jobs.map((job) => ({ ...job, place: [...new Set([name, job.subject ?? name])].join(" · ") })),
  );

export function byKind(jobs: Job[]) {
  const names = [...new Set(jobs.map(({ name }) => name))];
  return names
    .map((name) => ({ name, title: titleOf(name), jobs: jobs.filter((job) => job.name === name) }))
    .sort((a, b) => a.title.localeCompare(b.title));
}
