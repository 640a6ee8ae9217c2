import { capitalize, withLocalTimes } from "../lib/format";
import { Notice, Prose } from "../ui/status";
import { causes, type Report } from "./health";

/** What `ringfort doctor` prints: one notice for each cause, worst first. */
export function Findings({ report }: { report: Report }) {
  if (report.findings.length === 0) return null;
  return (
    <section className="stack tight" aria-label="Findings">
      {causes(report).map(({ cause: { code, about, is_problem, what, risk, remedy }, consequences }) => (
        <Notice key={`${code} ${about} ${what}`} tone={is_problem ? "warn" : "neutral"}>
          <p>
            <strong>{is_problem ? "Problem" : "Note"}:</strong> <Prose text={withLocalTimes(what)} />
          </p>
          {consequences.length > 0 && (
            <Detail label="Also" text={consequences.map(({ summary }) => `${summary}.`).join(" ")} />
          )}
          {risk && <Detail label="At risk" text={risk} />}
          <Detail label="To do" text={remedy} />
        </Notice>
      ))}
    </section>
  );
}

function Detail({ label, text }: { label: string; text: string }) {
  return (
    <p className="muted">
      <strong>{label}:</strong> <Prose text={capitalize(withLocalTimes(text))} />
    </p>
  );
}
