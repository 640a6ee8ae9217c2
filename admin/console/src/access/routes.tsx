import { useRoute } from "../lib/route";
import { IdentitiesPage } from "./IdentitiesPage";
import { IdentityPage } from "./IdentityPage";
import { PoliciesPage } from "./PoliciesPage";
import { PolicyPage } from "./PolicyPage";

export { ConnectPage } from "./ConnectPage";
export { ExplainPage } from "./ExplainPage";
export { KeysPage } from "./KeysPage";

export const UserRoutes = () => <IdentityRoutes kind="User" />;
export const GroupRoutes = () => <IdentityRoutes kind="Group" />;
export const RoleRoutes = () => <IdentityRoutes kind="Role" />;

function IdentityRoutes({ kind }: { kind: "User" | "Group" | "Role" }) {
  const [, name] = useRoute().path;
  return name ? <IdentityPage identity={{ kind, name }} /> : <IdentitiesPage kind={kind} />;
}

export function PolicyRoutes() {
  const [, arn] = useRoute().path;
  return arn ? <PolicyPage arn={arn} /> : <PoliciesPage />;
}
