import { capitalize, count, withLocalTimes } from "../lib/format";
import { href } from "../lib/route";
import { useSession } from "../session/session";
import { findSection } from "../shell/sections";
import { Notice, Prose } from "../ui/status";
import { causes, type Report } from "./health";
import { Steps } from "./Steps";

type Cause = ReturnType<typeof causes>[number];

/** The page that deals with the findings against each kind of claim. */
const PAGES: Record<string, string> = {
  serving: "nodes",
  redundant: "nodes",
  cluster: "nodes",
  readable: "damage",
  keys: "kms",
  tier: "tiers",
  remote_copy: "replication",
  events: "targets",
  import: "imports",
  jobs: "jobs",
};

/** What `ringfort doctor` prints: one notice for each cause, worst first. Notes need nobody, so they are folded. */
export function Findings({ report }: { report: Report }) {
  const all = causes(report);
  const notes = all.filter(({ cause }) => !cause.is_problem);
  const show = (it: Cause) => <Finding key={`${it.cause.code} ${it.cause.about} ${it.cause.what}`} {...it} />;
  if (all.length === 0) return null;
  return (
    <section className="stack tight" aria-label="Findings">
      {all.filter(({ cause }) => cause.is_problem).map(show)}
      {notes.length > 0 && (
        <details>
          <summary>{count(notes.length, "note")}</summary>
          <div className="stack tight">{notes.map(show)}</div>
        </details>
      )}
    </section>
  );
}

function Finding({ cause: { code, claim, is_problem, what, risk, remedy, steps = [] }, consequences }: Cause) {
  const { can } = useSession();
  const isElsewhere = claim === "cluster" && !/^(node|disk)-/.test(code);
  const page = is_problem && !isElsewhere ? findSection(PAGES[claim ?? ""]) : undefined;
  return (
    <Notice tone={is_problem ? "warn" : "neutral"}>
      <p>
        <strong>{is_problem ? "Problem" : "Note"}:</strong> <Prose text={withLocalTimes(what)} />
      </p>
      {consequences.length > 0 && (
        <Detail label="Also" text={consequences.map(({ summary }) => `${summary}.`).join(" ")} />
      )}
      {risk && <Detail label="At risk" text={risk} />}
      {steps.length > 0 ? <Steps steps={steps} /> : <Detail label="To do" text={remedy} />}
      {page?.rights?.some(can) && (
        <p>
          <a href={href([page.path])}>Go to {page.label}</a>
        </p>
      )}
    </Notice>
  );
}

function Detail({ label, text }: { label: string; text: string }) {
  return (
    <p className="muted">
      <strong>{label}:</strong> <Prose text={capitalize(withLocalTimes(text))} />
    </p>
  );
}
