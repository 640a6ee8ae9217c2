import { useState } from "react";
import { copyObject } from "../s3/copy";
import { listVersions, walk } from "../s3/list";
import { useSetting, versioning } from "../s3/settings";
import type { Context, Task } from "../tasks/Task";
import { startTask } from "../tasks/TaskViews";
import { FormDialog } from "../ui/Dialog";
import { type Option, Select } from "../ui/fields";
import { Loaded } from "../ui/states";
import { Notice } from "../ui/status";
import { lastVersions, onlyKey } from "./deleted";
import { describeExtent, Names, type SelectionProps, subjectOf, totalOf, useExtent } from "./selection";

const HOURS: Option[] = [
  ["", "At any time"],
  ["1", "In the last hour"],
  ["24", "In the last 24 hours"],
  ["168", "In the last 7 days"],
];

export function RestoreObjects({ bucket, entries, onDone }: SelectionProps) {
  const [sinceMs, setSinceMs] = useState(0);
  const isSuspended = useSetting(versioning, bucket).data === "Suspended";
  async function* batches(context: Context) {
    for (const { kind, key } of entries) {
      const pages = walk(listVersions, bucket, { prefix: key, "max-keys": kind === "folder" ? "1000" : "10" }, context);
      yield* lastVersions(kind === "folder" ? pages : onlyKey(pages, key), sinceMs);
    }
  }
  const extent = useExtent([bucket, entries, "deleted", sinceMs], batches);
  const run = (task: Task) =>
    task.forEach(batches(task), ({ key, version }) =>
      copyObject(
        {
          source: { bucket, key, version },
          destination: { bucket, key },
          mayReplace: false,
          onProgress: (bytes) => task.advance({ bytes }),
        },
        task,
      ),
    );
  const subject = subjectOf(entries);
  return (
    <FormDialog
      title={`Restore ${subject}?`}
      submit="Restore"
      isDestructive={isSuspended}
      isDisabled={!extent.data?.objects}
      onSubmit={async () =>
        startTask({ verbs: ["Restoring", "Restored"], subject, total: totalOf(extent.data), run }, onDone)
      }
    >
      {entries.length > 1 && <Names entries={entries} />}
      {entries.some(({ kind }) => kind === "folder") && (
        <Select
          label="Objects that were deleted"
          options={HOURS}
          onChange={({ target: { value } }) => setSinceMs(value ? Date.now() - Number(value) * 3_600_000 : 0)}
        />
      )}
      <Loaded query={extent}>
        {(amount) => (
          <Notice tone={isSuspended ? "warn" : "info"}>
            {amount.objects === 0
              ? "No deleted object here has a version to bring back."
              : `This brings back ${describeExtent(amount)}, each as a copy of its last version. Objects that exist do not change.`}
            {isSuspended && " While versioning is suspended, each copy replaces the version “null” for good."}
          </Notice>
        )}
      </Loaded>
    </FormDialog>
  );
}
