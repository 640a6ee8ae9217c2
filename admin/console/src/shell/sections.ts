// The navigation, and the page behind each link. A page's code is loaded when it is first shown.

import {
  Activity,
  Archive,
  Building2,
  CircleHelp,
  CopyPlus,
  Database,
  FileWarning,
  IdCard,
  Import,
  KeyRound,
  Layers,
  ListChecks,
  LockKeyhole,
  type LucideIcon,
  Save,
  ScrollText,
  Send,
  Server,
  ShieldCheck,
  Terminal,
  Timer,
  User,
  UserCog,
  Users,
} from "lucide-react";
import { type ComponentType, lazy } from "react";
import type { Right } from "../session/session";
import { PageNotLoaded } from "./ErrorBoundary";

export interface Section {
  /** The first part of the address. */
  path: string;
  label: string;
  icon: LucideIcon;
  /** Reads the rest of the address with `useRoute`. */
  Page: ComponentType;
  /** Without one of these rights there is neither link nor page. */
  rights?: Right[];
  /** The link is offered only to those who may list these. */
  lists?: "AccessKeys" | "Users" | "Groups" | "Roles" | "Policies";
}

export interface Group {
  title: string;
  /** Folded until it is opened, or holds the current page. */
  isFolded?: boolean;
  sections: Section[];
}

const page = <Name extends string>(load: () => Promise<Record<NoInfer<Name>, ComponentType>>, name: Name) =>
  lazy<ComponentType>(async () => ({ default: (await load().catch(() => Promise.reject(new PageNotLoaded())))[name] }));

const access = () => import("../access/routes");

// biome-ignore format: One line per page.
export const GROUPS: Group[] = [
  { title: "Cluster", sections: [
    { path: "overview", label: "Overview", icon: ShieldCheck, rights: ["ReadCluster"], Page: page(() => import("../cluster/OverviewPage"), "OverviewPage") },
    { path: "nodes", label: "Nodes", icon: Server, rights: ["ReadCluster"], Page: page(() => import("../cluster/NodesPage"), "NodesPage") },
    { path: "jobs", label: "Jobs", icon: Activity, rights: ["ReadCluster"], Page: page(() => import("../cluster/JobsPage"), "JobsPage") },
    { path: "trace", label: "Requests", icon: Timer, rights: ["InspectAudit"], Page: page(() => import("../cluster/TracePage"), "TracePage") },
  ] },
  { title: "Storage", sections: [
    { path: "buckets", label: "Buckets", icon: Database, Page: page(() => import("../buckets/routes"), "BucketRoutes") },
    { path: "connect", label: "Connect", icon: Terminal, Page: page(access, "ConnectPage") },
  ] },
  { title: "Data services", sections: [
    { path: "kms", label: "Encryption keys", icon: LockKeyhole, rights: ["ReadCluster", "ManageKms"], Page: page(() => import("../kms/KmsPage"), "KmsPage") },
    { path: "targets", label: "Event targets", icon: Send, rights: ["ReadCluster"], Page: page(() => import("../targets/TargetsPage"), "TargetsPage") },
    { path: "replication", label: "Replication", icon: CopyPlus, rights: ["ReadCluster"], Page: page(() => import("../replication/ReplicationPage"), "ReplicationRoutes") },
    { path: "tiers", label: "Tiers", icon: Archive, rights: ["ReadCluster"], Page: page(() => import("../tiers/TiersPage"), "TiersPage") },
    { path: "imports", label: "Moving in", icon: Import, rights: ["ReadCluster"], Page: page(() => import("../imports/ImportsPage"), "ImportRoutes") },
  ] },
  { title: "Access", sections: [
    { path: "keys", label: "Access keys", icon: KeyRound, lists: "AccessKeys", Page: page(access, "KeysPage") },
    { path: "users", label: "Users", icon: User, lists: "Users", Page: page(access, "UserRoutes") },
    { path: "groups", label: "Groups", icon: Users, lists: "Groups", Page: page(access, "GroupRoutes") },
    { path: "roles", label: "Roles", icon: IdCard, lists: "Roles", Page: page(access, "RoleRoutes") },
    { path: "policies", label: "Policies", icon: ScrollText, lists: "Policies", Page: page(access, "PolicyRoutes") },
    { path: "explain", label: "Why denied?", icon: CircleHelp, Page: page(access, "ExplainPage") },
  ] },
  { title: "Administration", isFolded: true, sections: [
    { path: "accounts", label: "Accounts", icon: Building2, rights: ["ReadAccounts", "SetLimits"], Page: page(() => import("../accounts/AccountsPage"), "AccountsPage") },
    { path: "operators", label: "Operators", icon: UserCog, rights: ["ReadAccounts"], Page: page(() => import("../accounts/OperatorsPage"), "OperatorsPage") },
    { path: "audit", label: "Audit log", icon: ListChecks, rights: ["InspectAudit"], Page: page(() => import("../accounts/AuditPage"), "AuditPage") },
    { path: "redundancy", label: "Redundancy", icon: Layers, rights: ["ReadCluster"], Page: page(() => import("../cluster/RedundancyPage"), "RedundancyPage") },
    { path: "damage", label: "Damaged objects", icon: FileWarning, rights: ["InspectObjects"], Page: page(() => import("../cluster/DamagePage"), "DamagePage") },
    { path: "backups", label: "Backups", icon: Save, rights: ["Backup"], Page: page(() => import("../backups/BackupsPage"), "BackupsPage") },
  ] },
];

export const findSection = (wanted?: string) =>
  GROUPS.flatMap(({ sections }) => sections).find(({ path }) => path === wanted);
