import { bytes, count, dateTime, duration } from "../lib/format";
import { Remark, StateBadge } from "../services/parts";
import { useSession } from "../session/session";
import { ActionMenu, Button } from "../ui/Button";
import { Card, Facts } from "../ui/layout";
import { clearRole, completeness, handOver, promote, standBy } from "./roleActions";
import { destinationOf, type Replicated, type Role, roleState } from "./state";
import { UnsentChanges } from "./UnsentChanges";

function describe(role?: Role) {
  const peer = role?.peer ?? "the other site";
  return {
    none: "Clients write here. Another Ringfort can take over once its copy stands by.",
    copy: "Another site replicates into this bucket, and clients can write to it too.",
    primary: "Clients write here. The bucket accepts no replicas.",
    "handing-over": `Read-only, while the last changes go to ${peer}.`,
    secondary: `Read-only. Clients write to ${peer}.`,
    deposed: `Read-only, because ${peer} has taken over.`,
    retired: `Read-only. It was handed over to ${peer}.`,
  }[role?.role ?? ("none" as const)];
}

export function RoleCard({ bucket, role, links }: Replicated) {
  const { can } = useSession();
  const kind = role?.role;
  const isCopy = kind === "copy" || kind === "secondary" || kind === "deposed";
  return (
    <Card
      title="Failover"
      summary={describe(role)}
      actions={
        <>
          {role && <StateBadge state={roleState(role)} />}
          {can("ManageReplication") && (
            <>
              {kind === "copy" && <Button onPress={() => standBy(bucket)}>Stand by</Button>}
              {links.length > 0 && (!isCopy || kind === "copy") && kind !== "retired" && (
                <Button onPress={() => handOver(bucket, role?.peer ? [role.peer] : links.map(destinationOf))}>
                  Hand over
                </Button>
              )}
              {isCopy && (
                <Button variant="danger" onPress={() => promote(role)}>
                  Take over
                </Button>
              )}
              {role && kind !== "copy" && (
                <ActionMenu
                  label={`Actions for the role of ${bucket}`}
                  actions={{ "Remove the role": () => clearRole(bucket) }}
                />
              )}
            </>
          )}
        </>
      }
    >
      {role?.is_contested && (
        <Remark
          tone="bad"
          text="Another site claims to be the newer leader. Let clients write to only one of the two."
        />
      )}
      {role && (
        <Facts
          facts={{
            "Other site": role.peer,
            Complete: isCopy && completeness(role),
            "Last report": role.silent_ms !== null && `${duration(role.silent_ms / 1000)} ago`,
            Since: role.since_ms !== null && dateTime(role.since_ms),
          }}
        />
      )}
      {role?.unsent && (
        <>
          <Remark
            tone="warn"
            text={`This site never sent ${count(role.unsent.changes, "change")} (${bytes(role.unsent.bytes)})${role.unsent.is_complete ? "" : ", and the search goes on"}. ${role.unsent.error ?? ""}`}
          />
          <UnsentChanges bucket={bucket} />
        </>
      )}
    </Card>
  );
}
