import { CircleAlert, CircleCheck, Info, TriangleAlert } from "lucide-react";
import { Children, type ReactNode } from "react";
import { ProgressBar } from "react-aria-components";

const ICONS = { neutral: Info, accent: Info, info: Info, good: CircleCheck, warn: TriangleAlert, bad: CircleAlert };

export type Tone = keyof typeof ICONS;

export function Badge({ tone = "neutral", children }: { tone?: Tone; children: ReactNode }) {
  return (
    <span className="badge" data-tone={tone}>
      {children}
    </span>
  );
}

export function Notice({ tone, children }: { tone: Tone; children: ReactNode }) {
  const Icon = ICONS[tone];
  return (
    <div className="notice" data-tone={tone}>
      <Icon />
      <div className="stack tight grow">{children}</div>
    </div>
  );
}

export function Bar({
  label,
  value,
  total,
  tone = "accent",
}: {
  label: string;
  value: number;
  total: number;
  tone?: Tone;
}) {
  return (
    <ProgressBar className="bar" data-tone={tone} aria-label={label} value={value} maxValue={total || 1}>
      {({ percentage }) => <div style={{ width: `${percentage}%` }} />}
    </ProgressBar>
  );
}

export function fillTone(used: number, total: number): Tone {
  if (used >= total * 0.95) return "bad";
  return used >= total * 0.85 ? "warn" : "accent";
}

/** A sentence of the server, which puts commands between backticks. */
export function Prose({ text }: { text: string }) {
  return Children.map(text.split(/`([^`]+)`/), (part, index) => (index % 2 ? <code>{part}</code> : part));
}
