// S3 lists only by name, and only from the start of a name. Any other search or order needs the names in the browser.

import { count, number } from "../lib/format";
import type { Entry } from "../s3/list";

export type Order = `${"" | "-"}${"name" | "size" | "modified"}`;

export const parseOrder = (text = ""): Order => (/^-?(name|size|modified)$/.test(text) ? (text as Order) : "name");

const VALUES = {
  name: (entry: Entry) => entry.key,
  size: (entry: Entry) => entry.size,
  modified: (entry: Entry) => Date.parse(entry.modified) || 0,
};

const compare = <T>(a: T, b: T) => Number(a > b) - Number(a < b);

/** Folders have neither size nor date, so they come first. */
export function sorted(entries: Entry[], order: Order): Entry[] {
  const value: (entry: Entry) => string | number = VALUES[order.replace("-", "") as keyof typeof VALUES];
  const sign = order.startsWith("-") ? -1 : 1;
  return entries.toSorted(
    (a, b) =>
      compare(b.kind === "folder", a.kind === "folder") || sign * compare(value(a), value(b)) || compare(a.key, b.key),
  );
}

const folded = (text: string) => text.normalize().toLowerCase();

export function containing(entries: Entry[], prefix: string, text: string): Entry[] {
  const wanted = folded(text);
  return entries.filter(({ key }) => folded(key.slice(prefix.length)).includes(wanted));
}

/** Says how much of the folder a result covers. `matches` is absent if nothing was searched for. */
export function describeCoverage(read: number, isComplete: boolean, matches?: number): string {
  const names = isComplete
    ? `${read > 1 ? "all " : ""}${count(read, "name")}`
    : `only the first ${count(read, "name")}`;
  const found = matches === 1 ? "1 match" : `${number(matches ?? 0)} matches`;
  const result = matches === undefined ? `Sorted ${names}.` : `Searched ${names}: ${found}.`;
  return isComplete ? result : `${result} More follow in alphabetical order.`;
}
