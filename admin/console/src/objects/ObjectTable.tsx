import { File, FileX, Folder, Trash2 } from "lucide-react";
import { useState } from "react";
import { bytes, dateTime } from "../lib/format";
import type { Entry } from "../s3/list";
import { ActionMenu, Button } from "../ui/Button";
import { openDialog } from "../ui/Dialog";
import { NameLink } from "../ui/layout";
import { Badge } from "../ui/status";
import { Table } from "../ui/Table";
import { DeleteObjects } from "./DeleteObjects";
import { download } from "./download";
import { folderHref, objectHref } from "./links";
import { ShareObject } from "./ShareObject";

const ICONS = { folder: Folder, object: File, marker: FileX };

export function ObjectTable({
  bucket,
  prefix,
  deleted,
  entries,
}: {
  bucket: string;
  prefix: string;
  deleted?: string;
  entries: Entry[];
}) {
  const [keys, setKeys] = useState<string[]>([]);
  const selectable = entries.filter(({ kind }) => kind !== "marker");
  const selected = selectable.filter(({ key }) => keys.includes(key));
  const isAllSelected = selected.length > 0 && selected.length === selectable.length;
  const nameOf = (key: string) => key.slice(prefix.length) || "(no name)";
  const toggle = (key: string) => setKeys(keys.includes(key) ? keys.filter((other) => other !== key) : [...keys, key]);
  const remove = (chosen: Entry[]) =>
    openDialog(<DeleteObjects bucket={bucket} entries={chosen} onDeleted={() => setKeys([])} />);
  return (
    <>
      <Table
        label="Objects"
        rows={entries}
        rowKey={({ key }) => key}
        columns={[
          {
            title: "Select",
            kind: "controls",
            header: (
              <input
                type="checkbox"
                aria-label="Select all on this page"
                checked={isAllSelected}
                onChange={() => setKeys(isAllSelected ? [] : selectable.map(({ key }) => key))}
              />
            ),
            cell: ({ key, kind }) =>
              kind !== "marker" && (
                <input
                  type="checkbox"
                  aria-label={`Select ${nameOf(key)}`}
                  checked={keys.includes(key)}
                  onChange={() => toggle(key)}
                />
              ),
          },
          {
            title: "Name",
            cell: ({ key, kind }) => (
              <NameLink
                icon={ICONS[kind]}
                name={nameOf(key)}
                to={kind === "folder" ? folderHref(bucket, key, deleted) : objectHref({ bucket, key })}
              />
            ),
          },
          {
            title: "Size",
            kind: "number",
            cell: ({ kind, size }) => (kind === "marker" ? <Badge>Deleted</Badge> : kind === "object" && bytes(size)),
          },
          {
            title: "Modified",
            kind: "number",
            isWideOnly: true,
            cell: ({ modified }) => modified && <span className="muted">{dateTime(modified)}</span>,
          },
          {
            title: "Actions",
            kind: "controls",
            cell: (entry) =>
              entry.kind !== "marker" && (
                <ActionMenu
                  label={`Actions for ${nameOf(entry.key)}`}
                  actions={{
                    Download: entry.kind === "object" && (() => download({ bucket, key: entry.key })),
                    Share:
                      entry.kind === "object" &&
                      (() => openDialog(<ShareObject object={{ bucket, key: entry.key }} />)),
                    Delete: () => remove([entry]),
                  }}
                />
              ),
          },
        ]}
      />
      {selected.length > 0 && (
        <div className="card selection row">
          <strong>{selected.length} selected</strong>
          <Button onPress={() => setKeys([])}>Clear</Button>
          <Button icon={Trash2} variant="danger" onPress={() => remove(selected)}>
            Delete
          </Button>
        </div>
      )}
    </>
  );
}
