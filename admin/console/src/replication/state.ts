import { admin, type Received, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { count } from "../lib/format";
import type { State } from "../services/parts";

export type Link = Received<"LinkInfo">;
export type Role = Received<"BucketRoleInfo">;

/** The remote that a pairing defines. */
export const SITE_REMOTE = "peer-site";

/** A bucket may send to destinations, receive from one, or both. */
export interface Replicated {
  bucket: string;
  links: Link[];
  role?: Role;
}

export const useReplicated = () =>
  useLive("replicated-buckets", async (): Promise<Replicated[]> => {
    const [{ links }, { roles }] = await Promise.all([
      unwrap(admin.GET("/admin/v1/replication")),
      unwrap(admin.GET("/admin/v1/failover")),
    ]);
    const all = new Map<string, Replicated>(
      roles.map((role) => [role.bucket, { bucket: role.bucket, links: [], role }]),
    );
    for (const link of links) {
      const entry = all.get(link.bucket) ?? { bucket: link.bucket, links: [] };
      entry.links.push(link);
      all.set(link.bucket, entry);
    }
    return [...all.values()].sort((a, b) => a.bucket.localeCompare(b.bucket));
  });

export const useRemotes = () => useLive("remotes", () => unwrap(admin.GET("/admin/v1/remotes")), 30_000);

export const destinationOf = (link: Link) => `${link.remote}/${link.target_bucket}`;

/** What checks have found wrong at the destination. */
export function faultsOf({ evidence }: Link): string[] {
  if (!evidence) return [];
  const { is_replaced, missing_keys, unforwarded_keys, different_keys, overwritten_keys } = evidence.faults;
  const missing = missing_keys + unforwarded_keys;
  return [
    is_replaced && "it is no longer the bucket that got the copy",
    missing > 0 && `it lacks versions of ${count(missing, "key")}`,
    different_keys > 0 && `it has another current version of ${count(different_keys, "key")}`,
    overwritten_keys > 0 && `clients have overwritten ${count(overwritten_keys, "key")} there`,
  ].filter((fault) => fault !== false);
}

export function linkState(link: Link): State {
  const { state, evidence, parked_keys } = link;
  if (state === "paused") return ["bad", "Paused"];
  if (state === "failing") return ["bad", "Failing"];
  if (faultsOf(link).length > 0) return ["bad", "Incomplete"];
  if (parked_keys > 0) return ["warn", "Some keys fail"];
  if (evidence?.gap_ms || evidence?.withholds_deletes) return ["warn", "Deletions may be missing"];
  if (state === "copying") return ["accent", "Copying"];
  return evidence?.error ? ["warn", "Not confirmed"] : ["good", "Following"];
}

const ROLES: Record<Role["role"], State> = {
  copy: ["neutral", "Copy"],
  primary: ["neutral", "Leader"],
  "handing-over": ["accent", "Handing over"],
  secondary: ["info", "Follower"],
  deposed: ["bad", "Taken over"],
  retired: ["neutral", "Handed over"],
};

export const roleState = (role: Role): State => (role.is_contested ? ["bad", "Two leaders"] : ROLES[role.role]);
