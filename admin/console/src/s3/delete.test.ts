import { expect, test, vi } from "vitest";
import { ApiError } from "../api/error";
import { Task } from "../tasks/Task";
import { deleteAllVersions } from "./delete";
import { type Entry, walk } from "./list";
import { deleteObjects } from "./object";

vi.mock("./list", () => ({ walk: vi.fn(), listVersions: vi.fn() }));
vi.mock("./object", () => ({ deleteObjects: vi.fn() }));

/** Newest first: `o` is an object and `m` a marker. A capital cannot be deleted. */
const historiesOf = (length: number): string[] =>
  length === 0 ? [""] : historiesOf(length - 1).flatMap((rest) => [..."omOM"].map((first) => first + rest));

const versionsOf = (key: string) =>
  [...key].map((letter, index): Entry & { isHeld: boolean } => ({
    key,
    kind: "oO".includes(letter) ? "object" : "marker",
    version: String(index),
    isLatest: index === 0,
    isHeld: "OM".includes(letter),
    size: 0,
    modified: "",
  }));

test.each([1, 2, 3, 1000])("emptying never makes an older version current, with pages of %i", async (pageSize) => {
  const keys = [1, 2, 3].flatMap(historiesOf);
  const bucket = new Map(keys.map((key) => [key, versionsOf(key)]));
  const listed = keys.flatMap(versionsOf);
  const uncovered: string[] = [];
  vi.mocked(walk).mockImplementation(async function* () {
    for (let start = 0; start < listed.length; start += pageSize) yield* [listed.slice(start, start + pageSize), []];
  });
  vi.mocked(deleteObjects).mockImplementation(async (_, objects) =>
    objects.map((object) => {
      const versions = bucket.get(object.key) ?? [];
      const index = versions.findIndex(({ version }) => version === object.version);
      if (versions[index]?.isHeld) return { object, error: new ApiError(200, "AccessDenied", ""), marker: undefined };
      if (object.version) versions.splice(index, 1);
      else versions.unshift(...versionsOf("m").map((marker) => ({ ...marker, version: "new" })));
      if (versions[0]?.isLatest === false) uncovered.push(object.key);
      return { object, error: undefined, marker: object.version ? undefined : "new" };
    }),
  );

  const run = (task: Task) => deleteAllVersions(task, "b");
  const task = new Task({ verbs: ["", ""], subject: "", run }, () => (request) => request(), vi.fn());
  await task.finished;

  expect([task.error, uncovered, task.failed]).toEqual([undefined, [], listed.filter(isReported).length]);
  for (const [key, [top, ...below]] of bucket) {
    expect(top?.kind, key).toBe(/[OM]/.test(key) ? "marker" : undefined);
    expect(
      below.filter(({ isHeld }) => !isHeld),
      key,
    ).toEqual([]);
  }
});

/** A marker that has to stay on top is not tried. */
const isReported = ({ key, isHeld, isLatest }: Entry & { isHeld: boolean }) =>
  isHeld && !(isLatest && /^M.*[OM]/.test(key));
