import { Plus } from "lucide-react";
import { bytes, dateTime, duration, number } from "../lib/format";
import { showResult } from "../services/parts";
import { useSession } from "../session/session";
import { ActionMenu, Button } from "../ui/Button";
import { openDialog } from "../ui/Dialog";
import { Card, Page } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Badge, Notice } from "../ui/status";
import { Table } from "../ui/Table";
import { AddNode } from "./AddNode";
import {
  type Disk,
  diskVerdict,
  hasWeight,
  holdsData,
  type Node,
  nodeVerdict,
  presentDisks,
  type Status,
  shortId,
  sortedNodes,
} from "./health";
import type { Change } from "./layoutCommand";
import { Moves } from "./Moves";
import { showPlan } from "./PlanDialog";
import { useStatus } from "./queries";
import { DiskSteps, giveUp, Replacements, removeDisk } from "./Replacements";
import { DiskFill } from "./Topology";

export function NodesPage() {
  const query = useStatus();
  const { can } = useSession();
  return (
    <Page
      title="Nodes"
      summary="Every change shows its plan first."
      actions={
        query.data &&
        can("ManageJoinTokens") && (
          <Button
            icon={Plus}
            variant="primary"
            onPress={() => openDialog(<AddNode control={query.data.control.members} taken={query.data.nodes} />)}
          >
            Add node
          </Button>
        )
      }
    >
      <Loaded query={query}>
        {(status) =>
          !query.isError && (
            <>
              <Replacements status={status} />
              <Moves status={status} />
              {sortedNodes(status).map((node) => (
                <NodeCard key={node.id} node={node} status={status} />
              ))}
            </>
          )
        }
      </Loaded>
    </Page>
  );
}

function NodeCard({ node, status }: { node: Node; status: Status }) {
  const [tone, label] = nodeVerdict(node);
  const mayChange = useSession().can("ChangeLayout");
  const facts = [
    node.address,
    node.zone && `zone ${node.zone}`,
    node.release,
    node.uptime_s && `up for ${duration(node.uptime_s)}`,
    status.control.members.includes(node.name) && "in the control set",
  ];
  return (
    <Card
      title={node.name}
      summary={facts.filter(Boolean).join(" · ")}
      actions={
        <>
          <Badge tone={tone}>{label}</Badge>
          {mayChange && <NodeActions node={node} />}
        </>
      }
    >
      {node.error ? (
        <Notice tone="bad">{node.error}</Notice>
      ) : (
        <Table
          label={`Disks of ${node.name}`}
          rows={presentDisks(node)}
          rowKey={({ id }) => id}
          columns={[
            { title: "Disk", cell: ({ id }) => <code>{id.slice(0, 8)}</code> },
            {
              title: "State",
              cell: (disk) => {
                const [tone, label] = diskVerdict(disk, node, status);
                return <Badge tone={tone}>{label}</Badge>;
              },
            },
            { title: "File system", cell: (disk) => <DiskFill disk={disk} /> },
            { title: "Stored", kind: "number", isWideOnly: true, cell: (disk) => bytes(disk.live_bytes) },
            { title: "Partitions", kind: "number", isWideOnly: true, cell: (disk) => number(disk.partitions) },
            {
              title: "Median fsync",
              kind: "number",
              isWideOnly: true,
              cell: ({ health }) => (health?.syncs ? `${number(health.sync_median_us / 1000)} ms` : "–"),
            },
            {
              title: "Last scrub",
              kind: "number",
              isWideOnly: true,
              cell: ({ scrub }) => (scrub?.last ? dateTime(scrub.last.ended_ms) : "None yet"),
            },
            mayChange && {
              title: "Actions",
              kind: "controls",
              cell: (disk) => <DiskActions disk={disk} node={node} />,
            },
          ]}
        />
      )}
    </Card>
  );
}

const plan = (title: string, change: Change, effect: string) => () => showPlan(title, change, effect);

function DiskActions({ disk, node }: { disk: Disk; node: Node }) {
  const what = shortId(disk);
  const isIn = disk.standing === "in";
  return (
    <ActionMenu
      label={`Actions for disk ${what}`}
      actions={{
        Use:
          (isIn ? disk.weight_bytes === 0 : disk.standing === "out" && !disk.writes_closed) &&
          plan(`Store data on disk ${what}?`, { use: { what } }, "It gets a share of the data, by its size."),
        Drain:
          isIn &&
          disk.weight_bytes > 0 &&
          plan(
            `Drain disk ${what}?`,
            { drain: { what } },
            "Its data moves to other disks. Keep it until it shows as unused.",
          ),
        Replace: () => showResult(`Replace disk ${what}`, <DiskSteps disk={disk} node={node} />),
        "Give up": isIn && (() => giveUp(what, "disk")),
        Remove: disk.partitions === 0 && (() => removeDisk(disk)),
      }}
    />
  );
}

function NodeActions({ node }: { node: Node }) {
  const { name } = node;
  const hasUnusedDisk = node.disks.some((disk) => disk.standing === "in" && disk.weight_bytes === 0);
  return (
    <>
      {hasUnusedDisk && (
        <Button
          variant="primary"
          onPress={plan(
            `Store data on ${name}?`,
            { use: { what: name } },
            "Its disks get a share of the data, by their size. Clients keep working meanwhile.",
          )}
        >
          Use
        </Button>
      )}
      {hasWeight(node) && (
        <Button
          onPress={plan(
            `Drain ${name}?`,
            { drain: { what: name } },
            "Its data moves to other nodes. Keep it running until it shows as unused.",
          )}
        >
          Drain
        </Button>
      )}
      <ActionMenu
        label={`Actions for ${name}`}
        actions={{
          "Start maintenance":
            node.watch.standing === "in" &&
            plan(
              `Start maintenance of ${name}?`,
              { maintenance: { node: name } },
              "Its data is not rebuilt elsewhere, however long it is stopped.",
            ),
          "Return to service":
            node.watch.standing !== "in" &&
            plan(`Return ${name} to service?`, { in: { node: name } }, "It takes part like any other node."),
          "Give up": !node.is_reachable && node.watch.standing !== "out" && (() => giveUp(name, "node")),
          Remove:
            !holdsData(node) &&
            plan(
              `Remove ${name}?`,
              { remove: { what: name } },
              "To join again, it needs an empty folder and a new token.",
            ),
        }}
      />
    </>
  );
}
