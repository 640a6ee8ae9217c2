import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { hasStatus } from "../api/error";
import { ClosingNotice } from "../buckets/PublicAccess";
import { useBuckets } from "../buckets/queries";
import { useDebounced } from "../lib/useDebounced";
import { type Copy, copyObject, moveObject } from "../s3/copy";
import { listFolder, listObjects, walk } from "../s3/list";
import { moveFolder } from "../s3/moveFolder";
import type { ObjectRef } from "../s3/request";
import { encryption } from "../s3/settings";
import type { Task } from "../tasks/Task";
import { startTask } from "../tasks/TaskViews";
import { FormDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field } from "../ui/fields";
import { Loaded } from "../ui/states";
import { Notice } from "../ui/status";
import { encryptionHeaders, NO_OPTIONS } from "../uploads/options";
import { parentFolder } from "./links";
import { folderPrefix, ownName, type Placement, placeAll, placeAs, refuseOverlap, unlessEdited } from "./placement";
import { describeExtent, Names, objectsOf, type SelectionProps, subjectOf, totalOf, useExtent } from "./selection";

const ACTIONS = {
  Copy: { verbs: ["Copying", "Copied"], act: copyObject },
  Move: { verbs: ["Moving", "Moved"], act: moveObject },
  Rename: { verbs: ["Renaming", "Renamed"], act: moveObject },
} as const;

export type CopyAction = keyof typeof ACTIONS;

interface Props extends Omit<SelectionProps, "onDone"> {
  action: CopyAction;
  /** The folder in which the entries were selected. */
  prefix: string;
  /** Gets the new place of the first entry. */
  onDone?: (first: ObjectRef) => void;
}

const isBucketName = (name: string) => /^[a-z0-9][\w.-]*$/i.test(name);

export function CopyObjects({ action, bucket, prefix, entries, onDone }: Props) {
  const { verbs, act } = ACTIONS[action];
  const extent = useExtent([bucket, entries], objectsOf(bucket, entries));
  const only = entries.length === 1 ? entries[0] : undefined;
  const home = only ? only.key.slice(0, -ownName(only.key).length) : prefix;
  const name = only ? ownName(only.key).slice(0, only.kind === "folder" ? -1 : undefined) : "";

  async function start(values: FormValues) {
    const toBucket = values.text("bucket").trim() || bucket;
    const folder = action === "Rename" ? home : unlessEdited(home, values.text("folder"), folderPrefix);
    const placements = only
      ? [placeAs(only, folder, unlessEdited(name, values.text("name")))]
      : placeAll(entries, prefix, folder);
    if (toBucket === bucket) refuseOverlap(placements);
    async function run(task: Task) {
      const namedKey = toBucket === bucket ? undefined : await task.send(() => namedKeyOf(toBucket));
      const copyOf = ({ key, to }: Placement): Copy => ({
        source: { bucket, key },
        destination: { bucket: toBucket, key: to },
        mayReplace: values.has("replace"),
        namedKey,
        onProgress: (bytes) => task.advance({ bytes }),
      });
      await task.forEach([placements.filter(({ kind }) => kind === "object")], (it) => act(copyOf(it), task));
      for (const folder of placements.filter(({ kind }) => kind === "folder")) {
        if (action === "Copy") await task.forEach(placeObjects(task, bucket, folder), (it) => act(copyOf(it), task));
        else await moveFolder(copyOf(folder), task);
      }
    }
    startTask({ verbs: [...verbs], subject: subjectOf(entries), total: totalOf(extent.data), run }, () =>
      onDone?.({ bucket: toBucket, key: placements[0]?.to ?? "" }),
    );
  }

  return (
    <FormDialog title={`${action} ${subjectOf(entries)}`} submit={action} isDisabled={!extent.data} onSubmit={start}>
      {!only && <Names entries={entries} />}
      {action !== "Rename" && <Destination initialBucket={bucket} initialFolder={home} />}
      {only && <Field label="Name" name="name" isRequired autoFocus={action === "Rename"} defaultValue={name} />}
      <Checkbox
        name="replace"
        label="Replace objects of the same name"
        hint="Without this, such objects are skipped and listed. A replaced object is lost, unless its bucket keeps versions."
      />
      {action !== "Copy" && <ClosingNotice bucket={bucket} keys={entries.map(({ key }) => key)} />}
      <Loaded query={extent}>
        {(amount) => (
          <Notice tone="info">
            The server copies {describeExtent(amount)}
            {action !== "Copy" && ", and deletes each original once its copy is stored"}. Older versions, locks and ACLs
            are not copied.
          </Notice>
        )}
      </Loaded>
    </FormDialog>
  );
}

/** Someone who may not read a bucket's settings may still write to it. */
async function namedKeyOf(bucket: string) {
  const setting = await encryption.get(bucket).catch((error) => (hasStatus(error, 403) ? null : Promise.reject(error)));
  if (setting?.algorithm !== "aws:kms") return undefined;
  return encryptionHeaders({ ...NO_OPTIONS, encryption: setting.algorithm, kmsKey: setting.key });
}

async function* placeObjects(task: Task, bucket: string, folder: Placement) {
  for await (const batch of walk(listObjects, bucket, { prefix: folder.key }, task))
    yield placeAll(batch, folder.key, folder.to);
}

/** The suggestions are only a help: someone who may not list a bucket may still write to it. */
function Destination({ initialBucket, initialFolder }: { initialBucket: string; initialFolder: string }) {
  const [bucket, setBucket] = useState(initialBucket);
  const [folder, setFolder] = useState(initialFolder);
  const buckets = useBuckets().data?.map(({ name }) => name);
  const [listed, prefix] = [useDebounced(bucket), useDebounced(parentFolder(folder))];
  const folders = useQuery({
    queryKey: ["subfolders", listed, prefix],
    enabled: listed === initialBucket || Boolean(buckets?.includes(listed)),
    queryFn: ({ signal }) => listFolder({ bucket: listed, prefix }, undefined, signal),
    select: ({ entries }) => entries.flatMap(({ kind, key }) => (kind === "folder" ? key : [])),
  });
  return (
    <div className="fields">
      <Field
        label="To bucket"
        name="bucket"
        value={bucket}
        onChange={setBucket}
        suggestions={buckets ?? []}
        validate={(name) => (isBucketName(name.trim()) ? null : "This is not the name of a bucket.")}
      />
      <Field
        label="To folder"
        name="folder"
        autoFocus
        placeholder="The top of the bucket"
        value={folder}
        onChange={setFolder}
        suggestions={folders.data ?? []}
      />
    </div>
  );
}
