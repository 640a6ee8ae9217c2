// Where copied objects go.

import type { Entry } from "../s3/list";

type Item = Pick<Entry, "kind" | "key">;

/** An object and its new key, or a folder and its new prefix. */
export type Placement = Item & { to: string };

/** The last part of a key. A folder's keeps its slash. */
export const ownName = (key: string) => key.slice(key.slice(0, -1).lastIndexOf("/") + 1);

/** The prefix of a folder as a user types it. */
export const folderPrefix = (typed: string) => typed.replace(/^\/+/, "").replace(/[^/]$/, "$&/");

/** A text field drops line breaks, so one that nobody edited stands for the original. */
export const unlessEdited = (original: string, typed: string, read = (text: string) => text) =>
  typed === original.replace(/[\r\n]/g, "") || typed === original ? original : read(typed);

export function placeAs({ kind, key }: Item, folder: string, name: string): Placement {
  if (kind === "object" && name.endsWith("/") && name !== ownName(key))
    throw new Error("Only the name of a folder can end in a slash.");
  if (name.startsWith("/") && name !== ownName(key)) throw new Error("A name cannot begin with a slash.");
  return { kind, key, to: folder + (kind === "folder" && !name.endsWith("/") ? `${name}/` : name) };
}

/** Items keep their paths below `prefix`, so that equal names from several subfolders stay apart. */
export const placeAll = (items: Item[], prefix: string, folder: string): Placement[] =>
  items.map(({ kind, key }) => ({ kind, key, to: folder + key.slice(prefix.length) }));

/** Within a bucket, nothing may be written where something is still to be read. */
export function refuseOverlap(placements: Placement[]) {
  for (const { kind, key, to } of placements) {
    if (to === key) throw new Error(`“${key}” is already there. Choose another folder or name.`);
    if (kind === "folder" && to.startsWith(key)) throw new Error(`The folder “${key}” cannot go into itself.`);
  }
  for (const { kind, to } of placements) {
    const overlaps = (source: Item) =>
      source.key === to ||
      (source.kind === "folder" && to.startsWith(source.key)) ||
      (kind === "folder" && source.key.startsWith(to));
    const source = placements.find(overlaps);
    if (source) throw new Error(`“${to}” overlaps “${source.key}”, which you selected. Choose another folder or name.`);
  }
}
