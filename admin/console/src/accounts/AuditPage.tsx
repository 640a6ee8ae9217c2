import { ScrollText } from "lucide-react";
import { admin, type Received, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { exactTime } from "../lib/format";
import { Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Badge, Notice } from "../ui/status";
import { FilteredTable } from "../ui/Table";

type Entry = Received<"AuditEntry">;

const VALUE_SHOWN_MAX = 80;

export function AuditPage() {
  const query = useLive("audit", () => unwrap(admin.GET("/admin/v1/audit")), 10_000);
  return (
    <Page title="Audit log" summary="Who changed access, retention or the cluster, newest first.">
      <Loaded query={query}>
        {({ entries, since_ms }) => (
          <>
            <Notice tone="neutral">
              <p>
                These are the changes made since {exactTime(since_ms)} through the one process that answered. Other
                nodes and gateways have their own lists. Each keeps 1,000 until it restarts. Only the processes’ logs
                have everything, with S3 requests and sign-ins.
              </p>
            </Notice>
            <FilteredTable
              label="Entries"
              rows={entries.map((entry, index) => ({ ...entry, number: entries.length - index }))}
              rowKey={(it) => [it.action, it.what, it.by, it.account, it.client, it.code, it.number].join(" ")}
              empty={
                <Empty icon={ScrollText} title="No changes yet">
                  New keys, policies, limits and layout changes will appear here.
                </Empty>
              }
              columns={[
                { title: "Change", cell: change },
                { title: "By", cell: author },
                { title: "Account", isWideOnly: true, cell: ({ account }) => <bdi>{account}</bdi> },
              ]}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function change({ action, what, value, code, at_ms }: Entry) {
  const text = (
    <code className="muted">
      <bdi>{value}</bdi>
    </code>
  );
  return (
    <>
      <small>{exactTime(at_ms)}</small>
      <div>
        <strong>{action}</strong> <bdi>{what}</bdi> {code && <Badge tone="bad">Refused: {code}</Badge>}
      </div>
      {value.length > VALUE_SHOWN_MAX ? (
        <details>
          <summary>New value</summary>
          {text}
        </details>
      ) : (
        text
      )}
    </>
  );
}

function author({ by, client }: Entry) {
  // The ARN repeats the account, so only its last part is news.
  const [, id, name] = /^(\S+) arn:aws:.*\/(.+)$/.exec(by) ?? [];
  return (
    <div className="subject">
      <bdi>{name ?? by}</bdi>
      <small>
        <bdi>{[id, client].filter(Boolean).join(" · ")}</bdi>
      </small>
    </div>
  );
}
