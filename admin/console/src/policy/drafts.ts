import { createStore } from "../lib/store";

/** The unsaved edits of policies, by the address of their page. `seen` is the document that an edit began with. */
export const drafts = createStore<Record<string, { seen: string; text: string } | undefined>>({});
