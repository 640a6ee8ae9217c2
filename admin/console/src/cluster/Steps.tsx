import { withLocalTimes } from "../lib/format";
import { Prose } from "../ui/status";
import type { Report } from "./health";

type Step = NonNullable<Report["findings"][number]["steps"]>[number];

/** What to do about a finding, as `ringfort doctor` prints it. Each fallback begins a numbered alternative. */
export function Steps({ steps }: { steps: Step[] }) {
  const alternatives: Step[][] = [];
  for (const step of steps) {
    if (step.is_fallback || alternatives.length === 0) alternatives.push([]);
    alternatives.at(-1)?.push(step);
  }
  return (
    <div className="muted">
      <strong>To do:</strong>
      {alternatives.length === 1 ? (
        steps.map(show)
      ) : (
        <>
          {" "}
          Try these in order. After the first that works, look here again to see what is left.
          <ol className="alternatives">
            {alternatives.map((alternative) => (
              <li key={alternative[0]?.text}>{alternative.map(show)}</li>
            ))}
          </ol>
        </>
      )}
    </div>
  );
}

function show({ text = "", gives_up_data }: Step, position: number) {
  return (
    <p key={position}>
      <Prose text={withLocalTimes(text)} /> {gives_up_data && <strong>This may lose data.</strong>}
    </p>
  );
}
