// The admin API, typed by admin/openapi.json.

import createClient from "openapi-fetch";
import { toast } from "../ui/Toast";
import { ApiError, noResponse } from "./error";
import type { components, paths } from "./schema";

/** Other sites cannot send this header, so the server demands it for every change. */
export const CSRF_HEADER = { "x-ringfort-request": "1" };

/** Where the admin port's root is, which behind a proxy need not be `/`. */
export const BASE_URL = new URL("..", location.href).href;

/** Fields that older releases lack are optional in the description. The server that ships this console has them. */
type Complete<T> = { [Name in keyof T]-?: Complete<T[Name]> };

export type Schemas = components["schemas"];
export type Received<Name extends keyof Schemas> = Complete<Schemas[Name]>;

export const admin = createClient<paths>({
  baseUrl: BASE_URL,
  headers: CSRF_HEADER,
  // A server that hangs must not leave an old "all is well" on screen.
  fetch: (request) =>
    fetch(request, { signal: AbortSignal.timeout(request.method === "GET" ? 20_000 : 120_000) }).catch(() =>
      Promise.reject(noResponse()),
    ),
});

export async function unwrap<T>(request: Promise<{ data?: T; error?: unknown; response: Response }>) {
  const { data, error, response } = await request;
  const warning = response.headers.get("x-ringfort-warning");
  if (warning) toast(`Warning: ${warning}`, true);
  if (response.ok) return data as Complete<T>;
  const { code = "", message = `The server responded with status ${response.status}.` } = Object(error);
  throw Object.assign(new ApiError(response.status, code, message), { cause: error });
}
