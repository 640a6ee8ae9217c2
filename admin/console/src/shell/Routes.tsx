import { Compass, Lock } from "lucide-react";
import { ConnectPage } from "../access/ConnectPage";
import { ExplainPage } from "../access/ExplainPage";
import { IdentitiesPage } from "../access/IdentitiesPage";
import { IdentityPage } from "../access/IdentityPage";
import { KeysPage } from "../access/KeysPage";
import { PoliciesPage } from "../access/PoliciesPage";
import { PolicyPage } from "../access/PolicyPage";
import { BucketPage } from "../buckets/BucketPage";
import { BucketsPage } from "../buckets/BucketsPage";
import { JobsPage } from "../cluster/JobsPage";
import { NodesPage } from "../cluster/NodesPage";
import { OverviewPage } from "../cluster/OverviewPage";
import { useRoute } from "../lib/route";
import { ObjectPage } from "../objects/ObjectPage";
import { useSession } from "../session/session";
import { Page } from "../ui/layout";
import { Empty } from "../ui/states";

const IDENTITY_KINDS = { users: "User", groups: "Group", roles: "Role" } as const;
const CLUSTER_PAGES = { overview: <OverviewPage />, nodes: <NodesPage />, jobs: <JobsPage /> };

const OPERATORS_ONLY = (
  <Page title="Cluster">
    <Empty icon={Lock} title="For operators">
      To see the cluster, sign in with the admin token or with a key from <code>ringfort operator add</code>.
    </Empty>
  </Page>
);
const NOT_FOUND = (
  <Page title="Not found">
    <Empty icon={Compass} title="No view has this address">
      <a href="#/">Go to the start</a>
    </Empty>
  </Page>
);

export function useSection(): string {
  const home = useSession().can("ReadCluster") ? "overview" : "buckets";
  return useRoute().path[0] || home;
}

export function Routes() {
  const { can } = useSession();
  const section = useSection();
  const { path, query } = useRoute();
  const [, name, tab] = path;
  switch (section) {
    case "overview":
    case "nodes":
    case "jobs":
      return can("ReadCluster") ? CLUSTER_PAGES[section] : OPERATORS_ONLY;
    case "buckets":
      if (!name) return <BucketsPage />;
      // A browser would resolve these, and send the request to another route.
      if (name === "." || name === "..") return NOT_FOUND;
      if (tab === "object" && query.key)
        return <ObjectPage key={query.key} object={{ bucket: name, key: query.key, version: query.version }} />;
      return <BucketPage bucket={name} tab={tab} />;
    case "users":
    case "groups":
    case "roles":
      return name ? (
        <IdentityPage identity={{ kind: IDENTITY_KINDS[section], name }} />
      ) : (
        <IdentitiesPage kind={IDENTITY_KINDS[section]} />
      );
    case "policies":
      return name ? <PolicyPage arn={name} /> : <PoliciesPage />;
    case "keys":
      return <KeysPage />;
    case "explain":
      return <ExplainPage />;
    case "connect":
      return <ConnectPage />;
    default:
      return NOT_FOUND;
  }
}
