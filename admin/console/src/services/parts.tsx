import type { ReactNode } from "react";
import { inConsoleTerms } from "../lib/advice";
import { capitalize } from "../lib/format";
import { InfoDialog, openDialog } from "../ui/Dialog";
import { Badge, Notice, Prose, type Tone } from "../ui/status";

export type State = [tone: Tone, label: string];

export const StateBadge = ({ state: [tone, label] }: { state: State }) => <Badge tone={tone}>{label}</Badge>;

/** The first cell of a row: what it is, where, and what is wrong with it. */
export function Subject({ name, detail, error }: { name: ReactNode; detail?: ReactNode; error?: string | null }) {
  return (
    <div className="subject">
      <strong>
        <bdi>{name}</bdi>
      </strong>
      {detail && (
        <small>
          <bdi>{detail}</bdi>
        </small>
      )}
      {error && (
        <p className="field-error">
          <Sentence text={error} />
        </p>
      )}
    </div>
  );
}

const Sentence = ({ text }: { text: string }) => (
  <bdi>
    <Prose text={capitalize(inConsoleTerms(text))} />
  </bdi>
);

/** A notice with one sentence, and perhaps the buttons that deal with it. */
export function Remark({ tone, text, children }: { tone: Tone; text: string; children?: ReactNode }) {
  return (
    <Notice tone={tone}>
      <p>
        <Sentence text={text} />
      </p>
      {children && <div className="row">{children}</div>}
    </Notice>
  );
}

export const showResult = (title: string, content: ReactNode) =>
  openDialog(<InfoDialog title={title}>{content}</InfoDialog>);

/** Warnings need more time than a toast gives. */
export function showWarnings(title: string, warnings: string[] = []) {
  if (warnings.length > 0)
    showResult(
      title,
      warnings.map((text) => <Remark key={text} tone="warn" text={text} />),
    );
}

/** Between two requests that ask whether the server has finished. */
export const pause = () => new Promise((resolve) => setTimeout(resolve, 1000));
