import { expect, test } from "vitest";
import { inConsoleTerms } from "./advice";

test.each([
  ["first run `ringfort tier bring-home GLACIER --wait`", "first use “Bring home” under Tiers"],
  ["It has some. `ringfort snapshot list` shows them.", "It has some. The bucket’s Snapshots tab shows them."],
  ["give it up with `ringfort layout apply --out n$&`", "give it up with “Give up” on n$&"],
  ["AMQP needs --user and --password-file", "AMQP needs “User” and “Password”"],
  ["finish with `--allow-public 1a2b`", "finish with `1a2b` in “Codes that allow public access”"],
])("advice names the console's controls: %s", (message, expected) => {
  expect(inConsoleTerms(message)).toBe(expected);
  expect(inConsoleTerms(expected)).toBe(expected);
});

test.each([
  "run `ringfort unsafe-recover --give-up 1234`",
  "this process has no --vault-address",
  'there is no target "a --user b", bucket my--topic, key --out.txt or node `jobs`',
])("names, and what only a terminal can do, stay: %s", (message) => expect(inConsoleTerms(message)).toBe(message));
