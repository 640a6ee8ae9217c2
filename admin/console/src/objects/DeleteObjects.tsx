import { count } from "../lib/format";
import { deleteAndReport } from "../s3/delete";
import { useSetting, versioning } from "../s3/settings";
import { startTask } from "../tasks/TaskViews";
import { FormDialog } from "../ui/Dialog";
import { TypeToConfirm } from "../ui/fields";
import { Loaded } from "../ui/states";
import { Notice } from "../ui/status";
import { describeExtent, Names, objectsOf, type SelectionProps, subjectOf, totalOf, useExtent } from "./selection";

export function DeleteObjects({ bucket, entries, onDone }: SelectionProps) {
  const batches = objectsOf(bucket, entries);
  const extent = useExtent([bucket, entries], batches);
  const isRestorable = useSetting(versioning, bucket).data === "Enabled";
  const total = totalOf(extent.data);
  const start = async () =>
    startTask(
      {
        verbs: ["Deleting", "Deleted"],
        subject: subjectOf(entries),
        total: total && { ...total, bytes: 0 },
        async run(task) {
          for await (const batch of batches(task)) await deleteAndReport(task, bucket, batch);
        },
      },
      onDone,
    );
  return (
    <FormDialog
      title={`Delete ${count(entries.length, "item")}?`}
      submit="Delete"
      isDestructive
      isDisabled={!extent.data}
      onSubmit={start}
    >
      <Names entries={entries} />
      <Loaded query={extent}>
        {(amount) => (
          <Notice tone={isRestorable ? "info" : "warn"}>
            This deletes {describeExtent(amount)}.{" "}
            {isRestorable
              ? "The bucket keeps versions, which you can restore under “Show deleted”."
              : "You cannot undo this."}
          </Notice>
        )}
      </Loaded>
      {entries.some(({ kind }) => kind === "folder") && !isRestorable && <TypeToConfirm word="delete" />}
    </FormDialog>
  );
}
