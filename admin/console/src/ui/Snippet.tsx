import { Copy } from "lucide-react";
import { useRef } from "react";
import { IconButton } from "./Button";
import { Notice } from "./status";
import { toast } from "./Toast";

/** Text with a button that copies it. */
export function Snippet({ label, text }: { label: string; text: string }) {
  const element = useRef<HTMLPreElement>(null);
  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      toast("Copied");
    } catch {
      // Pages on plain HTTP have no clipboard API.
      if (element.current) getSelection()?.selectAllChildren(element.current);
      toast(document.execCommand("copy") ? "Copied" : "Copy the selected text with your keyboard");
    }
  }
  return (
    <figure className="snippet" aria-label={label}>
      <pre ref={element}>{text}</pre>
      <IconButton icon={Copy} label={`Copy ${label}`} onPress={copy} />
    </figure>
  );
}

/** A secret that is shown only once. It keeps its dialog open. */
export function Secret({ title, text }: { title: string; text: string }) {
  return (
    <div className="stack tight" data-unsaved>
      <h3>{title}</h3>
      <Snippet label={title.toLowerCase()} text={text} />
      <Notice tone="warn">Copy it now. You cannot see it again.</Notice>
    </div>
  );
}
