import { useState } from "react";
import { admin, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { bytes, count, dateTime, duration } from "../lib/format";
import { Remark, StateBadge, Subject } from "../services/parts";
import { useSession } from "../session/session";
import { ActionMenu, Button } from "../ui/Button";
import { Card, Facts } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Pager, Table } from "../ui/Table";
import { checkCopies, compare } from "./checks";
import { changeLink } from "./linkActions";
import { destinationOf, faultsOf, type Link, linkState } from "./state";

export function LinkCard({ link }: { link: Link }) {
  const { can } = useSession();
  const mayManage = can("ManageReplication");
  const { evidence, backlog, arrived_before_ms, lag_ms, copied_keys } = link;
  const isSure = linkState(link)[0] === "good";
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
                "Stop replicating": mayManage && (() => changeLink(link, "remove")),
              }}
            />
          )}
        </>
      }
    >
      <Troubles link={link} mayManage={mayManage} />
      {link.parked_keys > 0 && can("InspectObjects") && <FailingKeys link={link} />}
      <Facts
        facts={{
          [isSure ? "Arrived" : "Sent"]:
            arrived_before_ms !== null && `Everything before ${dateTime(arrived_before_ms)}`,
          Lag: lag_ms !== null && duration(lag_ms / 1000),
          Copied: copied_keys !== null && `${count(copied_keys, "key")} so far`,
          Waiting:
            backlog?.bytes &&
            `${backlog.is_partial ? "At least " : ""}${bytes(backlog.bytes)}${backlog.estimate_ms ? `, about ${duration(backlog.estimate_ms / 1000)}` : ""}`,
          "Last check": evidence?.checked_ms ? dateTime(evidence.checked_ms) : "None recorded",
          "Only there": evidence?.extra_keys && `The current versions of ${count(evidence.extra_keys, "key")}`,
        }}
      />
    </Card>
  );
}

function Troubles({ link, mayManage }: { link: Link; mayManage: boolean }) {
  const { error, evidence, state, parked_keys } = link;
  const faults = faultsOf(link);
  const offer = (label: string, action: Parameters<typeof changeLink>[1]) =>
    mayManage && <Button onPress={() => changeLink(link, action)}>{label}</Button>;
  return (
    <>
      {(error || state === "paused") && (
        <Remark tone="bad" text={error ?? "Replication is paused."}>
          {error?.includes("replication resume") && offer("Resume", "resume")}
        </Remark>
      )}
      {faults.length > 0 && (
        <Remark tone="bad" text={`The destination is incomplete: ${faults.join("; ")}.`}>
          {offer("Repair", "repair")}
        </Remark>
      )}
      {evidence?.error && evidence.error !== error && (
        <Remark tone="warn" text={`The last check failed: ${evidence.error}`} />
      )}
      {evidence?.gap_ms && (
        <Remark
          tone="warn"
          text="Changes expired before they were sent, so deletions may be missing there. Compare all keys."
        />
      )}
      {evidence?.withholds_deletes && (
        <Remark tone="warn" text="A rule replicates the deletion of versions, but the remote no longer allows that." />
      )}
      {parked_keys > 0 && (
        <Remark tone="warn" text={`${count(parked_keys, "key")} cannot be replicated. The others go on.`}>
          {offer("Repair", "repair")}
        </Remark>
      )}
    </>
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
