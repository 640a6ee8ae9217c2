import { useState } from "react";
import { admin, type Received, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { inConsoleTerms } from "../lib/advice";
import { capitalize } from "../lib/format";
import { Loaded } from "../ui/states";
import { Badge, Prose } from "../ui/status";
import { Pager, Table } from "../ui/Table";

const TONES = { note: "neutral", skipped: "warn", failed: "bad" } as const;
const RANKS = { failed: 0, skipped: 1, note: 2 };

/** What an import has not carried over as it is. */
export function ImportReport({ name }: { name: string }) {
  const [visited, setVisited] = useState<number[]>([]);
  const page = visited.at(-1) ?? 0;
  const report = useLive(`imports/${name}/${page}`, () =>
    unwrap(admin.GET("/admin/v1/imports/{name}/report", { params: { path: { name }, query: { page } } })),
  );
  return (
    <Loaded query={report}>
      {({ items, next_page }) => (
        <>
          <Table
            label={`Report of ${name}`}
            rows={items
              .map((item, index) => ({ ...item, index }))
              .sort((a, b) => RANKS[a.severity] - RANKS[b.severity])}
            rowKey={({ index }) => String(index)}
            columns={[
              { title: "Item", cell: describe },
              {
                title: "Outcome",
                cell: ({ severity }) => <Badge tone={TONES[severity]}>{capitalize(severity)}</Badge>,
              },
            ]}
          />
          <Pager
            onPrevious={visited.length > 0 && (() => setVisited(visited.slice(0, -1)))}
            onNext={next_page !== null && (() => setVisited([...visited, next_page]))}
          />
        </>
      )}
    </Loaded>
  );
}

function describe({ bucket, key, version_id, message }: Received<"ImportItem">) {
  return (
    <div className="subject">
      <strong>
        <bdi>{key === null ? bucket : `${bucket}/${key}`}</bdi>
      </strong>
      <small>{version_id}</small>
      <p>
        <bdi>
          <Prose text={capitalize(inConsoleTerms(message))} />
        </bdi>
      </p>
    </div>
  );
}
