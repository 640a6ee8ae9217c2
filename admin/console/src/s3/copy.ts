// Copies on the server. They keep metadata, tags, storage class and encryption, but not locks or ACLs.

import { hasStatus, messageOf } from "../api/error";
import { queryString } from "../lib/route";
import type { Context } from "../tasks/Task";
import { abortUpload, completeUpload, createUpload, partRanges } from "./multipart";
import { getTags, headObject, taggingHeader } from "./object";
import { type HeaderMap, type ObjectRef, s3, s3Xml } from "./request";
import { text } from "./xml";

const COPY_BYTES_MAX = 5 * 1024 ** 3;
const PART_BYTES = 1024 ** 3;

export interface Copy {
  source: ObjectRef;
  destination: ObjectRef;
  mayReplace: boolean;
  onProgress?: (bytes: number) => void;
}

const pick = (headers: HeaderMap, names: RegExp) =>
  Object.fromEntries(Object.entries(headers).filter(([name]) => names.test(name)));

/** A copy inherits neither the storage class nor the encryption. */
const placementOf = (stored: HeaderMap) =>
  pick(stored, /^x-amz-(storage-class|server-side-encryption|website-redirect-location)/);

const conditionOf = ({ mayReplace }: Copy): HeaderMap => (mayReplace ? {} : { "if-none-match": "*" });

const sourceHeaders = ({ bucket, key, version }: ObjectRef, etag: string) => ({
  "x-amz-copy-source": `${bucket}/${encodeURIComponent(key)}${queryString({ versionId: version })}`,
  "x-amz-copy-source-if-match": etag,
});

/** Returns the ETag of what it copied, once the server has confirmed the copy. */
export async function copyObject(copy: Copy, context: Context): Promise<string> {
  const { source, destination } = copy;
  const stored = await context.send(() => headObject(source));
  // S3 ignores an empty condition, so nothing is safe without the ETag.
  if (!stored?.etag) throw new Error("The object no longer exists.");
  const { etag } = stored;
  const size = Number(stored["content-length"]);
  try {
    if (size > COPY_BYTES_MAX) {
      await copyParts(copy, stored, sourceHeaders(source, etag), context);
    } else {
      // This takes no signal: a move that is stopped must still learn whether it has made a copy.
      const headers = { ...sourceHeaders(source, etag), ...placementOf(stored), ...conditionOf(copy) };
      await context.send(() => s3Xml("PUT", "PutObject", destination, { headers }));
      copy.onProgress?.(size);
    }
    return etag;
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
    ...placementOf(stored),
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
    await send(() => completeUpload(destination, uploadId, etags, conditionOf(copy)));
  } catch (error) {
    await send(() => abortUpload(destination, uploadId)).catch((cause) => {
      throw new Error(`${messageOf(error)} The parts that were copied still take up space.`, { cause });
    });
    throw error;
  }
}

/** Deletes the source only after its copy is confirmed, and only if it still has the content that was copied. */
export async function moveObject(move: Copy, context: Context) {
  const etag = await copyObject(move, context);
  try {
    await context.send(() => s3("DELETE", "DeleteObject", move.source, { headers: { "if-match": etag } }));
  } catch (error) {
    if (hasStatus(error, 404)) return;
    if (hasStatus(error, 412)) throw new Error("The object changed after it was copied, so both stay.");
    throw new Error(`The object was copied, but its original could not be deleted. ${messageOf(error)}`);
  }
}
