import type { Query } from "../lib/route";
import type { Context } from "../tasks/Task";
import { type HeaderMap, s3Xml } from "./request";
import { all, text } from "./xml";

export interface Entry {
  kind: "folder" | "object" | "marker";
  key: string;
  version?: string;
  isLatest: boolean;
  /** Set by `listFolder` for a delete marker, and for a folder that holds only deleted objects. */
  isDeleted?: boolean;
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

const requestObjects = (bucket: string, query: Query, signal?: AbortSignal) =>
  s3Xml("GET", "ListBucket", { bucket }, { query: { "list-type": "2", "encoding-type": "url", ...query }, signal });

export async function listObjects(bucket: string, query: Query, signal?: AbortSignal): Promise<Listing> {
  const root = await requestObjects(bucket, query, signal);
  const token = text(root, "NextContinuationToken");
  return { entries: readEntries(root), next: token ? { "continuation-token": token } : undefined };
}

export interface Described {
  key: string;
  size: number;
  etag: string;
  /** Tells one write from another, even of the same content. */
  fingerprint: string;
  /** What HeadObject would say, if the query has `metadata` and the listing can tell. */
  headers?: HeaderMap;
}

function describe(element: Element): Described {
  const [etag, size] = [text(element, "ETag"), text(element, "Size")];
  const fields = all(element, "UserMetadata > *").map((it) => [it.localName.toLowerCase(), it.textContent]);
  const headers: HeaderMap = { ...Object.fromEntries(fields), etag, "content-length": size };
  // XML and HTTP encode other characters differently, and a copy has to repeat this header.
  const isExact = /^[ -~]*$/.test(headers["x-amz-website-redirect-location"] ?? "");
  return {
    key: decodeKey(text(element, "Key")),
    size: Number(size),
    etag,
    fingerprint: JSON.stringify([headers, text(element, "LastModified"), text(element, "UserTags")]),
    headers: fields.length > 0 && isExact ? headers : undefined,
  };
}

/** The first page that has any objects. */
export async function describeObjects(bucket: string, query: Query) {
  for (let token: string | undefined; ;) {
    const root = await requestObjects(bucket, { ...query, "continuation-token": token });
    const objects = all(root, "Contents").map(describe);
    token = text(root, "NextContinuationToken");
    if (objects.length > 0 || !token) return { objects, hasMore: Boolean(token) };
  }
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

export const FOLDER_PAGE_KEYS = 100;
const SCAN_PAGES = 10;

export interface FolderRef {
  bucket: string;
  prefix: string;
  hasDeleted?: boolean;
  /** Lists the objects in subfolders instead of those. */
  hasSubfolders?: boolean;
}

/** One page of a folder, with one entry for each name. */
export async function listFolder(
  { bucket, prefix, hasDeleted, hasSubfolders }: FolderRef,
  cursor: string | undefined,
  signal: AbortSignal,
  keys = FOLDER_PAGE_KEYS,
) {
  const [list, parameter] = hasDeleted ? [listVersions, "key-marker"] : [listObjects, "continuation-token"];
  const query = { prefix, delimiter: hasSubfolders ? undefined : "/", "max-keys": String(keys) };
  const page = await list(bucket, { ...query, [parameter]: cursor }, signal);
  // A listing of versions also names folders that hold only deleted objects. A listing of the same names as they are now does not.
  const live = new Set<string>();
  let next: Query | undefined = hasDeleted && page.entries.some((it) => it.kind === "folder") ? {} : undefined;
  while (next && live.size <= keys) {
    const now = await listObjects(bucket, { ...query, "start-after": cursor, ...next }, signal);
    for (const { key } of now.entries) live.add(key);
    next = now.next;
  }
  const isDeleted = ({ kind, key }: Entry) => (kind === "folder" ? hasDeleted && !live.has(key) : kind === "marker");
  // Without version ids, actions on these entries cannot remove a version for good.
  const entries: Entry[] = page.entries
    .filter((entry) => entry.isLatest)
    .map((entry) => ({ ...entry, version: undefined, isDeleted: isDeleted(entry) }));
  return { entries, cursor: page.next?.[parameter] };
}

/** Up to 10,000 names of a folder. */
export async function scanFolder(folder: FolderRef, from: string | undefined, signal: AbortSignal) {
  const scan = await listFolder(folder, from, signal, 1000);
  for (let pages = 1; pages < SCAN_PAGES && scan.cursor; pages++) {
    const { entries, cursor } = await listFolder(folder, scan.cursor, signal, 1000);
    scan.entries.push(...entries);
    scan.cursor = cursor;
  }
  return scan;
}

/** Every page of a listing. It reads one page ahead, so the caller may delete the version that a marker names. */
export async function* walk(list: typeof listObjects, bucket: string, query: Query, { send, signal }: Context) {
  const read = (next?: Query) => send(() => list(bucket, { ...query, ...next }, signal));
  let page: Listing | undefined = await read();
  while (page) {
    const { entries, next }: Listing = page;
    page = next && (await read(next));
    yield entries;
  }
}
