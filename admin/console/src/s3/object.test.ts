import { expect, test, vi } from "vitest";
import { ApiError } from "../api/error";
import { partRanges } from "./multipart";
import { headObject } from "./object";
import { s3 } from "./request";

vi.mock("./request", () => ({ s3: vi.fn() }));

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
