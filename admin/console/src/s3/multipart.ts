import { hasStatus } from "../api/error";
import type { Context } from "../tasks/Task";
import { decodeKey } from "./list";
import { type HeaderMap, type ObjectRef, s3, s3Xml } from "./request";
import { all, text } from "./xml";

const PARTS_MAX = 10_000;

export function partRanges(size: number, partBytesMin: number): [start: number, end: number][] {
  const step = Math.max(partBytesMin, Math.ceil(size / PARTS_MAX));
  return Array.from({ length: Math.ceil(size / step) }, (_, index) => [
    index * step,
    Math.min(size, (index + 1) * step),
  ]);
}

export async function createUpload(object: ObjectRef, headers: HeaderMap) {
  return text(await s3Xml("POST", "PutObject", object, { query: { uploads: "" }, headers }), "UploadId");
}

/** Returns the object's ETag. */
export async function completeUpload(object: ObjectRef, uploadId: string, etags: string[], headers?: HeaderMap) {
  const xml = { CompleteMultipartUpload: { Part: etags.map((ETag, index) => ({ PartNumber: index + 1, ETag })) } };
  return text(await s3Xml("POST", "PutObject", object, { query: { uploadId }, xml, headers }), "ETag");
}

export async function abortUpload(object: ObjectRef, uploadId: string) {
  try {
    await s3("DELETE", "AbortMultipartUpload", object, { query: { uploadId } });
  } catch (error) {
    if (!hasStatus(error, 404)) throw error;
  }
}

export async function abortAllUploads(bucket: string, { send, signal }: Context) {
  let root: Element;
  do {
    root = await send(() =>
      s3Xml(
        "GET",
        "ListBucketMultipartUploads",
        { bucket },
        { query: { uploads: "", "encoding-type": "url" }, signal },
      ),
    );
    for (const upload of all(root, "Upload")) {
      signal.throwIfAborted();
      await send(() => abortUpload({ bucket, key: decodeKey(text(upload, "Key")) }, text(upload, "UploadId")));
    }
  } while (text(root, "IsTruncated") === "true");
}
