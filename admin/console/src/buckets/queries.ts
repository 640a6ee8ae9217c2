import { useQuery } from "@tanstack/react-query";
import { admin, type Received, unwrap } from "../api/admin";
import { bytes, count } from "../lib/format";
import { s3Xml } from "../s3/request";
import { all, text } from "../s3/xml";
import { useSession } from "../session/session";

export type BucketRow = Partial<Received<"BucketInfo">> & { name: string; created_ms: number };

/** Administrators and operators get the admin API's list, which has the usage. Others get S3's. */
export function useBuckets() {
  const { can, is_account_admin, kind, account } = useSession();
  return useQuery({
    queryKey: ["buckets"],
    async queryFn(): Promise<BucketRow[]> {
      if (is_account_admin || can("ReadAccounts") || can("SetLimits")) {
        const { buckets } = await unwrap(admin.GET("/admin/v1/buckets"));
        return buckets.filter(({ owner }) => kind !== "token" || owner === account);
      }
      const root = await s3Xml("GET", "ListAllMyBuckets", { bucket: "" });
      return all(root, "Bucket").map((bucket) => ({
        name: text(bucket, "Name"),
        created_ms: Date.parse(text(bucket, "CreationDate")),
      }));
    },
  });
}

export function useBucketInfo(name: string) {
  return useQuery({
    queryKey: ["bucket", name],
    queryFn: () => unwrap(admin.GET("/admin/v1/buckets/{name}", { params: { path: { name } } })),
    refetchInterval: ({ state }) => !state.error && 5000,
  });
}

type Measured = Pick<BucketRow, "usage">;

export const largestFirst = (a: Measured, b: Measured) => (b.usage?.bytes ?? 0) - (a.usage?.bytes ?? 0);

export const describeUsage = (usage: Received<"UsageInfo">) =>
  `${bytes(usage.bytes)} in ${count(usage.objects, "object")}`;
