// Requests to S3 and IAM. They use XMLHttpRequest, because fetch cannot report the progress of an upload.

import { parseXml, text } from "../s3/xml";
import { CSRF_HEADER } from "./admin";
import { ApiError, noResponse } from "./error";

export type HeaderMap = Record<string, string>;

export interface SendOptions {
  headers?: HeaderMap;
  body?: Blob | string;
  signal?: AbortSignal;
  onProgress?: (bytes: number) => void;
}

export interface Reply {
  status: number;
  headers: HeaderMap;
  body: string;
}

export function send(method: string, url: string, { headers, body, signal, onProgress }: SendOptions): Promise<Reply> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const request = new XMLHttpRequest();
    const abort = () => request.abort();
    request.open(method, url);
    for (const [name, value] of Object.entries({ ...CSRF_HEADER, ...headers })) request.setRequestHeader(name, value);
    if (onProgress) request.upload.onprogress = ({ loaded }) => onProgress(loaded);
    request.onload = () => resolve({ status: request.status, headers: headersOf(request), body: request.responseText });
    request.onerror = () => reject(noResponse());
    request.onabort = () => reject(signal?.reason ?? noResponse());
    request.onloadend = () => signal?.removeEventListener("abort", abort);
    signal?.addEventListener("abort", abort);
    request.send(body);
  });
}

function headersOf(request: XMLHttpRequest): HeaderMap {
  return Object.fromEntries(
    [...request.getAllResponseHeaders().matchAll(/^(.+?): (.*)$/gm)].map(([, name, value]) => [name, value]),
  );
}

/** The reply's document. A long request can fail after its 200, with an error as the body. */
export function xmlOf(reply: Reply): Element {
  const root = reply.status < 300 && parseXml(reply.body);
  if (!root || root.localName === "Error") throw errorOf(reply);
  return root;
}

export function errorOf({ status, headers, body }: Reply, request?: ApiError["request"]): ApiError {
  const isJson = body && headers["content-type"]?.includes("json");
  const root = headers["content-type"]?.includes("xml") ? parseXml(body) : null;
  const { code, message } = isJson ? JSON.parse(body) : { code: text(root, "Code"), message: text(root, "Message") };
  if (code) return new ApiError(status, code, message, request);
  // Responses to HEAD, and those of proxies, have no error document.
  if (status === 403) return new ApiError(status, "AccessDenied", "Access denied.", request);
  if (status === 413)
    return new ApiError(status, "", "A proxy refused the request as too large. Raise its body limit.");
  return new ApiError(status, "", `Unexpected response with status ${status}.`);
}
