// Copies on the server. They keep metadata, tags, storage class and encryption, but not locks or ACLs.

import { ApiError, hasStatus, messageOf } from "../api/error";
import { queryString } from "../lib/route";
import type { Context } from "../tasks/Task";
import { abortUpload, completeUpload, createUpload, partRanges } from "./multipart";
import { getTags, headObject, taggingHeader } from "./object";
import { type HeaderMap, type ObjectRef, s3, s3Xml } from "./request";
import { text } from "./xml";

const COPY_BYTES_MAX = 5 * 1024 ** 3;
const PART_BYTES = 1024 ** 3;
/** How long the server's word is enough for someone who may write the copy, but not read it. */
const UNREAD_COPY_TRUSTED_MS = 30_000;

export interface Copy {
  source: ObjectRef;
  destination: ObjectRef;
  mayReplace: boolean;
  /** The destination's default SSE-KMS, as headers. Keeping SSE-S3 there would bypass that key. */
  namedKey?: HeaderMap;
  onProgress?: (bytes: number) => void;
}

const pick = (headers: HeaderMap, names: RegExp) =>
  Object.fromEntries(Object.entries(headers).filter(([name]) => names.test(name)));

/** A copy inherits neither the storage class nor the kind of encryption. */
const placementOf = (stored: HeaderMap, { namedKey }: Copy) => ({
  ...pick(stored, /^x-amz-(storage-class|server-side-encryption|website-redirect-location)/),
  ...(stored["x-amz-server-side-encryption"] === "AES256" && namedKey),
});

const conditionOf = ({ mayReplace }: Copy): HeaderMap => (mayReplace ? {} : { "if-none-match": "*" });

const sourceHeaders = ({ bucket, key, version }: ObjectRef, etag: string) => ({
  "x-amz-copy-source": `${bucket}/${encodeURIComponent(key)}${queryString({ versionId: version })}`,
  "x-amz-copy-source-if-match": etag,
});

/** Returns the headers of what it copied and the ETag of the copy, once the server has confirmed it. */
export async function copyObject(copy: Copy, context: Context) {
  return copyStored(copy, await context.send(() => headObject(copy.source)), context);
}

/** Like `copyObject`, for a source whose headers are known. */
export async function copyStored(copy: Copy, stored: HeaderMap | null, context: Context) {
  const { source, destination } = copy;
  // S3 ignores an empty condition, so nothing is safe without the ETag.
  if (!stored?.etag) throw new Error("The object no longer exists.");
  const { etag } = stored;
  const size = Number(stored["content-length"]);
  try {
    const from = sourceHeaders(source, etag);
    if (size > COPY_BYTES_MAX) return { stored, etag, copyEtag: await copyParts(copy, stored, from, context) };
    // This takes no signal: a move that is stopped must still learn whether it has made a copy.
    const headers = { ...from, ...placementOf(stored, copy), ...conditionOf(copy) };
    const result = await context.send(() => s3Xml("PUT", "PutObject", destination, { headers }));
    copy.onProgress?.(size);
    return { stored, etag, copyEtag: text(result, "ETag") };
  } catch (error) {
    // A long copy reports this after its 200.
    if (!hasStatus(error, 412, 200) || error.code !== "PreconditionFailed") throw error;
    const hasChanged = (await context.send(() => headObject(source)))?.etag !== etag;
    throw new Error(
      hasChanged
        ? "The object changed while it was being copied."
        : "An object of this name exists at the destination. Neither was changed.",
    );
  }
}

async function copyParts(copy: Copy, stored: HeaderMap, from: HeaderMap, { send, signal }: Context) {
  const { source, destination } = copy;
  const settings = {
    ...placementOf(stored, copy),
    // The proxy replaces this header with its own.
    ...(stored["x-ringfort-cache-control"] && { "cache-control": stored["x-ringfort-cache-control"] }),
    ...pick(stored, /^(x-amz-meta-|expires$|content-(type|language|disposition|encoding)$)/),
    ...taggingHeader(await send(() => getTags(source))),
  };
  const uploadId = await send(() => createUpload(destination, settings));
  try {
    const etags: string[] = [];
    for (const [start, end] of partRanges(Number(stored["content-length"]), PART_BYTES)) {
      const query = { uploadId, partNumber: String(etags.length + 1) };
      const headers = { ...from, "x-amz-copy-source-range": `bytes=${start}-${end - 1}` };
      etags.push(text(await send(() => s3Xml("PUT", "PutObject", destination, { query, headers, signal })), "ETag"));
      copy.onProgress?.(end - start);
    }
    return await send(() => completeUpload(destination, uploadId, etags, conditionOf(copy)));
  } catch (error) {
    await send(() => abortUpload(destination, uploadId)).catch((cause) => {
      throw new Error(`${messageOf(error)} The parts that were copied still take up space.`, { cause });
    });
    throw error;
  }
}

/** Tells one write from another, even of the same content. */
const fingerprintOf = (headers: HeaderMap) =>
  JSON.stringify(pick(headers, /^(etag|last-modified|content-type|x-amz-(version-id|tagging-count|meta-.*))$/));

/** Deletes the source only while its copy exists, and only if it is still what was copied. */
export async function moveObject(move: Copy, context: Context) {
  const { source, destination } = move;
  const { stored, etag, copyEtag } = await copyObject(move, context);
  const copiedMs = Date.now();
  async function deleteOrRefuse() {
    const current = await headObject(source);
    if (!current) return;
    if (fingerprintOf(current) !== fingerprintOf(stored)) return CHANGED;
    if (!(await hasCopy(destination, { copyEtag, copiedMs }))) return COPY_GONE;
    await s3("DELETE", "DeleteObject", source, { headers: { "if-match": etag } });
  }
  // Hours can pass before a new session, so the checks are repeated with the deletion.
  const refusal = await context.send(deleteOrRefuse).catch(deletionRefusal);
  if (refusal) throw new Error(refusal);
}

export const CHANGED = "The object changed after it was copied, so both stay.";
export const COPY_GONE = "The copy was deleted or replaced meanwhile, so the original stays.";

export async function hasCopy(destination: ObjectRef, { copyEtag, copiedMs }: { copyEtag: string; copiedMs: number }) {
  try {
    return (await headObject(destination))?.etag === copyEtag;
  } catch (error) {
    if (hasStatus(error, 403) && Date.now() - copiedMs < UNREAD_COPY_TRUSTED_MS) return true;
    throw error;
  }
}

/** Why an original stays, unless somebody else has deleted it. */
export function deletionRefusal(error: unknown) {
  const code = error instanceof ApiError && error.code;
  if (code === "NoSuchKey") return undefined;
  if (code === "PreconditionFailed") return CHANGED;
  return `The object was copied, but its original could not be deleted. ${messageOf(error)}`;
}
