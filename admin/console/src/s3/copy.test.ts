import { beforeEach, expect, test, vi } from "vitest";
import { ApiError } from "../api/error";
import type { Context } from "../tasks/Task";
import { copyObject, moveObject } from "./copy";
import { s3, s3Xml } from "./request";

vi.mock("./request", () => ({ s3: vi.fn(), s3Xml: vi.fn() }));

const context: Context = { signal: new AbortController().signal, send: (request) => request() };
const copy = { source: { bucket: "b", key: "k" }, destination: { bucket: "b", key: "l" }, mayReplace: false };
const KEPT = { "x-amz-server-side-encryption": "AES256", "x-amz-storage-class": "GLACIER" };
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
});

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
