import { admin, type Received, unwrap } from "../api/admin";
import { duration, number } from "../lib/format";
import { Card } from "../ui/layout";
import { Failure } from "../ui/states";
import { Badge, Prose, type Tone } from "../ui/status";
import { Table } from "../ui/Table";
import { useLive } from "./queries";

type Target = Received<"TargetInfo">;

const BEHIND_AFTER_MS = 60_000;
/** Each request reads every bucket's settings. */
const POLL_MS = 10_000;

/** What `ringfort target create` has defined. */
export function Targets() {
  const { data, error } = useLive("targets", () => unwrap(admin.GET("/admin/v1/targets")), POLL_MS);
  if (error) return <Failure error={error} />;
  if (!data?.targets.length) return null;
  return (
    <Card title="Event targets" summary="Where buckets send their events.">
      <Table
        label="Event targets"
        rows={data.targets}
        rowKey={({ name }) => name}
        columns={[
          { title: "Target", cell: summary },
          { title: "State", cell: state },
          { title: "Buckets", kind: "number", isWideOnly: true, cell: ({ buckets }) => number(buckets.length) },
          { title: "Lag", kind: "number", cell: ({ lag_ms }) => duration(lag_ms / 1000) },
        ]}
      />
    </Card>
  );
}

function summary({ name, address, last_error }: Target) {
  return (
    <>
      <strong>{name}</strong> <span className="muted">{address}</span>
      {last_error && (
        <p className="field-error">
          <Prose text={last_error} />
        </p>
      )}
    </>
  );
}

function state(target: Target) {
  const [tone, label] = status(target);
  return <Badge tone={tone}>{label}</Badge>;
}

function status({ last_error, lag_ms, buckets }: Target): [Tone, string] {
  if (last_error) return ["bad", "Failing"];
  if (lag_ms > BEHIND_AFTER_MS) return ["warn", "Behind"];
  if (buckets.some(({ gaps }) => gaps > 0)) return ["warn", "Events were missed"];
  return buckets.length > 0 ? ["good", "Delivering"] : ["neutral", "Unused"];
}
