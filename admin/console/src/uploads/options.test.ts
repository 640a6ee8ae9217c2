import { expect, test, vi } from "vitest";
import { headersOf, NO_OPTIONS, optionsOf, setOptions } from "./options";

vi.mock("../s3/request", () => ({}));

test("options become headers, for their bucket only", () => {
  setOptions("a", {
    encryption: "aws:kms",
    kmsKey: "k",
    storageClass: "",
    tags: [["é", "b c"]],
    metadata: [["By", "x"]],
  });
  expect(headersOf(optionsOf("a"))).toEqual({
    "x-amz-server-side-encryption": "aws:kms",
    "x-amz-server-side-encryption-aws-kms-key-id": "k",
    "x-amz-tagging": "%C3%A9=b%20c",
    "x-amz-meta-by": "x",
  });
  expect(headersOf(optionsOf("b"))).toEqual({});
});

test.each(["a b=c", "a=é", "a=b,A=c"])("the metadata %s is refused", (text) => {
  const metadata = text.split(",").map((pair) => pair.split("=") as [string, string]);
  expect(() => setOptions("a", { ...NO_OPTIONS, metadata })).toThrow();
});
