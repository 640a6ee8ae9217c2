// No action overwrites a change that its page has not seen. A form reads its value again just before it writes. Where the
// server has a conditional write, the form takes its condition before that read, which leaves no gap.

import type { QueryKey } from "@tanstack/react-query";
import { cache } from "./cache";

export function requireUnchanged(seen: unknown, stored: unknown) {
  if (JSON.stringify(seen) !== JSON.stringify(stored))
    throw new Error("Someone else has changed this meanwhile, so nothing was saved. Look at it again.");
}

/** Remembers what the page shows now of a query, or of a part of it. The result makes a write only if that still holds. */
export function shown<T>(queryKey: QueryKey, part: (data: T) => unknown = (data) => data) {
  const filter = { queryKey, type: "active" } as const;
  const read = () => cache.getQueriesData<T>(filter).map(([, data]) => data && part(data));
  const seen = read();
  return async (write: () => Promise<unknown>) => {
    await cache.refetchQueries(filter, { throwOnError: true });
    requireUnchanged(seen, read());
    await write();
    // The next form must start from the new value.
    await cache.refetchQueries(filter);
  };
}

export type Shown = ReturnType<typeof shown>;
