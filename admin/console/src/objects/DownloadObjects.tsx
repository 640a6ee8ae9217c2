import { bytes } from "../lib/format";
import { baseName } from "../s3/object";
import type { Task } from "../tasks/Task";
import { startTask } from "../tasks/TaskViews";
import { FormDialog } from "../ui/Dialog";
import { Loaded } from "../ui/states";
import { Notice } from "../ui/status";
import { describeExtent, Names, objectsOf, type SelectionProps, subjectOf, totalOf, useExtent } from "./selection";
import { BUFFERED_BYTES_MAX, canStreamToDisk, chooseFile, writeZip } from "./zip";
import { safeName } from "./zipNames";

export function DownloadObjects({ bucket, prefix, entries, onDone }: SelectionProps & { prefix: string }) {
  const batches = objectsOf(bucket, entries);
  const extent = useExtent([bucket, entries], batches);
  const isTooLarge = !canStreamToDisk() && (extent.data?.bytes ?? 0) > BUFFERED_BYTES_MAX;
  const name = `${safeName(baseName((entries.length === 1 && entries[0]?.key) || prefix || bucket))}.zip`;
  async function start() {
    const file = await chooseFile(name);
    if (!file) return;
    const run = (task: Task) => writeZip(task, file, { bucket, prefix, batches: batches(task) });
    startTask(
      {
        verbs: ["Downloading", "Downloaded"],
        subject: subjectOf(entries),
        total: totalOf(extent.data),
        ifUnfinished: "The archive was not saved.",
        run,
      },
      onDone,
    );
  }
  return (
    <FormDialog title="Download as a zip" submit="Download" isDisabled={!extent.data || isTooLarge} onSubmit={start}>
      {entries.length > 1 && <Names entries={entries} />}
      <Loaded query={extent}>
        {(amount) => (
          <Notice tone={isTooLarge ? "warn" : "info"}>
            <p>
              <bdi>{name}</bdi> will hold {describeExtent(amount)}.{" "}
              {!canStreamToDisk() &&
                (isTooLarge || !amount.isComplete) &&
                `This browser builds it in memory, up to ${bytes(BUFFERED_BYTES_MAX)}. For more, use Chrome or Edge with HTTPS, or an S3 client.`}
            </p>
          </Notice>
        )}
      </Loaded>
    </FormDialog>
  );
}
