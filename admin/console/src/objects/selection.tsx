// What the dialogs for several objects and folders share.

import { useQuery } from "@tanstack/react-query";
import { bytes, count, sum } from "../lib/format";
import { type Entry, listObjects, walk } from "../s3/list";
import type { Amount, Context } from "../tasks/Task";
import { ownName } from "./placement";

const COUNTED_MAX = 2000;
const NAMES_MAX = 5;

export interface SelectionProps {
  bucket: string;
  entries: Entry[];
  onDone?: () => void;
}

export type Batches = (context: Context) => AsyncIterable<Entry[]>;

export interface Extent extends Amount {
  isComplete: boolean;
}

/** The selected objects, and all that the selected folders hold. */
export const objectsOf = (bucket: string, entries: Entry[]): Batches =>
  async function* (context) {
    yield entries.filter(({ kind }) => kind === "object");
    for (const { kind, key } of entries)
      if (kind === "folder") yield* walk(listObjects, bucket, { prefix: key }, context);
  };

/** Counts the first few thousand objects. `key` tells these batches from others. */
export function useExtent(key: unknown[], batches: Batches) {
  return useQuery({
    queryKey: ["extent", ...key],
    gcTime: 0,
    async queryFn({ signal }): Promise<Extent> {
      const extent = { objects: 0, bytes: 0 };
      for await (const batch of batches({ signal, send: (request) => request() })) {
        if (extent.objects >= COUNTED_MAX) return { ...extent, isComplete: false };
        extent.objects += batch.length;
        extent.bytes += sum(batch.map(({ size }) => size));
      }
      return { ...extent, isComplete: true };
    },
  });
}

export const describeExtent = (extent: Extent) =>
  `${extent.isComplete ? "" : "at least "}${count(extent.objects, "object")} (${bytes(extent.bytes)})`;

export const totalOf = (extent?: Extent) => (extent?.isComplete ? extent : undefined);

export const subjectOf = ([first, ...others]: Entry[]) =>
  first && others.length === 0 ? `“${ownName(first.key)}”` : count(others.length + 1, "item");

export function Names({ entries }: { entries: Entry[] }) {
  return (
    <ul>
      {entries.slice(0, NAMES_MAX).map(({ key }) => (
        <li key={key}>
          <bdi>{key}</bdi>
        </li>
      ))}
      {entries.length > NAMES_MAX && <li className="muted">and {entries.length - NAMES_MAX} more</li>}
    </ul>
  );
}
