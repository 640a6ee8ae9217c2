// The dialogs for quotas and rate limits, which accounts, buckets and keys share.

import { admin, type Received, unwrap } from "../api/admin";
import { cache } from "../api/cache";
import { ringfort } from "../lib/command";
import { bytes, count, exactBytes } from "../lib/format";
import { given, givenBytes, shownBytes } from "../services/fields";
import { openAction } from "../ui/Action";
import type { FormValues } from "../ui/Form";
import { Field } from "../ui/fields";

type Quota = Received<"QuotaInfo">;
type RateLimit = Received<"RateLimitInfo">;

type Holder = "account" | "bucket" | "key";

const KINDS = {
  quota: { title: "Quota", verb: "quota", unit: "objects", count: "Objects", min: 0, size: "Size" },
  rate_limit: {
    title: "Rate limit",
    verb: "limit",
    unit: "requests",
    count: "Requests per second",
    min: 1,
    size: "Bytes per second",
  },
};

const COVERS = {
  account: "All keys and sessions of the account share it, including those that it creates later.",
  bucket: "All requests to the bucket share it, anonymous ones included.",
  key: "The key shares it with its sessions, and with the keys that it creates.",
};

export function editQuota(of: "account" | "bucket", name: string, quota: Quota) {
  const effect = "Writes beyond the quota are refused. Nothing is deleted.";
  const route = of === "account" ? "/admin/v1/accounts/{name}/quota" : "/admin/v1/buckets/{name}/quota";
  ask("quota", of, name, effect, [quota.objects, quota.bytes], ([objects, bytes], headers) =>
    unwrap(admin.PUT(route, { params: { path: { name } }, body: { objects, bytes }, headers })),
  );
}

export function editRateLimit(of: Holder, name: string, limit: RateLimit) {
  const effect = `${COVERS[of]} Each gateway counts alone: with three behind a load balancer, set a third of the total.`;
  ask("rate_limit", of, name, effect, [limit.requests, limit.bytes], ([requests, bytes], headers) => {
    const sent = { body: { requests, bytes }, headers };
    if (of === "key")
      return unwrap(admin.PUT("/admin/v1/keys/{id}/limit", { params: { path: { id: name } }, ...sent }));
    const route = of === "account" ? "/admin/v1/accounts/{name}/limit" : "/admin/v1/buckets/{name}/limit";
    return unwrap(admin.PUT(route, { params: { path: { name } }, ...sent }));
  });
}

/** `null` is no limit. */
type Pair = [count: number | null, bytes: number | null];
type Save = (limits: Pair, headers: Record<string, string>) => Promise<unknown>;

function ask(kind: keyof typeof KINDS, of: Holder, name: string, effect: string, stored: Pair, save: Save) {
  const { title, verb, unit, count, min, size } = KINDS[kind];
  const [storedCount, storedSize] = [stored[0]?.toString(), stored[1] === null ? "" : exactBytes(stored[1])];
  // `JSON.stringify` would round the last digits of a very large number.
  const [seenCount, seenSize] = stored.map((it) => (it === null ? null : BigInt(it)));
  const flags = (it: FormValues) => ({ [unit]: given(it, "count") ?? "none", bytes: shownBytes(it, "size") ?? "none" });
  openAction({
    title: `${title} of ${name}`,
    submit: "Save",
    effect,
    fields: (
      <div className="fields">
        <Field label={count} name="count" placeholder="No limit" type="number" min={min} defaultValue={storedCount} />
        <Field label={size} name="size" placeholder="No limit" hint="Such as 500 MiB." defaultValue={storedSize} />
      </div>
    ),
    command: (values) => ringfort(`${of} ${verb}`, [name], flags(values)),
    async onSubmit(it) {
      const headers = { "x-ringfort-replaces": `{"${unit}":${seenCount},"bytes":${seenSize}}` };
      await save([given(it, "count") ? Number(it.text("count")) : null, givenBytes(it, "size") ?? null], headers);
      // The next form must start from the new value.
      await cache.refetchQueries({ queryKey: of === "bucket" ? [of, name] : [`${of}s`], type: "active" });
    },
  });
}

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
