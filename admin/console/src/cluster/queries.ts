import { useQuery } from "@tanstack/react-query";
import { admin, unwrap } from "../api/admin";

/** Polls while the tab is visible. An old state of the cluster is not kept for the next visit. */
export function useLive<T>(name: string, queryFn: () => Promise<T>, intervalMs = 3000) {
  return useQuery({ queryKey: [name], queryFn, refetchInterval: intervalMs, gcTime: intervalMs });
}

export const useStatus = () => useLive("status", () => unwrap(admin.GET("/admin/v1/status")));
