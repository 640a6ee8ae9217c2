import { useQuery } from "@tanstack/react-query";
import { createContext, use } from "react";
import { admin, type Received, type Schemas, unwrap } from "../api/admin";
import { cache } from "../api/cache";
import { hasStatus } from "../api/error";
import { createStore } from "../lib/store";
import { resumable, type Sessions } from "./resume";

export type Session = Received<"SessionInfo">;

export const RIGHTS = {
  ReadCluster: "See health, nodes and jobs",
  ReadAccounts: "See all accounts, without secrets",
  InspectObjects: "See the names of objects in any bucket",
  InspectAudit: "See recent changes",
  CreateSnapshots: "Take snapshots",
  ManageSnapshots: "Schedule and delete snapshots",
  RestoreObjects: "Return any bucket to an earlier state",
  Maintain: "Start scrubs and repairs",
  ChangeLayout: "Change nodes, disks and redundancy",
  SetLimits: "Set quotas and rate limits",
  ManageAccounts: "Change any account’s keys and users",
  ManageKms: "Manage encryption keys",
  ManageTargets: "Manage event targets",
  ManageReplication: "Manage replication",
  ManageTiers: "Manage tiers",
  Import: "Import from other stores",
  Recover: "Give up lost data",
  ManageOperators: "Change operators †",
  ManageJoinTokens: "Admit nodes †",
  Backup: "Make backups, with all secrets †",
  Restore: "Load backups †",
};

export type Right = keyof typeof RIGHTS;

let otherTabs: BroadcastChannel | undefined;

const lastSession = createStore<{ name: string; isSignedOut?: boolean } | null>(null);

/** Who was last signed in since the page was loaded. */
export const useLastSession = lastSession.useValue;

export const SessionContext = createContext<Session | null>(null);

/** `can` only decides what to offer. The server checks every request. */
export function useSession() {
  const session = use(SessionContext);
  if (!session) throw new Error("This view needs a session.");
  return {
    ...session,
    account: chosenAccount() ?? session.account,
    can: (right: Right) => session.rights.includes(`admin:${right}`),
  };
}

export async function getSession(): Promise<Session | null> {
  try {
    const session = await unwrap(admin.GET("/admin/v1/session"));
    lastSession.set({ name: session.name });
    return session;
  } catch (error) {
    if (hasStatus(error, 401)) return null;
    throw error;
  }
}

export const useSignInMethods = () =>
  useQuery({ queryKey: ["sign-in"], queryFn: () => unwrap(admin.GET("/admin/v1/sign-in")) });

export async function signIn(body: Schemas["SignIn"]) {
  await unwrap(admin.POST("/admin/v1/session", { body }));
  const session = await getSession();
  if (!session) throw new Error("The browser did not keep the session. Allow cookies for this site.");
  cache.removeQueries({ type: "inactive" });
  await setSession(session);
  otherTabs?.postMessage("changed");
}

export async function signOut() {
  try {
    await unwrap(admin.DELETE("/admin/v1/session"));
    location.assign(location.pathname);
  } catch (error) {
    // Without a quorum the server fails, but still clears the cookie.
    if (!(await sessions.hasEnded())) throw error;
    lastSession.set({ name: "", isSignedOut: true });
  }
  otherTabs?.postMessage("changed");
}

async function setSession(session: Session | null) {
  // An answer that is on its way may describe the previous cookie.
  await cache.cancelQueries({ queryKey: ["session"] });
  cache.setQueryData(["session"], session);
}

/** Tabs share the cookie, so each must learn when another signs in or out. */
export function followOtherTabs() {
  const channel = new BroadcastChannel("ringfort-session");
  otherTabs = channel;
  channel.onmessage = () => cache.refetchQueries({ queryKey: ["session"] });
  return () => channel.close();
}

/** The same for every session of one user, role or token. */
export const identityOf = (session?: Session | null) =>
  session ? JSON.stringify([session.kind, session.account, session.arn, session.name]) : undefined;

const sessions: Sessions = {
  identity: () => identityOf(cache.getQueryData<Session>(["session"])),
  subscribe: (listener) => cache.getQueryCache().subscribe(listener),
  async hasEnded() {
    // If the server cannot say, the caller reports its own error.
    const hasEnded = (await getSession().catch(() => undefined)) === null;
    if (hasEnded) await setSession(null);
    return hasEnded;
  },
};

/** Ties work to the identity that is signed in now. Each of its runs gets a `Send` for its signal. */
export function asCurrentIdentity() {
  const owner = sessions.identity();
  return (signal: AbortSignal) => resumable(sessions, owner, signal);
}

/**
 * The account in which the admin token acts: always the one that the page shows, or the server would pick a bucket's owner.
 * It is part of the address, so changing it starts the page afresh.
 */
export function chosenAccount(): string | undefined {
  const session = cache.getQueryData<Session>(["session"]);
  if (session?.kind !== "token") return undefined;
  return new URLSearchParams(location.search).get("account") || session.account;
}

/** Where clients reach S3, or empty if this process does not know. */
export function s3Endpoint({ s3_url, s3_port }: Session): string {
  return s3_url ?? (s3_port ? `${location.protocol}//${location.hostname}:${s3_port}` : "");
}
