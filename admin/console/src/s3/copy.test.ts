import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { ApiError } from "../api/error";
import type { Context } from "../tasks/Task";
import { copyObject, moveObject } from "./copy";
import { s3, s3Xml } from "./request";

vi.mock("./request", () => ({ s3: vi.fn(), s3Xml: vi.fn() }));

const context: Context = { signal: new AbortController().signal, send: (request) => request() };
const copy = { source: { bucket: "b", key: "k" }, destination: { bucket: "b", key: "l" }, mayReplace: false };
const KEPT = { "x-amz-server-side-encryption": "AES256", "x-amz-storage-class": "GLACIER" };
const RESULT = { querySelector: () => ({ textContent: '"e"' }), querySelectorAll: () => [] };
const LARGE = 5 * 2 ** 30 + 1;

const head = (size: number, etag = '"e"') => ({
  status: 200,
  body: "",
  headers: { ...KEPT, etag, "content-length": String(size), "x-amz-meta-a": "b" },
});
const writes = () => vi.mocked(s3Xml).mock.calls.map((call) => call[3]);
const deletions = () =>
  vi.mocked(s3).mock.calls.flatMap(([method, , , options]) => (method === "DELETE" ? options : []));

beforeEach(() => {
  vi.resetAllMocks();
  vi.mocked(s3).mockResolvedValue(head(1));
  vi.mocked(s3Xml).mockResolvedValue(RESULT as never);
});

afterEach(() => vi.useRealTimers());

test("a version above 5 GiB is copied in parts, with its encryption and metadata", async () => {
  vi.mocked(s3).mockResolvedValue(head(LARGE));
  await copyObject({ ...copy, source: { ...copy.source, version: "v" } }, context);
  expect(writes().find((request) => request?.query?.uploads === "")?.headers).toEqual({ ...KEPT, "x-amz-meta-a": "b" });
  expect(writes().at(-2)?.headers).toEqual({
    "x-amz-copy-source": "b/k?versionId=v",
    "x-amz-copy-source-if-match": '"e"',
    "x-amz-copy-source-range": "bytes=5368709120-5368709120",
  });
  expect(writes().at(-1)?.headers).toEqual({ "if-none-match": "*" });
});

test("a move replaces nothing, and deletes only what it copied", async () => {
  await moveObject(copy, context);
  expect(writes()[0]?.headers).toMatchObject({ ...KEPT, "if-none-match": "*", "x-amz-copy-source-if-match": '"e"' });
  expect(deletions()).toEqual([{ headers: { "if-match": '"e"' } }]);
});

test.each([
  [new ApiError(412, "PreconditionFailed", ""), "exists"],
  [new ApiError(200, "PreconditionFailed", ""), "exists"],
  [new ApiError(200, "InternalError", "broken"), "broken"],
])("a move whose copy fails deletes nothing", async (error, message) => {
  vi.mocked(s3Xml).mockRejectedValue(error);
  await expect(moveObject(copy, context)).rejects.toThrow(message);
  expect(deletions()).toEqual([]);
});

/** The server's answers, in the order: the source, the source again, the copy. */
function answer(...replies: (ReturnType<typeof head> | Error)[]) {
  for (const reply of replies)
    vi.mocked(s3).mockImplementationOnce(async () => (reply instanceof Error ? Promise.reject(reply) : reply));
}

const REWRITTEN = { ...head(1), headers: { ...head(1).headers, "last-modified": "later" } };

test.each([
  ["its copy is gone", [head(1), new ApiError(404, "", "")], "original stays"],
  ["its copy was replaced", [head(1), head(1, '"other"')], "original stays"],
  ["its copy cannot be checked", [head(1), new ApiError(500, "", "broken")], "broken"],
  ["it was written again with the same content", [REWRITTEN], "both stay"],
])("a move keeps the original if %s", async (_, replies, message) => {
  answer(head(1), ...replies);
  await expect(moveObject(copy, context)).rejects.toThrow(message);
  expect(deletions()).toEqual([]);
});

test("a deletion that is sent again looks for the copy again", async () => {
  answer(head(1), head(1), head(1), new ApiError(401, "", ""), head(1), new ApiError(404, "", ""));
  const resumed: Context = { ...context, send: (request) => request().catch(request) };
  await expect(moveObject(copy, resumed)).rejects.toThrow("original stays");
  expect(deletions()).toHaveLength(1);
});

test("a copy that may not be read counts only while it is fresh", async () => {
  const denied = new ApiError(403, "AccessDenied", "denied");
  answer(head(1), head(1), denied);
  await moveObject(copy, context);
  expect(deletions()).toHaveLength(1);

  vi.useFakeTimers();
  answer(head(1), head(1), denied);
  const slow: Context = {
    ...context,
    send(request) {
      vi.advanceTimersByTime(3_600_000);
      return request();
    },
  };
  await expect(moveObject(copy, slow)).rejects.toThrow("denied");
  expect(deletions()).toHaveLength(1);
});

test("the destination's named key replaces the cluster's key, but not another named key", async () => {
  const named = (key: string) => ({
    "x-amz-server-side-encryption": "aws:kms",
    "x-amz-server-side-encryption-aws-kms-key-id": key,
  });
  answer(head(1), { ...head(1), headers: { ...head(1).headers, ...named("own") } });
  await copyObject({ ...copy, namedKey: named("bucket") }, context);
  await copyObject({ ...copy, namedKey: named("bucket") }, context);
  expect(writes()).toMatchObject([{ headers: named("bucket") }, { headers: named("own") }]);
});

test("a source without an ETag is not moved", async () => {
  vi.mocked(s3).mockResolvedValue(head(1, ""));
  await expect(moveObject(copy, context)).rejects.toThrow();
  expect([writes(), deletions()]).toEqual([[], []]);
});

test("a copy in parts that fails aborts its upload", async () => {
  vi.mocked(s3).mockResolvedValue(head(LARGE));
  vi.mocked(s3Xml).mockImplementation(async (...request) => {
    if (request[3]?.query?.partNumber === "2") throw new Error("broken");
    return null as never;
  });
  await expect(moveObject(copy, context)).rejects.toThrow("broken");
  expect(deletions()).toEqual([{ query: { uploadId: "" } }]);
});
