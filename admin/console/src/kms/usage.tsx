import { admin, type Received, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { bytes, count, number, sum } from "../lib/format";
import { Subject, showResult } from "../services/parts";
import { openAction } from "../ui/Action";
import { FilteredTable } from "../ui/Table";

type Usage = Received<"KeyUsage">;

function keyOf({ key, generation, is_encrypted }: Usage) {
  if (key === null) return is_encrypted ? "The client’s key" : "Not encrypted";
  return `${key}, generation ${generation ?? "unknown"}`;
}

const idOf = (usage: Usage) => `${usage.bucket} ${keyOf(usage)} ${usage.fingerprint ?? ""}`;

export const countUsage = () =>
  openAction({
    title: "Count what needs each key",
    submit: "Count",
    effect: "This reads the metadata of every object, and changes nothing.",
    command: ringfort("kms usage"),
    async onSubmit(_, progress) {
      const totals = new Map<string, Usage>();
      let cursor: string | null = null;
      do {
        const page: Received<"KeyUsagePage"> = await unwrap(admin.POST("/admin/v1/key-usage", { body: { cursor } }));
        for (const usage of page.usage) {
          const total = totals.get(idOf(usage));
          if (total) for (const unit of ["versions", "bytes", "uploads"] as const) total[unit] += usage[unit];
          else totals.set(idOf(usage), usage);
        }
        progress(`${count(sum([...totals.values()].map(({ versions }) => versions)), "version")} so far`);
        cursor = page.next;
      } while (cursor);
      showResult("What needs each key", <UsageTable rows={[...totals.values()]} />);
    },
  });

function UsageTable({ rows }: { rows: Usage[] }) {
  return (
    <>
      <FilteredTable
        label="Buckets and keys"
        rows={rows}
        rowKey={idOf}
        empty={<p>There are no objects.</p>}
        columns={[
          { title: "Bucket", cell: (usage) => <Subject name={usage.bucket} detail={keyOf(usage)} /> },
          { title: "Versions", kind: "number", cell: ({ versions }) => number(versions) },
          { title: "Size", kind: "number", isWideOnly: true, cell: (usage) => bytes(usage.bytes) },
          { title: "Uploads", kind: "number", cell: ({ uploads }) => number(uploads) },
        ]}
      />
      <small>Credentials, and tiered objects in earlier metadata backups, are not counted.</small>
    </>
  );
}
