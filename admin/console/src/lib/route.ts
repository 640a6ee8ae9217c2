// Addresses live in the fragment: it works under any path, and browsers leave names such as `..` alone there.

import { useSyncExternalStore } from "react";

export type Query = Record<string, string | undefined>;

export function queryString(query: Query): string {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === undefined ? [] : `${name}=${encodeURIComponent(value)}`,
  );
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

export function href(path: string[], query: Query = {}): string {
  const given = Object.fromEntries(Object.entries(query).filter(([, value]) => value));
  return `#/${path.map(encodeURIComponent).join("/")}${queryString(given)}`;
}

export function parseRoute(hash: string): { path: string[]; query: Query } {
  const [path = "", ...search] = hash.replace(/^#\/?/, "").split("?");
  const query = Object.fromEntries(new URLSearchParams(search.join("?")));
  try {
    return { path: path.split("/").map(decodeURIComponent), query };
  } catch {
    // A broken escape matches no view.
    return { path: [path], query };
  }
}

export function onNavigation(listener: () => void) {
  addEventListener("hashchange", listener);
  return () => removeEventListener("hashchange", listener);
}

export const useRoute = () => parseRoute(useSyncExternalStore(onNavigation, () => location.hash));

export function navigate(address: string) {
  location.hash = address;
}
