import { shell } from "./shell";

/** `true` is a flag alone, and a list repeats its flag. Empty values are left out. */
export type Flags = Record<string, string | number | boolean | string[] | null | undefined>;

/** A command line that a POSIX shell reads back as given, whatever the names and values contain. */
export function ringfort(verbs: string, names: string[] = [], flags: Flags = {}): string {
  const options = Object.entries(flags).flatMap(([flag, given]) =>
    [given].flat().flatMap((value) => {
      if (value === true) return `--${flag}`;
      if (!value && value !== 0) return [];
      return `--${flag}${String(value).startsWith("-") ? "=" : " "}${shell(String(value))}`;
    }),
  );
  const words = names.map(shell);
  const rest = names.some((name) => name.startsWith("-")) ? [...options, "--", ...words] : [...words, ...options];
  return ["ringfort", verbs, ...rest].join(" ");
}
