// The steps to replace each dead disk or node. They follow from the status alone, so they survive restarts and reloads.

import { capitalize, withLocalTimes } from "../lib/format";
import { href } from "../lib/route";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { openDialog } from "../ui/Dialog";
import { Card } from "../ui/layout";
import { Snippet } from "../ui/Snippet";
import { Prose } from "../ui/status";
import { AddNode } from "./AddNode";
import { type Disk, holdsData, type Node, needsReplacing, type Status, shortId, sortedNodes } from "./health";
import { showPlan } from "./PlanDialog";

const GIVING_UP = {
  disk: "Its data is rebuilt on the other disks. It does not come back in by itself. Keep it until nothing is missing.",
  node: "Its data is rebuilt on the other nodes, as far as they have room. If it returns, it takes part again.",
};

export const giveUp = (what: string, kind: keyof typeof GIVING_UP) =>
  showPlan(`Give up ${kind} ${what}?`, { out: { what } }, GIVING_UP[kind]);

export const removeDisk = (disk: Disk) =>
  showPlan(
    `Remove disk ${shortId(disk)}?`,
    { remove: { what: shortId(disk) } },
    "It holds nothing, and leaves the list.",
  );

export function Replacements({ status }: { status: Status }) {
  return sortedNodes(status).flatMap((node) =>
    node.is_reachable
      ? node.disks
          .filter((disk) => needsReplacing(disk, node, status))
          .map((disk) => <DeadDisk key={disk.id} {...{ disk, node, status }} />)
      : node.watch.standing !== "maintenance" && <DeadNode key={node.id} node={node} status={status} />,
  );
}

function DeadDisk({ disk, node, status }: { disk: Disk; node: Node; status: Status }) {
  const mayChange = useSession().can("ChangeLayout");
  const isOut = disk.standing === "out";
  // The old disk may hold the only good copy of a damaged object.
  const hasLosses = Boolean(status.damage?.groups.some(({ cause }) => cause === "body_lost" || cause === "suspected"));
  const isSpent = isOut && disk.partitions === 0 && status.replication.is_whole;
  const why = status.bad_disks.find((bad) => bad.disk === disk.id)?.why ?? disk.writes_closed ?? "It is missing";
  if (isSpent && !hasLosses)
    return (
      <Card
        title={`Disk ${shortId(disk)} of ${node.name} is no longer needed`}
        summary="Every object has all its replicas again."
        actions={
          mayChange && (
            <Button variant="primary" onPress={() => removeDisk(disk)}>
              Remove the old disk
            </Button>
          )
        }
      />
    );
  return (
    <Card
      title={`Replace disk ${shortId(disk)} of ${node.name}`}
      summary={
        isOut ? (
          "It is out. If it works again, “Use” in its menu brings it back. If its successor is in place, only wait."
        ) : (
          <Prose text={capitalize(withLocalTimes(why))} />
        )
      }
      actions={mayChange && !isOut && <Button onPress={() => giveUp(shortId(disk), "disk")}>Rebuild without it</Button>}
    >
      <DiskSteps disk={disk} node={node} progress={status.replication.sentence} />
      {hasLosses && (
        <p>
          Do not empty or remove it: it may hold what <a href={href(["damage"])}>damaged objects</a> lack.
        </p>
      )}
    </Card>
  );
}

export function DiskSteps({ disk, node, progress }: { disk: Disk; node: Node; progress?: string }) {
  return (
    <ol className="procedure">
      <li>
        Stop {node.name}, and mount an empty disk in place of {shortId(disk)}. Its log names the folder.
      </li>
      <li>
        <p>Mark the folder as new, and start {node.name} as before. This console may be away meanwhile.</p>
        <Snippet label="command" text="touch FOLDER/new-disk" />
        <small>
          In a server’s first data folder, the file is <code>disk1/new-disk</code>.
        </small>
      </li>
      <Waiting progress={progress}>Wait for the rebuild. Until then, keep the old disk, and replace no other.</Waiting>
      <li>Remove the old disk from the list. This page offers that when it is safe.</li>
    </ol>
  );
}

function DeadNode({ node, status }: { node: Node; status: Status }) {
  const { can } = useSession();
  const isOut = node.watch.standing === "out";
  const isReplaced = node.name.includes("-replaced-");
  if (!holdsData(node) && !isOut) return null;
  return (
    <Card
      title={isReplaced ? `${node.name} has a successor` : `Replace ${node.name}, if it is lost`}
      summary={!isReplaced && "If it has only stopped, start it: it catches up by itself."}
    >
      <ol className="procedure">
        {!isOut && (
          <li>
            <p>Give it up, so that its data is rebuilt.</p>
            {can("ChangeLayout") && <Button onPress={() => giveUp(node.name, "node")}>Give up {node.name}</Button>}
          </li>
        )}
        {!isReplaced && (
          <li>
            <p>Start a new machine under its name. You need nothing from the old one.</p>
            {can("ManageJoinTokens") && isOut && (
              <Button
                variant="primary"
                onPress={() => openDialog(<AddNode control={status.control.answering} replaced={node} />)}
              >
                Join its replacement
              </Button>
            )}
          </li>
        )}
        <Waiting progress={isOut ? status.replication.sentence : undefined}>
          Wait for the rebuild before you replace another machine.
        </Waiting>
      </ol>
    </Card>
  );
}

function Waiting({ progress, children }: { progress?: string; children: string }) {
  return (
    <li>
      <p>{children}</p>
      {progress && (
        <p className="muted">
          Now: <Prose text={withLocalTimes(progress)} />
        </p>
      )}
    </li>
  );
}
