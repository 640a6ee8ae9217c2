import { ApiError, hasStatus } from "../api/error";
import { type HeaderMap, type ObjectRef, s3, s3Stream, s3Url, s3Xml } from "./request";
import { all, text } from "./xml";

export type Tags = [string, string][];

export const baseName = (key: string) => key.split("/").findLast(Boolean) ?? key;

/** The object's headers, or `null` if it does not exist. */
export async function headObject(object: ObjectRef): Promise<HeaderMap | null> {
  try {
    return (await s3("HEAD", object.version ? "GetObjectVersion" : "GetObject", object)).headers;
  } catch (error) {
    // 405: the version is a delete marker.
    if (hasStatus(error, 404, 405)) return null;
    // A response to HEAD gives no reason, so ask again with GET.
    if (hasStatus(error, 400))
      await s3("GET", "GetObject", object, { headers: { range: "bytes=0-0" } }).catch(nameCustomerKey);
    throw error;
  }
}

function nameCustomerKey(error: unknown): never {
  if (!hasStatus(error, 400) || !error.message.includes("Server Side Encryption")) throw error;
  throw new Error(
    "This object is encrypted with a client’s own key (SSE-C). Open it with an S3 client that has the key.",
  );
}

export function downloadUrl(object: ObjectRef): string {
  const name = encodeURIComponent(baseName(object.key)).replace(
    /['()*]/g,
    (character) => `%${character.charCodeAt(0).toString(16)}`,
  );
  return s3Url(object, {
    "response-content-disposition": `attachment; filename*=UTF-8''${name}`,
    "response-content-type": "application/octet-stream",
    // Otherwise the browser saves a decoded body.
    "response-content-encoding": "identity",
  });
}

/** The bytes as they are stored. */
export const openObject = (object: ObjectRef, signal: AbortSignal) =>
  s3Stream(object, { "response-content-encoding": "identity" }, signal).catch(nameCustomerKey);

export const taggingHeader = (tags: Tags): HeaderMap =>
  tags.length > 0 ? { "x-amz-tagging": tags.map((tag) => tag.map(encodeURIComponent).join("=")).join("&") } : {};

export const readTags = (parent: Element): Tags =>
  all(parent, "Tag").map((tag) => [text(tag, "Key"), text(tag, "Value")]);

export const tagElements = (tags: Tags) => tags.map(([Key, Value]) => ({ Key, Value }));

export const getTags = async (object: ObjectRef) =>
  readTags(await s3Xml("GET", "GetObjectTagging", object, { query: { tagging: "" } }));

export const putTags = (object: ObjectRef, tags: Tags, headers?: HeaderMap) =>
  s3("PUT", "PutObjectTagging", object, {
    query: { tagging: "" },
    xml: { Tagging: { TagSet: { Tag: tagElements(tags) } } },
    headers,
  });

export const putLegalHold = (object: ObjectRef, isOn: boolean) =>
  s3("PUT", "PutObjectLegalHold", object, {
    query: { "legal-hold": "" },
    xml: { LegalHold: { Status: isOn ? "ON" : "OFF" } },
  });

export const restoreFromTier = (object: ObjectRef, Days: string) =>
  s3("POST", "RestoreObject", object, { query: { restore: "" }, xml: { RestoreRequest: { Days } } });

export const putRetention = (object: ObjectRef, Retention: Record<string, string>, headers: HeaderMap) =>
  s3("PUT", "PutObjectRetention", object, { query: { retention: "" }, xml: { Retention }, headers });

interface Deletion {
  key: string;
  version?: string;
  ifMatch?: string;
}

/** Deletes up to 1,000 objects or versions. Returns for each why it stays, or the id of its delete marker. */
export async function deleteObjects<T extends Deletion>(bucket: string, objects: T[]) {
  const action = objects[0]?.version ? "DeleteObjectVersion" : "DeleteObject";
  const xml = {
    Delete: { Object: objects.map(({ key, version, ifMatch }) => ({ Key: key, VersionId: version, ETag: ifMatch })) },
  };
  const root = await s3Xml("POST", action, { bucket }, { query: { delete: "" }, xml, explainKey: objects[0]?.key });
  // XML cannot carry every key, but the server answers in the order of the request.
  const outcomes = all(root, "Deleted, Error");
  const legible = (key: string) => key.replace(/[\p{Cc}\ufffd-\uffff]/gu, "");
  return objects.map((object, index) => {
    const outcome = outcomes[index];
    if (!outcome || legible(text(outcome, "Key")) !== legible(object.key))
      throw new Error(`The server did not say whether it deleted “${object.key}”.`);
    const request = { action: `s3:${action}`, bucket, key: object.key, "s3:versionid": object.version };
    const isRefused = outcome.localName === "Error";
    return {
      object,
      error: isRefused ? new ApiError(200, text(outcome, "Code"), text(outcome, "Message"), request) : undefined,
      marker: text(outcome, "DeleteMarkerVersionId") || undefined,
    };
  });
}
