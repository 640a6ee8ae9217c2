// An operator's action: what it will do, its fields, and the command that does the same.

import { type ReactNode, useEffect, useRef, useState } from "react";
import { FormDialog, openDialog } from "./Dialog";
import { type FormProps, FormValues } from "./Form";
import { TypeToConfirm } from "./fields";
import { Snippet } from "./Snippet";
import { Prose } from "./status";

/** Fixed, or computed from what is typed so far. Password fields read as "…" if they are filled in. */
type Live<T> = T | ((values: FormValues) => T);

/** Shows how far an action of many requests has got. Once its dialog is closed, this throws, and so stops the action. */
export type Progress = (text: string) => void;

export interface Action extends Omit<FormProps, "children" | "onSubmit"> {
  onSubmit: (values: FormValues, progress: Progress) => Promise<unknown>;
  title: string;
  /** What will happen. Backticks mark code. */
  effect?: Live<string>;
  fields?: Live<ReactNode>;
  /** A word to type before something is lost for good. */
  confirm?: string;
  command: Live<string>;
}

export const openAction = (action: Action) => openDialog(<ActionDialog {...action} />);

export function ActionDialog({ effect, fields, confirm, command, onSubmit, ...dialog }: Action) {
  const [status, setStatus] = useState("");
  const statusLine = useRef<HTMLParagraphElement>(null);
  function progress(text: string) {
    if (!statusLine.current) throw new Error("Stopped before the end. To finish, start it again.");
    setStatus(text);
  }
  async function submit(values: FormValues) {
    try {
      await onSubmit(values, progress);
    } finally {
      setStatus("");
    }
  }
  return (
    <FormDialog isDestructive={confirm !== undefined} {...dialog} onSubmit={submit}>
      <ActionFields effect={effect} fields={fields} confirm={confirm} command={command} />
      <p ref={statusLine} role="status" className={status ? "muted" : "visually-hidden"}>
        <Prose text={status} />
      </p>
    </FormDialog>
  );
}

/** The inside of an action's form, also for forms on a page. */
export function ActionFields({
  effect,
  fields,
  confirm,
  command,
}: Pick<Action, "effect" | "fields" | "confirm" | "command">) {
  const element = useRef<HTMLDivElement>(null);
  const [values, setValues] = useState(new FormValues());
  const read = useRef(() => {
    const form = element.current?.closest("form");
    const next = form && withoutSecrets(form);
    if (next) setValues((last) => (summarize(last) === summarize(next) ? last : next));
  }).current;
  useEffect(() => {
    read();
    // Fields come and go with other fields' values, and options arrive late.
    const observer = new MutationObserver(read);
    if (element.current) observer.observe(element.current, { childList: true, subtree: true });
    return () => observer.disconnect();
  }, [read]);
  const now = <T extends ReactNode>(live: Live<T>) => (typeof live === "function" ? live(values) : live);
  return (
    <div ref={element} className="stack" onChange={read}>
      {effect && (
        <p>
          <Prose text={now(effect)} />
        </p>
      )}
      {now(fields)}
      {confirm && <TypeToConfirm word={confirm} />}
      <Command text={now(command)} />
    </div>
  );
}

const summarize = (values: FormValues) =>
  JSON.stringify([...values], (_, value) => (value instanceof File ? value.name : value));

function withoutSecrets(form: HTMLFormElement) {
  const values = new FormValues(form);
  for (const { name, value } of form.querySelectorAll<HTMLInputElement>("input[type=password]"))
    values.set(name, value && "…");
  return values;
}

export function Command({ text }: { text: string }) {
  return (
    <div className="command stack tight">
      <small>The same in a terminal</small>
      <Snippet label="equivalent command" text={text} />
    </div>
  );
}
