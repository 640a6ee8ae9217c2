import { inConsoleTerms } from "../lib/advice";

/** A refusal by the S3 or admin API. Status 0 means that no response arrived. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    message: string,
    /** The S3 request, for "Why was this denied?". */
    readonly request?: { action: string; bucket: string; key?: string; "s3:prefix"?: string; "s3:versionid"?: string },
  ) {
    super(inConsoleTerms(message, code));
  }
}

export const noResponse = () =>
  new ApiError(0, "", "The server did not respond. If you were making a change, check whether it took effect.");

export const hasStatus = (error: unknown, ...statuses: number[]): error is ApiError =>
  error instanceof ApiError && statuses.includes(error.status);

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

export const asError = (error: unknown) => (error instanceof Error ? error : new Error(String(error)));
