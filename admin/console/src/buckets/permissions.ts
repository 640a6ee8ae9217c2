// What to offer in a bucket. The server still checks every request, so if it cannot say, everything is offered.

import { useQuery } from "@tanstack/react-query";
import { admin, unwrap } from "../api/admin";
import { useSession } from "../session/session";
import { useBucketInfo } from "./queries";

const CLOSED = ["importing", "cloning", "read-only"];

export const getPermissions = (name: string, prefix = "") =>
  unwrap(admin.GET("/admin/v1/buckets/{name}/permissions", { params: { path: { name }, query: { prefix } } }));

/** Tells whether an S3 action, without `s3:`, can be allowed. `prefix` is the folder or the object in view. */
export function usePermissions(name: string, prefix = "") {
  const { is_account_admin } = useSession();
  const { data, isError } = useQuery({
    queryKey: ["permissions", name, prefix],
    queryFn: () => getPermissions(name, prefix),
  });
  const isClosed = useBucketInfo(name).data?.traits.some((trait) => CLOSED.includes(trait));
  return (action: string) => {
    if (isClosed && /^(Put|Delete)Object/.test(action)) return false;
    return data ? data.actions.includes(`s3:${action}`) : isError || is_account_admin;
  };
}

/** The buckets and folders that the user's own policies name, and whether they may create a bucket. */
export const usePlaces = () =>
  useQuery({ queryKey: ["places"], queryFn: () => unwrap(admin.GET("/admin/v1/session/places")) });
