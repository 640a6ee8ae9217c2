import { useQuery } from "@tanstack/react-query";
import { bytes, count, sum } from "../lib/format";
import { type Entry, listObjects, walk } from "../s3/list";
import { useSetting, versioning } from "../s3/settings";
import { FormDialog } from "../ui/Dialog";
import { TypeToConfirm } from "../ui/fields";
import { Loaded } from "../ui/states";
import { Notice } from "../ui/status";
import { useBulkDelete } from "./useBulkDelete";

const COUNTED_MAX = 2000;
const NAMES_MAX = 5;

export function DeleteObjects({
  bucket,
  entries,
  onDeleted,
}: {
  bucket: string;
  entries: Entry[];
  onDeleted: () => void;
}) {
  const folders = entries.filter(({ kind }) => kind === "folder");
  async function* batches(signal: AbortSignal) {
    yield entries.filter(({ kind }) => kind === "object");
    for (const { key } of folders) yield* walk(listObjects, bucket, key, signal);
  }
  const extent = useQuery({
    queryKey: ["extent", bucket, entries],
    gcTime: 0,
    queryFn: ({ signal }) => measure(batches(signal)),
  });
  const isRestorable = useSetting(versioning, bucket).data === "Enabled";
  const deletion = useBulkDelete(bucket);
  return (
    <FormDialog
      title={`Delete ${count(entries.length, "item")}?`}
      submit="Delete"
      done="Deleted"
      isDestructive
      isDisabled={!extent.data}
      onSubmit={() => deletion.run(batches).then(onDeleted)}
    >
      <ul>
        {entries.slice(0, NAMES_MAX).map(({ key }) => (
          <li key={key}>
            <bdi>{key}</bdi>
          </li>
        ))}
        {entries.length > NAMES_MAX && <li className="muted">and {entries.length - NAMES_MAX} more</li>}
      </ul>
      <Loaded query={extent}>
        {(amount) => (
          <Notice tone={isRestorable ? "info" : "warn"}>
            This deletes {amount}.{" "}
            {isRestorable
              ? "The bucket keeps versions, which you can restore under “Show deleted”."
              : "You cannot undo this."}
          </Notice>
        )}
      </Loaded>
      {folders.length > 0 && !isRestorable && <TypeToConfirm word="delete" />}
      {deletion.status}
    </FormDialog>
  );
}

async function measure(batches: AsyncIterable<Entry[]>): Promise<string> {
  const sizes: number[] = [];
  for await (const batch of batches) {
    sizes.push(...batch.map(({ size }) => size));
    if (sizes.length >= COUNTED_MAX) break;
  }
  return `${sizes.length >= COUNTED_MAX ? "at least " : ""}${count(sizes.length, "object")} (${bytes(sum(sizes))})`;
}
