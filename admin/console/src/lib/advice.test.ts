import { expect, test } from "vitest";
import { inConsoleTerms } from "./advice";

test.each([
  ["first run `ringfort tier bring-home GLACIER --wait`", "first use “Bring home” under Tiers"],
  ["It has some. `ringfort snapshot list` shows them.", "It has some. The bucket’s Snapshots tab shows them."],
  ["give it up with `ringfort layout apply --out n$&`", "give it up with “Give up” on n$&"],
  ["AMQP needs --user and --password-file", "AMQP needs “User” and “Password”"],
  ["finish with `--allow-public 1a2b`", "finish with `1a2b` in “Codes that allow public access”"],
  ["it exists: add --replace to change it", "it exists: select “Replace” in its menu to change it"],
  ["or repeat `ringfort tier create GLACIER` with --replace", "or use “Replace” in the tier’s menu"],
  ["the token is wrong: give --admin-token, or RINGFORT_ADMIN_TOKEN", "the token is wrong"],
  ["ask a node (--admin-endpoint is its --admin-listen)", "ask a node"],
  [
    "run `ringfort kms rotate app`, with --force",
    "use “Rotate” on the key app, with “The current generation is lost for good”",
  ],
])("advice names the console's controls: %s", (message, expected) => {
  expect(inConsoleTerms(message)).toBe(expected);
  expect(inConsoleTerms(expected)).toBe(expected);
});

test.each([
  "run `ringfort unsafe-recover --give-up 1234`",
  "this process has no --vault-address",
  'there is no target "a --user b", bucket my--topic, key --out.txt or node `jobs` or `constructor`',
])("names, and what only a terminal can do, stay: %s", (message) => expect(inConsoleTerms(message)).toBe(message));

test("the code of a refusal decides what a flag means, whatever the sentence", () => {
  for (const message of ["With --force, it goes", "try --force"]) {
    expect(inConsoleTerms(message, "KmsKeyInUse")).toContain("“Retire it even if something needs it”");
    expect(inConsoleTerms(message, "TierInUse")).toBe(message);
  }
  expect(inConsoleTerms("with --user bob", "EntityAlreadyExists")).toBe("with “Create key” on the page of bob");
});
