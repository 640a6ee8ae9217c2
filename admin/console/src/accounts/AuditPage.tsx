import { ScrollText } from "lucide-react";
import { useState } from "react";
import { admin, type Received, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { exactTime } from "../lib/format";
import { Button } from "../ui/Button";
import { Field } from "../ui/fields";
import { Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Badge, Notice } from "../ui/status";
import { FilteredTable } from "../ui/Table";

type Entry = Received<"AuditEntry">;

const VALUE_SHOWN_MAX = 80;

export function AuditPage() {
  const [deleted, setDeleted] = useState<string>();
  const read = () => unwrap(admin.GET("/admin/v1/audit", { params: { query: { deleted } } }));
  const query = useLive(`audit ${deleted}`, read, deleted ? 60_000 : 10_000);
  return (
    <Page title="Audit log" summary="Who changed access, retention or the cluster, newest first.">
      <form className="fields filters" action={(form) => setDeleted(String(form.get("deleted")) || undefined)}>
        <Field key={deleted} label="Who deleted" name="deleted" placeholder="bucket/key" defaultValue={deleted} />
        <Button type="submit">Search</Button>
      </form>
      <Loaded query={query}>
        {({ entries, silent, coverage }) => (
          <>
            <Notice tone={silent.length > 0 ? "warn" : "neutral"}>{coverage}</Notice>
            <FilteredTable
              label="Entries"
              rows={entries.map((entry, index) => ({ ...entry, number: entries.length - index }))}
              rowKey={(it) => [it.action, it.what, it.user, it.by, it.account, it.client, it.code, it.number].join(" ")}
              empty={<Empty icon={ScrollText} title={deleted ? "No deletion found" : "No changes yet"} />}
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

function author({ user, by, client }: Entry) {
  return (
    <div className="subject">
      <bdi>{user || by || "unknown"}</bdi>
      <small>
        <bdi>{[user && by.split(" ")[0], client].filter(Boolean).join(" · ")}</bdi>
      </small>
    </div>
  );
}
