import { OPERATORS } from "../accounts/operators";
import { href, queryString } from "../lib/route";
import { ObjectBrowser } from "../objects/ObjectBrowser";
import { useSession } from "../session/session";
import { SnapshotsTab } from "../snapshots/SnapshotsTab";
import { Page } from "../ui/layout";
import { Badge } from "../ui/status";
import { CorsTab } from "./CorsTab";
import { EventsTab } from "./EventsTab";
import { LifecycleTab } from "./LifecycleTab";
import { PolicyTab } from "./PolicyTab";
import { usePermissions } from "./permissions";
import { describeUsage, useBucketInfo } from "./queries";
import { SettingsTab } from "./SettingsTab";
import { ClosedNotice, Traits } from "./Traits";
import { UsageTab } from "./UsageTab";

/** `needs`: the action that reads the tab. Operators with `right` see it through the admin API instead. */
const TABS = [
  { id: "objects", label: "Objects", View: ObjectBrowser },
  { id: "snapshots", label: "Snapshots", View: SnapshotsTab, needs: "ListBucketVersions", right: "ReadAccounts" },
  { id: "usage", label: "Usage", View: UsageTab, needs: "ListBucketVersions", right: "InspectObjects" },
  { id: "settings", label: "Settings", View: SettingsTab, needs: "GetBucketVersioning", right: "ReadAccounts" },
  { id: "policy", label: "Policy", View: PolicyTab, needs: "GetBucketPolicy" },
  { id: "lifecycle", label: "Lifecycle", View: LifecycleTab, needs: "GetLifecycleConfiguration" },
  { id: "events", label: "Events", View: EventsTab, needs: "GetBucketNotification" },
  { id: "cors", label: "CORS", View: CorsTab, needs: "GetBucketCORS" },
] as const;

export function BucketPage({ bucket, tab }: { bucket: string; tab?: string }) {
  const { account, kind, can } = useSession();
  const { usage, traits, owner = account } = useBucketInfo(bucket).data ?? {};
  const may = usePermissions(bucket);
  // Others may be allowed to list only some folders, so they always get the objects.
  const hasObjects = account !== OPERATORS || may("ListBucket");
  const current = TABS.find(({ id }) => id === (tab || (hasObjects ? "objects" : "settings"))) ?? TABS[0];
  const offered = TABS.filter(
    (tab) => tab === current || ("needs" in tab ? may(tab.needs) || ("right" in tab && can(tab.right)) : hasObjects),
  );
  return (
    <Page
      title={bucket}
      parents={[["Buckets", href(["buckets"])]]}
      actions={
        <>
          {usage && (
            <span className="muted">
              {describeUsage(usage)}
              {traits?.includes("versioned") && " and versions"}
            </span>
          )}
          {owner !== account && <Badge tone="warn">Belongs to {owner}</Badge>}
          {owner !== account && kind === "token" && (
            <a href={queryString({ account: owner }) + location.hash}>Switch to {owner}</a>
          )}
          <Traits traits={traits} />
        </>
      }
    >
      <ClosedNotice bucket={bucket} traits={traits} />
      <nav className="tabs" aria-label="Bucket">
        {offered.map(({ id, label }) => (
          <a key={id} href={href(["buckets", bucket, id])} aria-current={id === current.id ? "page" : undefined}>
            {label}
          </a>
        ))}
      </nav>
      <current.View bucket={bucket} />
    </Page>
  );
}
