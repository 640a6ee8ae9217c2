import { expect, test, vi } from "vitest";
import { ApiError } from "../api/error";
import { partRanges } from "./multipart";
import { headObject, restoreVersion } from "./object";
import { s3, s3Xml } from "./request";

vi.mock("./request", () => ({
  s3: vi.fn(async () => ({ headers: { "x-amz-server-side-encryption": "AES256", "x-amz-meta-a": "b" } })),
  s3Xml: vi.fn(async () => null),
}));

test("an object that needs a customer key says so", async () => {
  vi.mocked(s3)
    .mockRejectedValueOnce(new ApiError(400, "", ""))
    .mockRejectedValueOnce(
      new ApiError(400, "InvalidRequest", "The object was stored using a form of Server Side Encryption."),
    );
  await expect(headObject({ bucket: "b", key: "k" })).rejects.toThrow("SSE-C");
});

test("the largest object fits into 10,000 parts", () => {
  const ranges = partRanges(5 * 2 ** 40, 2 ** 23);
  expect([ranges.length, ranges.at(-1)?.[1]]).toEqual([10_000, 5 * 2 ** 40]);
});

test("a version above 5 GiB is restored in parts, with its encryption and metadata", async () => {
  await restoreVersion({ bucket: "b", key: "k", version: "v" }, 5 * 2 ** 30 + 1);
  const requests = vi.mocked(s3Xml).mock.calls.map((call) => call[3]);
  expect(requests.find((request) => request?.query?.uploads === "")?.headers).toMatchObject({
    "x-amz-server-side-encryption": "AES256",
    "x-amz-meta-a": "b",
  });
  expect(requests.at(-2)?.headers).toEqual({
    "x-amz-copy-source": "b/k?versionId=v",
    "x-amz-copy-source-range": "bytes=5368709120-5368709120",
  });
});
