import { capitalize, withLocalTimes } from "../lib/format";
import { Notice, Prose } from "../ui/status";
import type { Finding } from "./health";

/** What `ringfort doctor` finds. */
export function Findings({ findings }: { findings: Finding[] }) {
  if (findings.length === 0) return null;
  return (
    <section className="stack tight" aria-label="Findings">
      {findings.map(({ is_problem, what, remedy }) => (
        <Notice key={what} tone={is_problem ? "warn" : "neutral"}>
          <p>
            <strong>{is_problem ? "Problem" : "Note"}:</strong> <Prose text={withLocalTimes(what)} />
          </p>
          <p className="muted">
            <Prose text={capitalize(withLocalTimes(remedy))} />
          </p>
        </Notice>
      ))}
    </section>
  );
}
