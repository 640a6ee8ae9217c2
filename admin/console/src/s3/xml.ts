/** Elements by name. An array repeats its element, and `undefined` leaves it out. */
export interface XmlTree {
  [name: string]: XmlValue | XmlValue[];
}
type XmlValue = string | number | boolean | undefined | XmlTree;

export function writeXml(tree: XmlTree): string {
  return Object.entries(tree)
    .flatMap(([name, values]) => [values].flat().map((value) => writeElement(name, value)))
    .join("");
}

function writeElement(name: string, value: XmlValue): string {
  if (value === undefined) return "";
  // Parsers may trim or normalise literal white space, which would name a different key.
  const content =
    typeof value === "object"
      ? writeXml(value)
      : String(value).replace(/[<>&\s\p{Cc}]/gu, (character) => `&#${character.charCodeAt(0)};`);
  return `<${name}>${content}</${name}>`;
}

/** The root element, or `null` if the text is not XML. */
export function parseXml(source: string): Element | null {
  // S3 writes control characters that XML 1.0 forbids.
  const legal = source.trimStart().replace(/&#x(?:[0-8bcef]|1[0-9a-f]|fff[ef]);/gi, "\ufffd");
  if (!legal.startsWith("<")) return null;
  const parsed = new DOMParser().parseFromString(legal, "application/xml");
  return parsed.querySelector("parsererror") ? null : parsed.documentElement;
}

/** An element's content as `writeXml` takes it, to keep what a form does not show. */
export function treeOf(parent: Element): XmlTree {
  const tree: Record<string, XmlValue[]> = {};
  for (const child of parent.children) {
    const value = child.children.length > 0 ? treeOf(child) : (child.textContent ?? "");
    tree[child.localName] = [...(tree[child.localName] ?? []), value];
  }
  return tree;
}

export const all = (parent: Element | null, selector: string) => [...(parent?.querySelectorAll(selector) ?? [])];

export const text = (parent: Element | null, selector: string) => parent?.querySelector(selector)?.textContent ?? "";

export const texts = (parent: Element | null, selector: string) =>
  all(parent, selector).map((element) => element.textContent ?? "");
