import { useEffect, useRef, useState } from "react";
import { ApiError } from "../api/error";
import { count, number } from "../lib/format";
import type { Entry } from "../s3/list";
import { deleteObjects } from "../s3/object";

/** Deletes batch after batch, past objects that are refused. It stops when its component goes away. */
export function useBulkDelete(bucket: string) {
  const [progress, setProgress] = useState<number>();
  const controller = useRef<AbortController>(null);
  useEffect(() => () => controller.current?.abort(new Error("Deleting was stopped. Some objects may be gone.")), []);

  async function run(batches: (signal: AbortSignal) => AsyncIterable<Entry[]>) {
    controller.current = new AbortController();
    const { signal } = controller.current;
    let [deleted, refused] = [0, 0];
    let first: ApiError | undefined;
    setProgress(0);
    try {
      for await (const batch of batches(signal)) {
        signal.throwIfAborted();
        const errors = batch.length > 0 ? await deleteObjects(bucket, batch) : [];
        first ??= errors[0];
        refused += errors.length;
        deleted += batch.length - errors.length;
        setProgress(deleted);
      }
    } finally {
      setProgress(undefined);
    }
    if (first) {
      const message = `${number(refused)} of ${count(refused + deleted, "object")} could not be deleted. “${first.request?.key}”: ${first.message}`;
      throw new ApiError(first.status, first.code, message, first.request);
    }
  }

  return {
    run,
    status: progress !== undefined && (
      <p role="status">{number(progress)} deleted so far. Close this dialog to stop.</p>
    ),
  };
}
