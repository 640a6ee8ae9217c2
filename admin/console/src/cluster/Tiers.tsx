import { admin, type Received, unwrap } from "../api/admin";
import { bytes, number } from "../lib/format";
import { Card } from "../ui/layout";
import { Failure } from "../ui/states";
import { Badge, Prose, type Tone } from "../ui/status";
import { Table } from "../ui/Table";
import { useLive } from "./queries";

type Tier = Received<"TierInfo">;

/** A tier counts no more waiting work than this. */
const WAITING_MAX = 1_000;
/** Each request counts every tier's bodies. */
const POLL_MS = 10_000;

/** What `ringfort tier create` has defined. */
export function Tiers() {
  const { data, error } = useLive("tiers", () => unwrap(admin.GET("/admin/v1/tiers")), POLL_MS);
  if (error) return <Failure error={error} />;
  if (!data?.tiers.length) return null;
  return (
    <Card title="Tiers" summary="Storage classes that live in other stores.">
      <Table
        label="Tiers"
        rows={data.tiers}
        rowKey={({ name }) => name}
        columns={[
          { title: "Class", cell: summary },
          { title: "State", cell: state },
          { title: "Bodies", kind: "number", isWideOnly: true, cell: ({ bodies }) => number(bodies) },
          { title: "Size", kind: "number", cell: (tier) => bytes(tier.bytes) },
          { title: "To move", kind: "number", cell: (tier) => waiting(tier.moves_waiting) },
          { title: "To restore", kind: "number", isWideOnly: true, cell: (tier) => waiting(tier.restores_waiting) },
        ]}
      />
    </Card>
  );
}

const waiting = (count: number) => `${number(count)}${count < WAITING_MAX ? "" : "+"}`;

function summary({ name, settings, last_error, definition_error }: Tier) {
  const error = definition_error ?? last_error;
  return (
    <>
      <strong>{name}</strong>{" "}
      {!definition_error && (
        <span className="muted">
          {settings.bucket} at {settings.endpoint}
        </span>
      )}
      {error && (
        <p className="field-error">
          <Prose text={error} />
        </p>
      )}
    </>
  );
}

function state(tier: Tier) {
  const [tone, label] = status(tier);
  return <Badge tone={tone}>{label}</Badge>;
}

function status(tier: Tier): [Tone, string] {
  if (tier.definition_error) return ["bad", "Unreadable"];
  if (tier.last_error) return ["bad", "Failing"];
  if (tier.is_sweep_overdue) return ["warn", "Behind"];
  if (!tier.is_coming_home) return ["good", "In use"];
  return tier.is_sweeping || tier.bodies > 0 ? ["accent", "Coming home"] : ["neutral", "Home"];
}
