import { bytes, count, duration } from "../lib/format";
import { useSession } from "../session/session";
import { openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import { Card } from "../ui/layout";
import { Bar } from "../ui/status";
import type { Status } from "./health";
import { layoutCommand } from "./layoutCommand";
import { changeLayout, planLayout } from "./PlanDialog";
import { useLive } from "./queries";

export function Moves({ status: { replication } }: { status: Status }) {
  const { can } = useSession();
  const { is_balancing_paused: isPaused, bytes_per_s } = replication;
  // A plan without changes is what is left to move, as in `ringfort status`.
  const left = useLive("moves", () => planLayout(), 5000).data;
  if (!left || (left.replicas === 0 && !isPaused)) return null;
  const moved = left.replicas_moved;
  const verb = isPaused ? "Resume" : "Pause";
  const toggle = () =>
    openAction({
      title: `${verb} rebalancing?`,
      submit: verb,
      command: layoutCommand(isPaused ? "resume" : "pause"),
      effect: "This affects moves that rebalance or drain. Repairs always continue.",
      onSubmit: () => changeLayout(isPaused ? "resume" : "pause"),
    });
  return (
    <Card
      title={isPaused ? "Rebalancing is paused" : "Moving data"}
      summary={`${count(left.partitions, "partition")} still to move: ${bytes(left.bytes)}, about ${duration(left.seconds)}. Now at ${bytes(bytes_per_s)}/s.`}
      actions={can("ChangeLayout") && <Button onPress={toggle}>{verb}</Button>}
    >
      {left.replicas > 0 && <Bar label="Replicas moved" value={moved} total={moved + left.replicas} />}
    </Card>
  );
}
