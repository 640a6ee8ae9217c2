import type { Query } from "../lib/route";
import { s3Xml } from "./request";
import { all, text } from "./xml";

export interface Entry {
  kind: "folder" | "object" | "marker";
  key: string;
  version?: string;
  isLatest: boolean;
  size: number;
  modified: string;
}

export interface Listing {
  entries: Entry[];
  /** The parameters that continue the listing. */
  next?: Query;
}

const KINDS: Record<string, Entry["kind"]> = { CommonPrefixes: "folder", DeleteMarker: "marker" };

export const decodeKey = (encoded: string) => decodeURIComponent(encoded.replaceAll("+", " "));

function readEntries(root: Element): Entry[] {
  return [...all(root, "CommonPrefixes"), ...all(root, "Contents, Version, DeleteMarker")].map((element) => ({
    kind: KINDS[element.localName] ?? "object",
    key: decodeKey(text(element, "Key, Prefix")),
    version: text(element, "VersionId") || undefined,
    isLatest: text(element, "IsLatest") !== "false",
    size: Number(text(element, "Size")),
    modified: text(element, "LastModified"),
  }));
}

export async function listObjects(bucket: string, query: Query, signal?: AbortSignal): Promise<Listing> {
  const root = await s3Xml(
    "GET",
    "ListBucket",
    { bucket },
    { query: { "list-type": "2", "encoding-type": "url", ...query }, signal },
  );
  const token = text(root, "NextContinuationToken");
  return { entries: readEntries(root), next: token ? { "continuation-token": token } : undefined };
}

export async function listVersions(bucket: string, query: Query, signal?: AbortSignal): Promise<Listing> {
  const root = await s3Xml(
    "GET",
    "ListBucketVersions",
    { bucket },
    { query: { versions: "", "encoding-type": "url", ...query }, signal },
  );
  const next = {
    "key-marker": decodeKey(text(root, "NextKeyMarker")),
    "version-id-marker": text(root, "NextVersionIdMarker") || undefined,
  };
  return { entries: readEntries(root), next: text(root, "IsTruncated") === "true" ? next : undefined };
}

/** One page of a folder, with one entry for each name. */
export async function listFolder(
  bucket: string,
  prefix: string,
  hasDeleted: boolean,
  cursor: string | undefined,
  signal: AbortSignal,
) {
  const [list, parameter] = hasDeleted ? [listVersions, "key-marker"] : [listObjects, "continuation-token"];
  const page = await list(bucket, { prefix, delimiter: "/", "max-keys": "100", [parameter]: cursor }, signal);
  // Without version ids, actions on these entries cannot remove a version for good.
  const entries: Entry[] = page.entries
    .filter((entry) => entry.isLatest)
    .map((entry) => ({ ...entry, version: undefined }));
  return { entries, cursor: page.next?.[parameter] };
}

/** Every page under a prefix. It reads one page ahead, so the caller may delete the version that a marker names. */
export async function* walk(list: typeof listObjects, bucket: string, prefix: string, signal: AbortSignal) {
  let page: Listing | undefined = await list(bucket, { prefix }, signal);
  while (page) {
    const { entries, next }: Listing = page;
    page = next && (await list(bucket, { prefix, ...next }, signal));
    yield entries;
  }
}
