import { beforeEach, expect, test, vi } from "vitest";
import { type LifecycleRule, lifecycle } from "./lifecycle";
import { downloadUrl } from "./object";
import { s3, s3Url } from "./request";
import { encryption, setDefaultEncryption } from "./settings";
import { writeXml } from "./xml";

const MINIMUM_SIZE = { "x-amz-transition-default-minimum-object-size": "varies_by_storage_class" };

vi.mock("./request", () => ({ s3: vi.fn(async () => ({ headers: MINIMUM_SIZE })), s3Xml: vi.fn(), s3Url: vi.fn() }));
vi.mock("../buckets/permissions", () => ({ getPermissions: async () => ({ generation: "7" }) }));

beforeEach(() => {
  vi.clearAllMocks();
});

const sent = () =>
  vi.mocked(s3).mock.calls.map(([method, , , options]) => ({
    method,
    headers: options?.headers,
    body: writeXml(options?.xml ?? {}),
  }));

const rule: LifecycleRule = {
  id: "a",
  isEnabled: true,
  prefix: "",
  tags: [],
  sizeAbove: "",
  sizeBelow: "",
  expireDays: "",
  expireDate: "",
  removesMarkers: false,
  keepsMarkers: true,
  olderDays: "",
  olderKept: "",
  abortDays: "",
  transitions: [],
};

test("saving lifecycle rules keeps what the form does not show", async () => {
  await lifecycle.put("b", [rule]);
  expect(sent().at(-1)).toEqual({
    method: "PUT",
    headers: MINIMUM_SIZE,
    body: expect.stringContaining("<ExpiredObjectDeleteMarker>false<"),
  });
  await expect(lifecycle.put("b", [{ ...rule, prefix: "\ufffd" }])).rejects.toThrow("control character");
});

test("removing the default encryption keeps the block on SSE-C", async () => {
  const stored = { algorithm: "AES256", key: "", bucketKey: "false", blocked: ["SSE-C"] };
  vi.spyOn(encryption, "get").mockResolvedValue(stored);
  await setDefaultEncryption("b", stored, "", "");
  expect(sent()).toMatchObject([
    { method: "DELETE", headers: { "x-ringfort-if-generation": "7" } },
    { method: "PUT", body: expect.stringMatching(/<Rule><BlockedEncryptionTypes><EncryptionType>SSE-C</) },
  ]);
});

test("a download is not decoded", () => {
  downloadUrl({ bucket: "b", key: "k.gz" });
  expect(vi.mocked(s3Url).mock.lastCall?.[1]).toMatchObject({ "response-content-encoding": "identity" });
});
