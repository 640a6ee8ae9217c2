import { admin, type Received, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { withLocalTimes } from "../lib/format";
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

export function linkState({ state, needs_action }: Link): State {
  if (needs_action) return ["bad", state === "paused" ? "Paused" : "Needs attention"];
  return state === "copying" ? ["accent", "Copying"] : ["good", "Following"];
}

/** The server's verdict, as `ringfort replication show` prints it. */
export const describeLink = (link: Link) =>
  [withLocalTimes(link.summary), link.error ?? link.evidence?.error ?? []].flat().join(": ");

const ROLES: Record<Role["role"], State> = {
  copy: ["neutral", "Copy"],
  primary: ["neutral", "Leader"],
  "handing-over": ["accent", "Handing over"],
  secondary: ["info", "Follower"],
  deposed: ["bad", "Taken over"],
  retired: ["neutral", "Handed over"],
};

export const roleState = (role: Role): State => (role.is_contested ? ["bad", "Two leaders"] : ROLES[role.role]);
