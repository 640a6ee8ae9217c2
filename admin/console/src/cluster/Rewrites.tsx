import { admin, type Received, unwrap } from "../api/admin";
import { capitalize, count, number } from "../lib/format";
import { Card } from "../ui/layout";
import { Failure } from "../ui/states";
import { Badge, Bar } from "../ui/status";
import { Table } from "../ui/Table";
import { useLive } from "./queries";

const TONES = { waiting: "neutral", running: "accent", done: "good", failed: "bad" } as const;

/** What `ringfort rewrite` has started. */
export function Rewrites() {
  const { data, error } = useLive("rewrites", () => unwrap(admin.GET("/admin/v1/rewrites")));
  if (error) return <Failure error={error} />;
  if (!data?.rewrites.length) return null;
  return (
    <Card title="Rewrites" summary="Stored objects are encrypted, or moved to a new key or code.">
      <Table
        label="Rewrites"
        rows={data.rewrites}
        rowKey={({ bucket }) => bucket}
        columns={[
          {
            title: "Bucket",
            cell: ({ bucket, action, last_error }) => (
              <>
                <strong>
                  <bdi>{bucket}</bdi>
                </strong>{" "}
                <span className="muted">{action}</span>
                <p className="field-error">
                  <bdi>{last_error}</bdi>
                </p>
              </>
            ),
          },
          { title: "State", cell: ({ state }) => <Badge tone={TONES[state]}>{capitalize(state)}</Badge> },
          { title: "Progress", cell: progress },
        ]}
      />
    </Card>
  );
}

function progress({ bucket, scanned, versions_total, rewritten, failed }: Received<"RewriteInfo">) {
  return (
    <div className="stack tight">
      {versions_total !== null && <Bar label={`Progress in ${bucket}`} value={scanned} total={versions_total} />}
      <small>
        {count(scanned, "version")} scanned, {number(rewritten)} rewritten, {number(failed)} failed
      </small>
    </div>
  );
}
