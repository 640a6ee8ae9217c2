import { experimental_streamedQuery as streamedQuery, useQuery } from "@tanstack/react-query";
import { Folder } from "lucide-react";
import { admin, type Received, unwrap } from "../api/admin";
import { pages } from "../api/pages";
import { bytes, number, sum } from "../lib/format";
import { href, useRoute } from "../lib/route";
import { folderCrumbs } from "../objects/links";
import { useSession } from "../session/session";
import { Breadcrumbs, NameLink } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Bar, Notice } from "../ui/status";
import { FilteredTable } from "../ui/Table";
import { BucketTraffic } from "./BucketTraffic";

type Row = { name: string; usage: Received<"PrefixUsage"> };

const TITLES = { current: "Current", old: "Old versions", snapshots: "Only in snapshots", uploads: "Open uploads" };
const KINDS = Object.keys(TITLES) as (keyof typeof TITLES)[];

const sizeOf = ({ usage }: Row) => sum(KINDS.map((kind) => usage[kind].bytes));

function addPage(before: Row[], page: Received<"UsagePage">): Row[] {
  const sums = new Map(before.map(({ name, usage }) => [name, usage]));
  for (const [name, usage] of Object.entries(page.prefixes)) {
    for (const kind of KINDS)
      for (const unit of ["objects", "bytes"] as const) usage[kind][unit] += sums.get(name)?.[kind][unit] ?? 0;
    sums.set(name, usage);
  }
  return [...sums].map(([name, usage]) => ({ name, usage })).sort((a, b) => sizeOf(b) - sizeOf(a));
}

/** What takes the bucket's space, by folder. The table grows while the server counts. */
export function UsageTab({ bucket }: { bucket: string }) {
  const prefix = useRoute().query.prefix ?? "";
  const path = { name: bucket };
  const read = (after?: string) =>
    unwrap(admin.GET("/admin/v1/buckets/{name}/usage", { params: { path, query: { prefix, after } } }));
  const counted = useQuery({
    queryKey: ["usage", bucket, prefix],
    queryFn: streamedQuery({ streamFn: () => pages(read), reducer: addPage, initialValue: [] }),
    refetchOnWindowFocus: false,
    gcTime: 0,
  });
  const isComplete = !counted.isFetching && !counted.isError;
  const total = sum(counted.data?.map(sizeOf) ?? []);
  const link = (prefix: string) => href(["buckets", bucket, "usage"], { prefix });
  const subject = ({ name }: Row) =>
    name === prefix ? "In no folder" : <NameLink icon={Folder} name={name.slice(prefix.length)} to={link(name)} />;
  return (
    <>
      {useSession().can("InspectAudit") && <BucketTraffic key={bucket} bucket={bucket} />}
      <Breadcrumbs label="Folders" crumbs={folderCrumbs(bucket, prefix, link)} />
      {!isComplete && <Notice tone="info">This is not all yet: {bytes(total)} are counted.</Notice>}
      <Loaded query={counted}>
        {(rows) => (
          <FilteredTable
            label="Usage by folder"
            rows={rows}
            rowKey={({ name }) => name}
            empty={isComplete && <p className="muted">Nothing takes space here.</p>}
            columns={[
              { title: "Folder", cell: subject },
              { title: "Share", cell: (row) => <Bar label="Share" value={sizeOf(row)} total={total} /> },
              { title: "Size", kind: "number", cell: (row) => bytes(sizeOf(row)) },
              ...KINDS.map((kind) => ({
                title: TITLES[kind],
                cell: ({ usage: { [kind]: it } }: Row) =>
                  it.objects ? `${bytes(it.bytes)} in ${number(it.objects)}` : "–",
              })),
            ]}
          />
        )}
      </Loaded>
    </>
  );
}
