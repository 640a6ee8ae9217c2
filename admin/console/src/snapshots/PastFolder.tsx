import { File, Folder, FolderOpen } from "lucide-react";
import { admin, type Schemas, unwrap } from "../api/admin";
import { usePermissions } from "../buckets/permissions";
import { bytes, exactTime } from "../lib/format";
import { download } from "../objects/download";
import { objectHref } from "../objects/links";
import { listObjects } from "../s3/list";
import type { ObjectRef } from "../s3/request";
import { openDialog } from "../ui/Dialog";
import { NameLink } from "../ui/layout";
import { MorePages, usePages } from "../ui/MorePages";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/Table";
import { ChangeBadge } from "./Changes";
import { type Point, pointHref, useSnapshotRights } from "./point";
import { RestoreBucket, restoreObject } from "./RestoreBucket";

interface Row {
  key: string;
  /** Folders have none. */
  object?: { source: ObjectRef; size: number; modified: number | string; since?: Schemas["KeyChangeKind"] | null };
}

interface Props {
  bucket: string;
  point: Point;
  prefix: string;
  /** The name under which S3 serves the snapshot. */
  alias?: string;
}

async function readFolder(
  { bucket, point, prefix, alias }: Props,
  after?: string,
): Promise<{ rows: Row[]; next: string | null }> {
  if (alias) {
    const query = { prefix, delimiter: "/", "max-keys": "200", "continuation-token": after };
    const { entries, next } = await listObjects(alias, query);
    const rows = entries.map(({ kind, key, size, modified }) =>
      kind === "folder" ? { key } : { key, object: { source: { bucket: alias, key }, size, modified } },
    );
    return { rows, next: next?.["continuation-token"] ?? null };
  }
  const params = { path: { name: bucket }, query: { at_ms: point.ms ?? 0, prefix, after } };
  const { folders, objects, next } = await unwrap(admin.GET("/admin/v1/buckets/{name}/past", { params }));
  const rows = objects.map(({ key, version, since }) => ({
    key,
    object: {
      source: { bucket, key, version: version.version_id },
      size: version.bytes,
      modified: version.modified_ms,
      since,
    },
  }));
  return { rows: [...folders.map((key) => ({ key })), ...rows], next };
}

export function PastFolder(props: Props) {
  const { bucket, point, prefix, alias } = props;
  const query = usePages(
    ["past", props],
    (after) => readFolder(props, after),
    ({ rows }) => rows.length > 0,
  );
  const may = usePermissions(bucket, prefix);
  const { mayRestore } = useSnapshotRights(bucket);
  const nameOf = (key: string) => key.slice(prefix.length) || "(no name)";
  function name({ key, object }: Row) {
    if (!object) return <NameLink icon={Folder} name={nameOf(key)} to={pointHref(bucket, point, { prefix: key })} />;
    if (!alias) return <NameLink icon={File} name={nameOf(key)} to={objectHref(object.source)} />;
    return (
      <span className="name">
        <File />
        <bdi>{nameOf(key)}</bdi>
      </span>
    );
  }
  const actions = ({ key, object }: Row) => ({
    Download: object !== undefined && (() => download(object.source)),
    Restore: object
      ? may("PutObject") && object.since !== null && (() => restoreObject(bucket, point, object.source, object.size))
      : mayRestore && (() => openDialog(<RestoreBucket bucket={bucket} point={point} prefix={key} />)),
  });
  return (
    <Loaded query={query}>
      {({ pages }) => {
        // An empty object with the folder's own name only keeps the folder in existence.
        const rows = pages.flatMap((page) => page.rows).filter(({ key, object }) => key !== prefix || object?.size);
        return (
          <>
            {rows.length > 0 && (
              <Table
                label="Objects"
                rows={rows}
                rowKey={({ key }) => key}
                columns={[
                  { title: "Name", cell: name },
                  !alias && {
                    title: "Since then",
                    cell: ({ object }) => object?.since && <ChangeBadge kind={object.since} />,
                  },
                  { title: "Size", kind: "number", cell: ({ object }) => object && bytes(object.size) },
                  {
                    title: "Modified",
                    kind: "number",
                    isWideOnly: true,
                    cell: ({ object }) => object && <span className="muted">{exactTime(object.modified)}</span>,
                  },
                ]}
                rowName={(row) => nameOf(row.key)}
                menu={actions}
              />
            )}
            {rows.length === 0 && !query.hasNextPage && (
              <Empty icon={FolderOpen} title="Nothing was here">
                This {prefix ? "folder" : "bucket"} had no objects then.
              </Empty>
            )}
            <MorePages query={query} />
          </>
        );
      }}
    </Loaded>
  );
}
