// A point in a bucket's history: a snapshot, or a time.

import { useQuery } from "@tanstack/react-query";
import { admin, type Received, unwrap } from "../api/admin";
import { usePermissions } from "../buckets/permissions";
import { useBucketInfo } from "../buckets/queries";
import { exactTime } from "../lib/format";
import { href, type Query } from "../lib/route";
import { useSession } from "../session/session";

export type Snapshot = Received<"SnapshotInfo">;
export type Point = { snapshot: string; ms?: never } | { ms: number; snapshot?: never };

export function pointIn({ snapshot, at }: Query): Point | undefined {
  if (snapshot) return { snapshot };
  return at && /^\d{1,15}$/.test(at) ? { ms: Number(at) } : undefined;
}

export const describePoint = (point: Point) =>
  point.snapshot === undefined ? exactTime(point.ms) : `the snapshot “${point.snapshot}”`;

export const pointHref = (bucket: string, point?: Point, query: Query = {}) =>
  href(["buckets", bucket, "snapshots"], { snapshot: point?.snapshot, at: point?.ms?.toString(), ...query });

export const inBucket = (name: string) => ({ params: { path: { name } } });

export const useSnapshots = (bucket: string) =>
  useQuery({
    queryKey: ["snapshots", bucket],
    queryFn: () => unwrap(admin.GET("/admin/v1/buckets/{name}/snapshots", inBucket(bucket))),
    refetchInterval: ({ state }) => !state.error && (state.data?.snapshots.every((it) => it.is_final) ? 30_000 : 2000),
  });

export function useSnapshotRights(bucket: string) {
  const { can, is_account_admin, account } = useSession();
  const isOwner = useBucketInfo(bucket).data?.owner === account && is_account_admin;
  const mayList = usePermissions(bucket)("ListBucketVersions");
  return {
    mayInspect: mayList || can("InspectObjects"),
    mayTake: isOwner || can("CreateSnapshots"),
    mayManage: isOwner || can("ManageSnapshots"),
    mayRestore: can("RestoreObjects"),
    mayClone: can("ManageAccounts") && can("InspectObjects"),
  };
}
