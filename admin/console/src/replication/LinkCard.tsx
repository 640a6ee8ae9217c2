import { useState } from "react";
import { admin, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { capitalize, dateTime } from "../lib/format";
import { Remark, StateBadge, Subject } from "../services/parts";
import { useSession } from "../session/session";
import { ActionMenu, Button } from "../ui/Button";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Pager, Table } from "../ui/Table";
import { checkCopies, compare } from "./checks";
import { changeLink, removeRule } from "./linkActions";
import { describeLink, destinationOf, type Link, linkState } from "./state";

export function LinkCard({ link }: { link: Link }) {
  const { can } = useSession();
  const mayManage = can("ManageReplication");
  const remedy = link.error?.includes("replication resume") ? "resume" : "repair";
  const removal = (rule: string) => [`Remove the rule for ${rule}`, () => removeRule(link, rule)] as const;
  return (
    <Card
      title={`To ${destinationOf(link)}`}
      actions={
        <>
          <StateBadge state={linkState(link)} />
          <Button onPress={() => checkCopies(link.bucket)}>Check</Button>
          {(mayManage || can("InspectObjects")) && (
            <ActionMenu
              label={`Actions for ${destinationOf(link)}`}
              actions={{
                "Compare all keys": can("InspectObjects") && (() => compare(link, mayManage)),
                "Repair the destination": mayManage && (() => changeLink(link, "repair")),
                ...(mayManage && link.rules.length > 1 && Object.fromEntries(link.rules.map(removal))),
                "Stop replicating": mayManage && (() => changeLink(link, "remove")),
              }}
            />
          )}
        </>
      }
    >
      <Remark tone={link.needs_action ? "bad" : "neutral"} text={describeLink(link)}>
        {mayManage && link.needs_action && (
          <Button onPress={() => changeLink(link, remedy)}>{capitalize(remedy)}</Button>
        )}
      </Remark>
      {link.parked_keys > 0 && can("InspectObjects") && <FailingKeys link={link} />}
      <small>Last check: {link.evidence?.checked_ms ? dateTime(link.evidence.checked_ms) : "none recorded"}</small>
    </Card>
  );
}

function FailingKeys({ link }: { link: Link }) {
  const [visited, setVisited] = useState<string[]>([]);
  const params = { path: { bucket: link.bucket }, query: { target: destinationOf(link), after: visited.at(-1) } };
  const page = useLive(
    `parked ${JSON.stringify(params)}`,
    () => unwrap(admin.GET("/admin/v1/replication/{bucket}/parked", { params })),
    10_000,
  );
  return (
    <Loaded query={page}>
      {({ keys, next }) => (
        <>
          <Table
            label="Keys that keep failing"
            rows={keys}
            rowKey={({ key }) => key}
            columns={[
              { title: "Key", cell: ({ key, error }) => <Subject name={key} error={error} /> },
              { title: "Since", isWideOnly: true, cell: ({ since_ms }) => dateTime(since_ms) },
            ]}
          />
          <Pager
            onPrevious={visited.length > 0 && (() => setVisited(visited.slice(0, -1)))}
            onNext={next !== null && (() => setVisited([...visited, next]))}
          />
        </>
      )}
    </Loaded>
  );
}
