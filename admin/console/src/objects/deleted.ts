import type { Entry } from "../s3/list";

/** For each key that is deleted now, and was at `sinceMs` or later, the newest version with content. */
export async function* lastVersions(pages: AsyncIterable<Entry[]>, sinceMs: number) {
  // A key's versions can continue on the next page.
  const deleted = new Set<string>();
  for await (const page of pages) {
    for (const { kind, key, isLatest, modified } of page)
      if (kind === "marker" && isLatest && Date.parse(modified) >= sinceMs) deleted.add(key);
    yield page.filter(({ kind, key }) => kind === "object" && deleted.delete(key));
  }
}

/** The versions of one key. A listing by prefix continues with longer keys. */
export async function* onlyKey(pages: AsyncIterable<Entry[]>, key: string) {
  for await (const page of pages) {
    const own = page.filter((entry) => entry.key === key);
    yield own;
    if (own.length < page.length || own.some(({ kind }) => kind === "object")) return;
  }
}
