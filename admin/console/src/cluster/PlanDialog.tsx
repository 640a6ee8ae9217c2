import { useQuery } from "@tanstack/react-query";
import { admin, type Received, unwrap } from "../api/admin";
import { inConsoleTerms } from "../lib/advice";
import { bytes, capitalize, count, duration } from "../lib/format";
import { useSession } from "../session/session";
import { Command } from "../ui/Action";
import { FormDialog, openDialog } from "../ui/Dialog";
import { Facts } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Notice, Prose } from "../ui/status";
import { Table } from "../ui/Table";
import { CapacityTable } from "./Capacity";
import { type Change, layoutCommand } from "./layoutCommand";

export const changeLayout = (change: Change, preview?: string) =>
  unwrap(admin.POST("/admin/v1/layout/changes", { body: { changes: [change], preview } }));

export const planLayout = (...changes: Change[]) => unwrap(admin.POST("/admin/v1/layout/plan", { body: { changes } }));

/** What must still hold when the user agrees. Sizes change with every write. */
const outcome = (plan?: Received<"LayoutPlan">) => JSON.stringify([plan?.after, plan?.warnings.length]);

export const showPlan = (title: string, change: Change, effect: string) =>
  openDialog(<PlanDialog title={title} change={change} effect={effect} />);

function PlanDialog({ title, effect, change }: { title: string; effect: string; change: Change }) {
  const mayApply = useSession().can("ChangeLayout");
  const plan = useQuery({ queryKey: ["plan", change], gcTime: 0, queryFn: () => planLayout(change) });
  async function apply() {
    if (outcome(await planLayout(change)) !== outcome(plan.data))
      throw new Error("The cluster has changed meanwhile. Check the new plan, then apply it.");
    await changeLayout(change, plan.data?.effect?.preview);
  }
  return (
    <FormDialog
      title={title}
      submit="Apply"
      done="Layout changed"
      isDisabled={!plan.isSuccess || !mayApply}
      isDestructive={Boolean(plan.data?.warnings.length)}
      onSubmit={apply}
    >
      <p>{effect}</p>
      <Loaded query={plan}>{details}</Loaded>
      {!mayApply && <Notice tone="info">You may see plans, but not apply them.</Notice>}
      <Command text={layoutCommand(change)} />
    </FormDialog>
  );
}

function details(plan: Received<"LayoutPlan">) {
  const { effect } = plan;
  return (
    <>
      {plan.warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          <p>
            <Prose text={capitalize(inConsoleTerms(warning))} />
          </p>
        </Notice>
      ))}
      <Facts
        facts={{
          "Gives up": effect && plan.given_up?.join(", "),
          "Readable partitions": effect && `${effect.readable_before} → ${effect.readable_after}`,
          "Writable partitions": effect && `${effect.writable_before} → ${effect.writable_after}`,
          "To copy": plan.replicas > 0 ? `${bytes(plan.bytes)} in ${count(plan.replicas, "replica")}` : "Nothing",
          Duration:
            plan.replicas > 0 &&
            `About ${duration(Math.max(plan.seconds, 1))}, at ${bytes(plan.node_bytes_per_s)}/s into each node`,
          Afterwards: `Each partition is on at least ${count(plan.after.nodes, "node")} in ${count(plan.after.zones, "zone")}`,
        }}
      />
      <CapacityTable capacity={plan.capacity} isPlanned />
      {plan.disks.length > 0 && (
        <Table
          label="Plan"
          rows={plan.disks}
          rowKey={({ disk }) => disk}
          columns={[
            {
              title: "Disk",
              cell: ({ node, disk }) => (
                <>
                  {node} <code className="muted">{disk.slice(0, 8)}</code>
                </>
              ),
            },
            {
              title: "Partitions",
              kind: "number",
              cell: (disk) => `${disk.partitions_before} → ${disk.partitions_after}`,
            },
            { title: "In", kind: "number", cell: (disk) => bytes(disk.bytes_in) },
            { title: "Out", kind: "number", isWideOnly: true, cell: (disk) => bytes(disk.bytes_out) },
          ]}
        />
      )}
    </>
  );
}
