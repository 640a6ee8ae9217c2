const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

export const number = (value: number) => value.toLocaleString("en", { maximumFractionDigits: value < 100 ? 1 : 0 });

export const count = (value: number, noun: string) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;

export const sum = (values: number[]) => values.reduce((total, value) => total + value, 0);

export function bytes(value: number): string {
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), UNITS.length - 1);
  return `${number(Math.round(value) / 1024 ** power)} ${UNITS[power]}`;
}

/** A size that `parseBytes` reads back without rounding. */
export function exactBytes(value: number): string {
  const power = (base: number) => (value === 0 ? 0 : UNITS.findLastIndex((_, power) => value % base ** power === 0));
  const [binary, decimal] = [power(1024), power(1000)];
  if (decimal > binary) return `${value / 1000 ** decimal} ${UNITS[decimal]?.replace("i", "")}`;
  return `${value / 1024 ** binary} ${UNITS[binary]}`;
}

export function parseBytes(text: string): number {
  const [, digits, letter, binary] = /^(\d+(?:\.\d+)?)\s*(?:([KMGTP])(I?)B?|B)?$/.exec(text.trim().toUpperCase()) ?? [];
  const value = Math.round(Number(digits) * (binary ? 1024 : 1000) ** "BKMGTP".indexOf(letter ?? "B"));
  if (!Number.isSafeInteger(value)) throw new Error(`“${text}” is not a size. Write it like 500 MiB or 2 TB.`);
  return value;
}

export function duration(seconds: number): string {
  if (seconds < 90) return count(Math.max(0, Math.round(seconds)), "second");
  if (seconds < 5400) return count(Math.round(seconds / 60), "minute");
  if (seconds < 172800) return count(Math.round(seconds / 3600), "hour");
  return count(Math.round(seconds / 86400), "day");
}

const DATE_TIME = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });

const EXACT_TIME = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });

const formatWith = (format: Intl.DateTimeFormat) => (at: number | string) => {
  const date = new Date(at);
  return Number.isNaN(date.getTime()) ? "–" : format.format(date);
};

export const dateTime = formatWith(DATE_TIME);

/** With seconds, for what can happen several times a minute. */
export const exactTime = formatWith(EXACT_TIME);

/** Shows the server's UTC timestamps in the user's time zone. */
export const withLocalTimes = (text: string) => text.replace(/\d{4}-\d\d-\d\dT[\d:]{8}Z/g, dateTime);

/** Leaves names such as `n3` and `s3:GetObject` as they are. */
export const capitalize = (text: string) => text.replace(/^[a-z](?=[a-z]*( |$))/, (letter) => letter.toUpperCase());

export const splitList = (text: string) => text.split(/[\s,]+/).filter(Boolean);
