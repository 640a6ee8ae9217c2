import { expect, test } from "vitest";
import { noResponse } from "../api/error";
import { Task } from "./Task";

async function run(act: (key: string, task: Task) => unknown) {
  async function* batches() {
    yield [..."abcde"].map((key) => ({ key }));
    yield [{ key: "f" }];
  }
  const task = new Task(
    {
      verbs: ["Testing", "Tested"],
      subject: "letters",
      run: (task) => task.forEach(batches(), async ({ key }) => act(key, task)),
    },
    () => (request) => request(),
    () => {},
  );
  await task.finished;
  return [task.state, task.done.objects, task.failures.map(({ key }) => key).join("")];
}

test("a task goes on past a failure, and lists it", async () => {
  expect(await run(() => {})).toEqual(["done", 6, ""]);
  expect(await run((key) => key === "b" && Promise.reject(new Error("no")))).toEqual(["incomplete", 5, "b"]);
});

test("stopping finishes what has begun, and begins nothing", async () => {
  expect(await run((key, task) => void (key === "b" && task.stop()))).toEqual(["stopped", 2, ""]);
});

test("a server that does not respond ends the task", async () => {
  expect(await run(() => Promise.reject(noResponse()))).toEqual(["incomplete", 0, "abc"]);
});
