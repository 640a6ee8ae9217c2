import { bytes, count, duration } from "../lib/format";
import { useSession } from "../session/session";
import { openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import { Card } from "../ui/layout";
import { Bar } from "../ui/status";
import type { Status } from "./health";
import { layoutCommand } from "./layoutCommand";
import { changeLayout } from "./PlanDialog";

export function Moves({ status: { partitions, replication } }: { status: Status }) {
  const { can } = useSession();
  const { is_balancing_paused: isPaused, bytes_per_s, left_s } = replication;
  if (partitions.moving === 0 && !isPaused) return null;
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
      summary={`${count(partitions.moving, "partition")} on the move at ${bytes(bytes_per_s)}/s${left_s ? `, about ${duration(left_s)} left` : ""}.`}
      actions={can("ChangeLayout") && <Button onPress={toggle}>{verb}</Button>}
    >
      {partitions.moving > 0 && (
        <Bar label="Partitions at rest" value={partitions.total - partitions.moving} total={partitions.total} />
      )}
    </Card>
  );
}
