import { Copy, Download, File, FileX, Folder, FolderInput, History, Trash2, X } from "lucide-react";
import { type ReactNode, useState } from "react";
import { usePermissions } from "../buckets/permissions";
import { bytes, dateTime } from "../lib/format";
import type { Entry } from "../s3/list";
import { Button, IconButton } from "../ui/Button";
import { openDialog } from "../ui/Dialog";
import { NameLink } from "../ui/layout";
import { Badge } from "../ui/status";
import { type Column, Table } from "../ui/Table";
import { CopyObjects } from "./CopyObjects";
import { DeleteObjects } from "./DeleteObjects";
import { DownloadObjects } from "./DownloadObjects";
import { download } from "./download";
import { folderHref, objectHref } from "./links";
import { RestoreObjects } from "./RestoreObjects";
import { ShareObject } from "./ShareObject";
import type { Order } from "./search";

const ICONS = { folder: Folder, object: File, marker: FileX };
const BULK_ACTIONS = [
  ["Restore", History],
  ["Download", Download],
  ["Copy", Copy],
  ["Move", FolderInput],
  ["Delete", Trash2],
] as const;

interface Props {
  bucket: string;
  prefix: string;
  deleted?: string;
  entries: Entry[];
  order: Order;
  onSort: (order: Order) => void;
}

export function ObjectTable({ bucket, prefix, deleted, entries, order, onSort }: Props) {
  const [keys, setKeys] = useState<string[]>([]);
  const may = usePermissions(bucket, prefix);
  const selected = entries.filter(({ key }) => keys.includes(key));
  const isAllSelected = selected.length === entries.length;
  const nameOf = (key: string) => key.slice(prefix.length) || "(no name)";
  const toggle = (key: string) => setKeys(keys.includes(key) ? keys.filter((other) => other !== key) : [...keys, key]);

  /** `first` is the order that a first press gives. */
  function sortBy(first: Order, second: Order): Column<Entry>["sort"] {
    const direction = order.startsWith("-") ? "descending" : "ascending";
    return {
      direction: order === first || order === second ? direction : undefined,
      onPress: () => onSort(order === first ? second : first),
    };
  }

  /** Each action takes those of the entries that it applies to, and is `false` if there are none. */
  function actionsOn(chosen: Entry[]) {
    const existing = chosen.filter(({ isDeleted }) => !isDeleted);
    const restorable = deleted ? chosen.filter(({ kind }) => kind !== "object") : [];
    const props = { bucket, prefix, entries: existing, onDone: () => setKeys([]) };
    const open = (dialog: ReactNode) => existing.length > 0 && (() => openDialog(dialog));
    const [first] = existing;
    const object = existing.length === 1 && first?.kind === "object" && { bucket, key: first.key };
    const [mayRead, mayWrite, mayDelete] = [may("GetObject"), may("PutObject"), may("DeleteObject")];
    return {
      Restore:
        mayWrite && restorable.length > 0 && (() => openDialog(<RestoreObjects {...props} entries={restorable} />)),
      Download: mayRead && (object ? () => download(object) : open(<DownloadObjects {...props} />)),
      Share: mayRead && object && open(<ShareObject object={object} />),
      Rename: mayRead && mayWrite && mayDelete && open(<CopyObjects action="Rename" {...props} />),
      Copy: mayRead && open(<CopyObjects action="Copy" {...props} />),
      Move: mayRead && mayDelete && open(<CopyObjects action="Move" {...props} />),
      Delete: mayDelete && open(<DeleteObjects {...props} />),
    };
  }

  const actions = actionsOn(selected);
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
                onChange={() => setKeys(isAllSelected ? [] : entries.map(({ key }) => key))}
              />
            ),
            cell: ({ key }) => (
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
            sort: sortBy("name", "-name"),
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
            sort: sortBy("-size", "size"),
            kind: "number",
            cell: ({ kind, size, isDeleted }) =>
              isDeleted ? <Badge>Deleted</Badge> : kind === "object" && bytes(size),
          },
          {
            title: "Modified",
            sort: sortBy("-modified", "modified"),
            kind: "number",
            isWideOnly: true,
            cell: ({ modified }) => modified && <span className="muted">{dateTime(modified)}</span>,
          },
        ]}
        rowName={(entry) => nameOf(entry.key)}
        menu={(entry) => actionsOn([entry])}
      />
      {selected.length > 0 && (
        <div className="card selection row">
          <strong>{selected.length} selected</strong>
          <IconButton icon={X} label="Clear" onPress={() => setKeys([])} />
          {BULK_ACTIONS.map(
            ([name, icon]) =>
              actions[name] && (
                <Button
                  key={name}
                  icon={icon}
                  variant={name === "Delete" ? "danger" : undefined}
                  onPress={actions[name]}
                >
                  {name}
                </Button>
              ),
          )}
        </div>
      )}
    </>
  );
}
