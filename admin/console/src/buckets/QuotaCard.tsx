import { describeRateLimit, editQuota, editRateLimit } from "../accounts/limits";
import { bytes, count, number } from "../lib/format";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Bar, fillTone } from "../ui/status";
import { useBucketInfo } from "./queries";

export function QuotaCard({ bucket }: { bucket: string }) {
  const info = useBucketInfo(bucket);
  const mayEdit = useSession().can("SetLimits");
  const quota = info.data?.quota;
  const { bytes: size = null, objects = null } = info.data?.account_quota ?? {};
  const shared = [size !== null && bytes(size), objects !== null && count(objects, "object")].filter(Boolean);
  return (
    <Card
      title="Usage and quota"
      summary={`Versions and unfinished uploads count.${mayEdit ? "" : " Operators set quotas."}`}
      actions={mayEdit && quota && <Button onPress={() => editQuota("bucket", bucket, quota)}>Edit</Button>}
    >
      <Loaded query={info}>
        {({ usage, quota }) => (
          <div className="fields">
            <Usage label="Size" used={usage?.bytes} limit={quota.bytes} format={bytes} />
            <Usage label="Objects" used={usage?.objects} limit={quota.objects} format={number} />
          </div>
        )}
      </Loaded>
      {shared.length > 0 && <p>All buckets of its account may hold {shared.join(" and ")} together.</p>}
    </Card>
  );
}

export function RateLimitCard({ bucket }: { bucket: string }) {
  const info = useBucketInfo(bucket);
  const mayEdit = useSession().can("SetLimits");
  const limit = info.data?.rate_limit;
  return (
    <Card
      title="Rate limit"
      summary={`For each gateway.${mayEdit ? "" : " Operators set it."}`}
      actions={mayEdit && limit && <Button onPress={() => editRateLimit("bucket", bucket, limit)}>Edit</Button>}
    >
      <Loaded query={info}>{({ rate_limit }) => <p>{describeRateLimit(rate_limit) || "No limit."}</p>}</Loaded>
    </Card>
  );
}

function Usage({
  label,
  used,
  limit,
  format,
}: {
  label: string;
  used?: number;
  limit: number | null;
  format: (value: number) => string;
}) {
  return (
    <div className="stack tight">
      <small>{label}</small>
      <p>
        <strong>{used === undefined ? "Counting" : format(used)}</strong>{" "}
        <span className="muted">{limit === null ? "· no limit of its own" : `of ${format(limit)}`}</span>
      </p>
      {limit !== null && used !== undefined && (
        <Bar label={`${label} used`} value={used} total={limit} tone={fillTone(used, limit)} />
      )}
    </div>
  );
}
