import { md5 } from "@noble/hashes/legacy.js";
import { BASE_URL } from "../api/admin";
import { noResponse } from "../api/error";
import { errorOf, type SendOptions, send, xmlOf } from "../api/transport";
import { type Query, queryString } from "../lib/route";
import { chosenAccount } from "../session/session";
import { writeXml, type XmlTree } from "./xml";

export type { HeaderMap } from "../api/transport";

export interface Target {
  bucket: string;
  key?: string;
  version?: string;
}

export type ObjectRef = Target & { key: string };

interface Options extends SendOptions {
  query?: Query;
  xml?: XmlTree;
  /** The key to explain a refusal with, if the keys are in the body. */
  explainKey?: string;
}

/** The key goes into the query, because browsers and proxies rewrite `..` and `//` in paths. */
export function s3Url({ bucket, key, version }: Target, query: Query = {}): string {
  const path = bucket && `/${encodeURIComponent(bucket)}`;
  return `${BASE_URL}admin/v1/s3${path}${queryString({ "x-key": key, "x-account": chosenAccount(), versionId: version, ...query })}`;
}

/** Sends an S3 request as the signed-in identity. `permission` is what it needs, without `s3:`. */
export async function s3(
  method: string,
  permission: string,
  target: Target,
  { query, xml, explainKey, ...options }: Options = {},
) {
  const body = xml ? writeXml(xml) : options.body;
  const headers = { ...options.headers };
  if (typeof body === "string")
    headers["content-md5"] = btoa(String.fromCharCode(...md5(new TextEncoder().encode(body))));
  const reply = await send(method, s3Url(target, query), { ...options, headers, body });
  if (reply.status < 300) return reply;
  throw errorOf(reply, {
    action: `s3:${permission}`,
    bucket: target.bucket,
    key: target.key ?? explainKey,
    "s3:prefix": query?.prefix,
    "s3:versionid": target.version,
  });
}

export const s3Xml = async (...request: Parameters<typeof s3>) => xmlOf(await s3(...request));

/** An object's body as a stream, which XMLHttpRequest cannot give. */
export async function s3Stream(object: ObjectRef, query: Query, signal: AbortSignal) {
  const response = await fetch(s3Url(object, query), { signal }).catch(() =>
    Promise.reject(signal.reason ?? noResponse()),
  );
  if (response.ok) return response.body ?? new Blob().stream();
  const reply = { status: response.status, headers: Object.fromEntries(response.headers), body: await response.text() };
  throw errorOf(reply, { action: "s3:GetObject", bucket: object.bucket, key: object.key });
}
