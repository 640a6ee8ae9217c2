import { Equal } from "lucide-react";
import { admin, type Received, type Schemas, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { bytes, capitalize, number } from "../lib/format";
import { navigate, useRoute } from "../lib/route";
import { objectHref, parentFolder } from "../objects/links";
import { Command } from "../ui/Action";
import { Select } from "../ui/fields";
import { MorePages, usePages } from "../ui/MorePages";
import { Empty, Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { FilteredTable } from "../ui/Table";
import { type Point, pointHref, type Snapshot } from "./point";

const TONES = { added: "accent", changed: "info", deleted: "warn" } as const;

export const ChangeBadge = ({ kind }: { kind: Schemas["KeyChangeKind"] }) => (
  <Badge tone={TONES[kind]}>{capitalize(kind)}</Badge>
);

interface Props {
  bucket: string;
  point: Point;
  prefix: string;
  snapshots: Snapshot[];
}

/** What differs below a folder between a point and the present, or a later snapshot. */
export function Changes({ bucket, point, prefix, snapshots }: Props) {
  const { to } = useRoute().query;
  const asked = { from: point.snapshot, from_ms: point.ms, to, prefix };
  const query = usePages(
    ["diff", bucket, asked],
    (after) =>
      unwrap(
        admin.GET("/admin/v1/buckets/{name}/diff", { params: { path: { name: bucket }, query: { ...asked, after } } }),
      ),
    ({ changes }) => changes.length > 0,
  );
  const later = point.snapshot ? snapshots.slice(snapshots.findIndex(({ name }) => name === point.snapshot) + 1) : [];
  // The link leads to the folder's own changes, from where only that folder can be restored.
  function name(key: string) {
    const folder = parentFolder(key);
    if (folder.length <= prefix.length) return <bdi>{key.slice(prefix.length) || key}</bdi>;
    return (
      <bdi>
        <a href={pointHref(bucket, point, { prefix: folder, view: "changes", to })}>{folder.slice(prefix.length)}</a>
        {key.slice(folder.length)}
      </bdi>
    );
  }
  const version = (side: "from" | "to") => (change: Received<"KeyDifference">) => {
    const shown = change[side];
    return shown ? (
      <a href={objectHref({ bucket, key: change.key, version: shown.version_id })}>{bytes(shown.bytes)}</a>
    ) : (
      "–"
    );
  };
  return (
    <>
      {later.length > 0 && (
        <div className="row">
          <Select
            label="Compare with"
            options={[["", "The present"], ...later.map(({ name }) => name).reverse()]}
            value={to ?? ""}
            onChange={(event) =>
              navigate(pointHref(bucket, point, { prefix, view: "changes", to: event.target.value }))
            }
          />
        </div>
      )}
      <Loaded query={query}>
        {({ pages }) => {
          const changes = pages.flatMap((page) => page.changes);
          const counts = Object.keys(TONES).map(
            (kind) => `${number(changes.filter((it) => it.kind === kind).length)} ${kind}`,
          );
          return (
            <>
              {changes.length > 0 && (
                <p role="status">
                  {query.hasNextPage && "So far: "}
                  {counts.join(", ")}.
                </p>
              )}
              <FilteredTable
                label="Changes"
                rows={changes}
                rowKey={({ key }) => key}
                empty={
                  !query.hasNextPage && (
                    <Empty icon={Equal} title="Nothing has changed">
                      Every object here has the same version.
                    </Empty>
                  )
                }
                columns={[
                  { title: "Object", cell: ({ key }) => name(key) },
                  {
                    title: "Change",
                    cell: ({ kind, from, to }) =>
                      from?.etag === to?.etag ? "Same content" : <ChangeBadge kind={kind} />,
                  },
                  { title: "Then", kind: "number", cell: version("from") },
                  { title: to ? "Later" : "Now", kind: "number", isWideOnly: true, cell: version("to") },
                ]}
              />
              <MorePages query={query} />
            </>
          );
        }}
      </Loaded>
      <Command
        text={ringfort("snapshot diff", [bucket, point.snapshot ?? [], to ?? []].flat(), {
          since: point.ms !== undefined && new Date(point.ms).toISOString(),
          prefix,
        })}
      />
    </>
  );
}
