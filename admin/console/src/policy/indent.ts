import { applyEdits, format } from "jsonc-parser";

/** Changes only white space, so it also works on a document with errors. */
export const indent = (json: string) => applyEdits(json, format(json, undefined, { tabSize: 2, insertSpaces: true }));
