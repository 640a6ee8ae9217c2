// A policy that is edited on its page. An edit outlives that page, and remembers the document that it began with.

import type { ComponentProps } from "react";
import { refresh } from "../api/cache";
import { Remark } from "../services/parts";
import { Button } from "../ui/Button";
import { Form } from "../ui/Form";
import { drafts } from "./drafts";
import { PolicyEditor } from "./PolicyEditor";

type Props = ComponentProps<typeof PolicyEditor> & { onSave: (text: string, seen: string) => Promise<unknown> };

export function PolicyForm({ onSave, ...editor }: Props) {
  const address = location.href;
  const { seen, text } = drafts.useValue()[address] ?? { seen: editor.initial, text: editor.initial };
  const edit = (text: string) => drafts.set({ ...drafts.get(), [address]: text === seen ? undefined : { seen, text } });
  async function save() {
    await onSave(text, seen);
    await refresh();
    edit(seen);
  }
  return (
    <Form submit="Save policy" done="Policy saved" onSubmit={save}>
      <PolicyEditor {...editor} value={text} onChange={edit} />
      {text !== seen && (
        <Remark tone="info" text="Your edits are not saved yet.">
          <Button onPress={() => edit(seen)}>Discard edits</Button>
        </Remark>
      )}
    </Form>
  );
}
