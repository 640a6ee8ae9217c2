import type { Received } from "../api/admin";
import { duration, withLocalTimes } from "../lib/format";
import { Badge, Prose } from "../ui/status";
import { Table } from "../ui/Table";
import type { Report } from "./health";

type Claim = Received<"Claim">;

const PROMISES: Record<Claim["kind"], string> = {
  serving: "Requests are served",
  readable: "Every object is intact",
  keys: "Encryption keys exist",
  tier: "The tier has every body",
  redundant: "All replicas exist",
  snapshots: "Snapshots are final and on schedule",
  remote_copy: "The remote has what its rules select",
  events: "Events are delivered",
  import: "The import needs nothing",
  jobs: "Jobs make progress",
  cluster: "Nodes and settings are sound",
};

function State({ state, is_overdue }: Claim) {
  if (state === "confirmed") return <Badge tone="good">Confirmed</Badge>;
  if (state === "broken") return <Badge tone="bad">Broken</Badge>;
  return is_overdue ? <Badge tone="warn">Overdue</Badge> : <Badge>Unknown</Badge>;
}

export function ClaimTable({ report: { claims, at_ms: now } }: { report: Report }) {
  const age = ({ at_ms }: Claim) => (at_ms ? duration(Math.max(0, now - at_ms) / 1000) : "");
  return (
    <Table
      label="Claims"
      rows={claims}
      rowKey={({ kind, subject }) => `${kind} ${subject}`}
      columns={[
        { title: "Claim", cell: ({ kind, subject }) => PROMISES[kind] + (subject && `: ${subject}`) },
        { title: "State", cell: (claim) => <State {...claim} /> },
        { title: "Evidence", isWideOnly: true, cell: ({ evidence }) => <Prose text={withLocalTimes(evidence)} /> },
        { title: "Age", kind: "number", cell: age },
      ]}
    />
  );
}
