import { bytes, count, number } from "../lib/format";
import { Failure } from "../ui/states";
import { Bar } from "../ui/status";
import type { Task } from "./Task";

export const titleOf = ({ plan }: Task) => `${plan.verbs[0]} ${plan.subject}`;

export function summaryOf({ plan, state, done, failed }: Task): string {
  const total = state !== "done" && plan.total && plan.total.objects >= done.objects ? plan.total : undefined;
  const amount = total ? `${number(done.objects)} of ${count(total.objects, "object")}` : count(done.objects, "object");
  const start = { running: "", done: "", incomplete: "", stopping: "Stopping. ", stopped: "Stopped. " }[state];
  const size = done.bytes > 0 ? ` (${bytes(done.bytes)})` : "";
  return `${start}${plan.verbs[1]} ${amount}${size}.${failed > 0 ? ` ${number(failed)} failed.` : ""}`;
}

export function TaskProgress({ task }: { task: Task }) {
  const { plan, done, failed, failures, error } = task;
  const reasons = new Map(failures.toReversed().map(({ error }) => [error.message, error]));
  return (
    <>
      {plan.total && task.isActive && (
        <Bar
          label="Progress"
          value={done.objects + failed + done.bytes}
          total={plan.total.objects + plan.total.bytes}
          tone={failed > 0 ? "bad" : "accent"}
        />
      )}
      <p role="status">
        {summaryOf(task)} {(error || task.state === "stopped") && plan.ifUnfinished}
      </p>
      {error && (reasons.has(error.message) ? <p>The rest was not tried.</p> : <Failure error={error} />)}
      {failed > 0 && (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: A keyboard must be able to scroll it.
        <section className="failures stack" aria-label="Failures" tabIndex={0}>
          {[...reasons].map(([message, reason]) => (
            <div key={message} className="stack tight">
              <Failure error={reason} />
              <bdi>{failures.flatMap(({ key, error }) => (error.message === message ? key : [])).join("\n")}</bdi>
            </div>
          ))}
          {failed > failures.length && <p className="muted">and {number(failed - failures.length)} more</p>}
        </section>
      )}
    </>
  );
}
