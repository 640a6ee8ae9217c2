import { Compass, Lock } from "lucide-react";
import { Suspense } from "react";
import { useRoute } from "../lib/route";
import { useSession } from "../session/session";
import { Page } from "../ui/layout";
import { Empty, Loading } from "../ui/states";
import { findSection } from "./sections";

const OPERATORS_ONLY = (
  <Page title="Cluster">
    <Empty icon={Lock} title="For operators">
      You lack the right for this page. Sign in with the admin token, or with an operator’s key.
    </Empty>
  </Page>
);
export const NOT_FOUND = (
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
  const current = useSection();
  const section = findSection(current);
  if (!section) return NOT_FOUND;
  if (section.rights && !section.rights.some(can)) return OPERATORS_ONLY;
  return (
    <Suspense fallback={<Loading />}>
      <section.Page />
    </Suspense>
  );
}
