import { useMutation } from "@tanstack/react-query";
import { FolderPlus, FolderUp, RefreshCw, SlidersHorizontal, Upload } from "lucide-react";
import { useEffect, useState } from "react";
import { type DropItem, DropZone, FileTrigger } from "react-aria-components";
import { cache } from "../api/cache";
import { hasStatus } from "../api/error";
import { usePermissions } from "../buckets/permissions";
import { s3 } from "../s3/request";
import { useSetting, versioning } from "../s3/settings";
import { Button, IconButton } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import { Checkbox, Field, Search } from "../ui/fields";
import { Breadcrumbs } from "../ui/layout";
import { Failure } from "../ui/states";
import { toast } from "../ui/Toast";
import { encryptionHeaders, optionsOf } from "../uploads/options";
import { chosenFiles, droppedFiles } from "../uploads/pick";
import { enqueue } from "../uploads/queue";
import { editUploadOptions, UploadOptionsNotice } from "../uploads/UploadOptions";
import { Folder, useFolderView } from "./Folder";
import { folderCrumbs, folderHref } from "./links";

const NO_EMPTY_FOLDERS = "A browser’s chooser leaves out empty folders. To include them, drop the folder on the list.";

export function ObjectBrowser({ bucket }: { bucket: string }) {
  const { prefix, deleted, change } = useFolderView();
  const may = usePermissions(bucket, prefix);
  const mayUpload = may("PutObject");
  const hasVersions = Boolean(useSetting(versioning, bucket).data);
  const drop = useMutation({
    mutationFn: async (items: DropItem[]) => enqueue(bucket, prefix, await droppedFiles(items)),
  });
  const upload = (files: FileList | null) => enqueue(bucket, prefix, chosenFiles(files));
  return (
    <DropZone
      className="drop-area stack"
      aria-label="Upload into this folder"
      isDisabled={!mayUpload}
      onDrop={({ items }) => drop.mutate(items)}
    >
      <div className="heading">
        <FolderSearch />
        {mayUpload && (
          <div className="row">
            <IconButton
              icon={FolderPlus}
              label="Create folder"
              onPress={() => openDialog(<CreateFolder bucket={bucket} prefix={prefix} />)}
            />
            <IconButton icon={SlidersHorizontal} label="Upload options" onPress={() => editUploadOptions(bucket)} />
            <FileTrigger acceptDirectory onSelect={(files) => upload(files).then(() => toast(NO_EMPTY_FOLDERS))}>
              <Button icon={FolderUp}>Upload folder</Button>
            </FileTrigger>
            <FileTrigger allowsMultiple onSelect={upload}>
              <Button icon={Upload} variant="primary">
                Upload files
              </Button>
            </FileTrigger>
          </div>
        )}
      </div>
      <UploadOptionsNotice bucket={bucket} />
      {drop.error && <Failure error={drop.error} />}
      <div className="row nowrap">
        <div className="grow">
          <Breadcrumbs label="Folder" crumbs={folderCrumbs(bucket, prefix, (to) => folderHref(bucket, to, deleted))} />
        </div>
        {hasVersions && may("ListBucketVersions") && (
          <Checkbox
            label="Show deleted"
            checked={Boolean(deleted)}
            onChange={() => change({ deleted: deleted ? undefined : "1" })}
          />
        )}
        <IconButton icon={RefreshCw} label="Reload" onPress={() => cache.invalidateQueries({ queryKey: ["folder"] })} />
      </div>
      <Folder key={prefix} bucket={bucket} />
    </DropZone>
  );
}

function FolderSearch() {
  const { search, match, change } = useFolderView();
  const [typed, setTyped] = useState(search);
  useEffect(() => setTyped(search), [search]);
  return (
    <div className="folder-search row nowrap">
      <Search
        label={match ? "Search by name" : "Search by prefix"}
        value={typed}
        onChange={(text) => {
          setTyped(text);
          change({ search: text });
        }}
      />
      <select
        className="input"
        aria-label="Kind of search"
        value={match}
        onChange={(event) => change({ match: event.target.value })}
      >
        <option value="">Starts with</option>
        <option value="name">Contains</option>
        <option value="path">In subfolders too</option>
      </select>
    </div>
  );
}

function CreateFolder({ bucket, prefix }: { bucket: string; prefix: string }) {
  const create = (name: string) =>
    s3(
      "PUT",
      "PutObject",
      { bucket, key: `${prefix}${name.replace(/\/$/, "")}/` },
      { headers: { "if-none-match": "*", ...encryptionHeaders(optionsOf(bucket)) } },
    ).catch((error) => Promise.reject(hasStatus(error, 412) ? new Error("A folder of this name exists.") : error));
  return (
    <FormDialog title="Create a folder" submit="Create" onSubmit={(values) => create(values.text("name"))}>
      <Field label="Name" name="name" isRequired autoFocus />
    </FormDialog>
  );
}
