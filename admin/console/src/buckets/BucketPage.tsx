import { href, queryString } from "../lib/route";
import { ObjectBrowser } from "../objects/ObjectBrowser";
import { useSetting, versioning } from "../s3/settings";
import { useSession } from "../session/session";
import { Page } from "../ui/layout";
import { Badge } from "../ui/status";
import { CorsTab } from "./CorsTab";
import { EventsTab } from "./EventsTab";
import { LifecycleTab } from "./LifecycleTab";
import { PolicyTab } from "./PolicyTab";
import { describeUsage, useBucketInfo } from "./queries";
import { SettingsTab } from "./SettingsTab";
import { Traits } from "./Traits";

const TABS = [
  { id: "objects", label: "Objects", View: ObjectBrowser },
  { id: "settings", label: "Settings", View: SettingsTab },
  { id: "policy", label: "Policy", View: PolicyTab },
  { id: "lifecycle", label: "Lifecycle", View: LifecycleTab },
  { id: "events", label: "Events", View: EventsTab },
  { id: "cors", label: "CORS", View: CorsTab },
] as const;

export function BucketPage({ bucket, tab }: { bucket: string; tab?: string }) {
  const current = TABS.find(({ id }) => id === tab) ?? TABS[0];
  const { account, kind } = useSession();
  const { usage, owner = account } = useBucketInfo(bucket).data ?? {};
  const versions = useSetting(versioning, bucket).data;
  return (
    <Page
      title={bucket}
      parents={[["Buckets", href(["buckets"])]]}
      actions={
        <>
          {usage && (
            <span className="muted">
              {describeUsage(usage)}
              {versions && " and versions"}
            </span>
          )}
          {owner !== account && <Badge tone="warn">Belongs to {owner}</Badge>}
          {owner !== account && kind === "token" && (
            <a href={queryString({ account: owner }) + location.hash}>Switch to {owner}</a>
          )}
          <Traits bucket={bucket} />
        </>
      }
    >
      <nav className="tabs" aria-label="Bucket">
        {TABS.map(({ id, label }) => (
          <a key={id} href={href(["buckets", bucket, id])} aria-current={id === current.id ? "page" : undefined}>
            {label}
          </a>
        ))}
      </nav>
      <current.View bucket={bucket} />
    </Page>
  );
}
