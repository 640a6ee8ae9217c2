import { useMutation, useQuery } from "@tanstack/react-query";
import { FolderOpen, FolderPlus, FolderUp, RefreshCw, SearchX, Upload } from "lucide-react";
import { useEffect, useState } from "react";
import { type DropItem, DropZone, FileTrigger } from "react-aria-components";
import { href, navigate, type Query, useRoute } from "../lib/route";
import { useDebounced } from "../lib/useDebounced";
import { listFolder } from "../s3/list";
import { s3 } from "../s3/request";
import { useSetting, versioning } from "../s3/settings";
import { Button, IconButton } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import { Checkbox, Field, Search } from "../ui/fields";
import { Breadcrumbs } from "../ui/layout";
import { Empty, Failure, Loaded } from "../ui/states";
import { Pager } from "../ui/Table";
import { chosenFiles, droppedFiles } from "../uploads/pick";
import { enqueue } from "../uploads/queue";
import { folderCrumbs } from "./links";
import { ObjectTable } from "./ObjectTable";

export function ObjectBrowser({ bucket }: { bucket: string }) {
  const { path, query } = useRoute();
  const { prefix = "", search = "", deleted } = query;
  const [typed, setTyped] = useState(search);
  useEffect(() => setTyped(search), [search]);
  const hasVersions = Boolean(useSetting(versioning, bucket).data);
  const drop = useMutation({
    mutationFn: async (items: DropItem[]) => enqueue(bucket, prefix, await droppedFiles(items)),
  });
  const upload = (files: FileList | null) => enqueue(bucket, prefix, chosenFiles(files));
  const filter = (change: Query) => location.replace(href(path, { ...query, cursor: undefined, ...change }));
  return (
    <DropZone
      className="drop-area stack"
      aria-label="Upload into this folder"
      onDrop={({ items }) => drop.mutate(items)}
    >
      <div className="heading">
        <div className="row">
          <Search
            label="Search by prefix"
            value={typed}
            onChange={(text) => {
              setTyped(text);
              filter({ search: text });
            }}
          />
          {hasVersions && (
            <Checkbox
              label="Show deleted"
              checked={Boolean(deleted)}
              onChange={() => filter({ deleted: deleted ? undefined : "1" })}
            />
          )}
        </div>
        <div className="row">
          <IconButton
            icon={FolderPlus}
            label="Create folder"
            onPress={() => openDialog(<CreateFolder bucket={bucket} prefix={prefix} />)}
          />
          <FileTrigger acceptDirectory onSelect={upload}>
            <Button icon={FolderUp}>Upload folder</Button>
          </FileTrigger>
          <FileTrigger allowsMultiple onSelect={upload}>
            <Button icon={Upload} variant="primary">
              Upload files
            </Button>
          </FileTrigger>
        </div>
      </div>
      {drop.error && <Failure error={drop.error} />}
      <Folder key={prefix} bucket={bucket} prefix={prefix} />
    </DropZone>
  );
}

function Folder({ bucket, prefix }: { bucket: string; prefix: string }) {
  const { path, query } = useRoute();
  const { deleted, cursor } = query;
  const search = useDebounced(query.search ?? "");
  // S3 lists only forwards, so remember which page led to which.
  const [previous] = useState(new Map<string | undefined, string | undefined>());
  const queryKey = ["folder", bucket, prefix + search, deleted, cursor];
  const listing = useQuery({
    queryKey,
    queryFn: ({ signal }) => listFolder(bucket, prefix + search, Boolean(deleted), cursor, signal),
  });
  const next = listing.data?.cursor;
  const turnTo = (cursor?: string) => navigate(href(path, { ...query, cursor }));
  return (
    <>
      <div className="row spread nowrap">
        <Breadcrumbs label="Folder" crumbs={folderCrumbs(bucket, prefix, deleted)} />
        <IconButton icon={RefreshCw} label="Reload" onPress={() => listing.refetch()} />
      </div>
      <Loaded query={listing}>
        {(page) => {
          // An empty object with the folder's own name only keeps the folder in existence.
          const entries = page.entries.filter(({ key, size }) => key !== prefix || size > 0);
          if (entries.length > 0)
            return (
              <ObjectTable key={queryKey.join()} bucket={bucket} prefix={prefix} deleted={deleted} entries={entries} />
            );
          if (cursor || next)
            return (
              <Empty icon={FolderOpen} title="Nothing on this page">
                Other pages may have objects.
              </Empty>
            );
          if (search)
            return (
              <Empty icon={SearchX} title="No matches">
                No name here starts with “{search}”. Upper and lower case differ.
              </Empty>
            );
          return (
            <Empty icon={FolderOpen} title="No objects here">
              Drop files or folders here to upload them.
            </Empty>
          );
        }}
      </Loaded>
      <Pager
        previous={cursor && !previous.has(cursor) ? "First page" : "Previous"}
        onPrevious={Boolean(cursor) && (() => turnTo(previous.get(cursor)))}
        onNext={
          Boolean(next) &&
          (() => {
            previous.set(next, cursor);
            turnTo(next);
          })
        }
      />
    </>
  );
}

function CreateFolder({ bucket, prefix }: { bucket: string; prefix: string }) {
  const create = (name: string) =>
    s3(
      "PUT",
      "PutObject",
      { bucket, key: `${prefix}${name.replace(/\/$/, "")}/` },
      { headers: { "if-none-match": "*" } },
    );
  return (
    <FormDialog title="Create a folder" submit="Create" onSubmit={(values) => create(values.text("name"))}>
      <Field label="Name" name="name" isRequired autoFocus />
    </FormDialog>
  );
}
