import type { LucideIcon } from "lucide-react";
import { Fragment, type ReactNode, useEffect, useRef } from "react";

export type Crumb = [label: string, address: string];

interface SectionProps {
  title: string;
  summary?: ReactNode;
  actions?: ReactNode;
  children?: ReactNode;
}

export function Page({ title, summary, actions, parents, children }: SectionProps & { parents?: Crumb[] }) {
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => {
    document.title = `${title} · Ringfort`;
    // Keyboards and screen readers continue at the new view, not in the navigation.
    heading.current?.focus();
    scrollTo(0, 0);
  }, [title]);
  return (
    <div className="stack">
      <div className="stack tight">
        {parents && <Breadcrumbs label="Parents" crumbs={parents} />}
        <header className="heading">
          <div>
            <h1 ref={heading} tabIndex={-1}>
              <bdi>{title}</bdi>
            </h1>
            {summary && <p className="muted">{summary}</p>}
          </div>
          {actions && <div className="row">{actions}</div>}
        </header>
      </div>
      {children}
    </div>
  );
}

export function Card({ title, summary, actions, children }: SectionProps) {
  return (
    <section className="card stack" aria-label={title}>
      <header className="heading">
        <div>
          <h2>{title}</h2>
          {summary && <p className="muted">{summary}</p>}
        </div>
        {actions && <div className="row">{actions}</div>}
      </header>
      {children}
    </section>
  );
}

export function Breadcrumbs({ label, crumbs }: { label: string; crumbs: Crumb[] }) {
  return (
    <nav aria-label={label}>
      <ol className="breadcrumbs">
        {crumbs.map(([text, address]) => (
          <li key={address}>
            <a href={address}>
              <bdi>{text}</bdi>
            </a>
          </li>
        ))}
      </ol>
    </nav>
  );
}

/** Names with their values. Empty values are left out. */
export function Facts({ facts }: { facts: Record<string, ReactNode> }) {
  return (
    <dl className="facts">
      {Object.entries(facts)
        .filter(([, value]) => value)
        .map(([name, value]) => (
          <Fragment key={name}>
            <dt>{name}</dt>
            <dd>
              <bdi>{value}</bdi>
            </dd>
          </Fragment>
        ))}
    </dl>
  );
}

export function NameLink({ icon: Icon, to, name }: { icon: LucideIcon; to: string; name: string }) {
  return (
    <a className="name" href={to}>
      <Icon />
      <bdi>{name}</bdi>
    </a>
  );
}
