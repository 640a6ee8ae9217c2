// The dialogs for quotas and rate limits, which accounts, buckets and keys share.

import { admin, type Received, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { bytes, count, exactBytes } from "../lib/format";
import { given, givenBytes, shownBytes } from "../services/fields";
import { openAction } from "../ui/Action";
import type { FormValues } from "../ui/Form";
import { Field } from "../ui/fields";

type Quota = Received<"QuotaInfo">;
type RateLimit = Received<"RateLimitInfo">;

const readCount = (values: FormValues, name: string) => (values.text(name) ? Number(values.text(name)) : null);
const readSize = (values: FormValues) => givenBytes(values, "size") ?? null;
const flag = (values: FormValues, name: string) => given(values, name) ?? "none";
const sizeFlag = (values: FormValues) => shownBytes(values, "size") ?? "none";
const sizeText = (size: number | null) => (size === null ? "" : exactBytes(size));

export const editQuota = (of: "account" | "bucket", name: string, quota: Quota) =>
  openAction({
    title: `Quota of ${name}`,
    submit: "Save",
    effect: "Writes beyond the quota are refused. Nothing is deleted.",
    fields: (
      <div className="fields">
        <Field
          label="Size"
          name="size"
          placeholder="No limit"
          hint="Such as 500 GiB."
          defaultValue={sizeText(quota.bytes)}
        />
        <Field
          label="Objects"
          name="objects"
          placeholder="No limit"
          type="number"
          min={0}
          defaultValue={quota.objects?.toString()}
        />
      </div>
    ),
    command: (values) => ringfort(`${of} quota`, [name], { bytes: sizeFlag(values), objects: flag(values, "objects") }),
    async onSubmit(values) {
      const body = { bytes: readSize(values), objects: readCount(values, "objects") };
      const request = { params: { path: { name } }, body };
      await unwrap(
        of === "account"
          ? admin.PUT("/admin/v1/accounts/{name}/quota", request)
          : admin.PUT("/admin/v1/buckets/{name}/quota", request),
      );
    },
  });

const COVERS = {
  account: "All keys and sessions of the account share it, including those that it creates later.",
  bucket: "All requests to the bucket share it, anonymous ones included.",
  key: "The key shares it with its sessions, and with the keys that it creates.",
};

export const editRateLimit = (of: keyof typeof COVERS, name: string, limit: RateLimit) =>
  openAction({
    title: `Rate limit of ${name}`,
    submit: "Save",
    effect: `${COVERS[of]} Each gateway counts alone: with three behind a load balancer, set a third of the total.`,
    fields: (
      <div className="fields">
        <Field
          label="Requests per second"
          name="requests"
          placeholder="No limit"
          type="number"
          min={1}
          defaultValue={limit.requests?.toString()}
        />
        <Field
          label="Bytes per second"
          name="size"
          placeholder="No limit"
          hint="Such as 50 MiB."
          defaultValue={sizeText(limit.bytes)}
        />
      </div>
    ),
    command: (values) =>
      ringfort(`${of} limit`, [name], { requests: flag(values, "requests"), bytes: sizeFlag(values) }),
    async onSubmit(values) {
      const body = { requests: readCount(values, "requests"), bytes: readSize(values) };
      const request = { params: { path: { name } }, body };
      if (of === "account") await unwrap(admin.PUT("/admin/v1/accounts/{name}/limit", request));
      else if (of === "bucket") await unwrap(admin.PUT("/admin/v1/buckets/{name}/limit", request));
      else await unwrap(admin.PUT("/admin/v1/keys/{id}/limit", { params: { path: { id: name } }, body }));
    },
  });

/** Empty if nothing is limited. */
export const describeRateLimit = (limit: RateLimit) =>
  [
    limit.requests !== null && `${count(limit.requests, "request")}/s`,
    limit.bytes !== null && `${bytes(limit.bytes)}/s`,
  ]
    .filter(Boolean)
    .join(", ");

/** Empty if nothing is limited. */
export const describeQuota = (quota: Quota) =>
  [quota.bytes !== null && bytes(quota.bytes), quota.objects !== null && count(quota.objects, "object")]
    .filter(Boolean)
    .join(", ");
