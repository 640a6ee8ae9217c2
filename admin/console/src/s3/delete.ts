// Deleting many objects or versions as a task.

import type { Task } from "../tasks/Task";
import { type Entry, listVersions, walk } from "./list";
import { deleteObjects } from "./object";

/**
 * Makes no older version current, even for a moment. A snapshot, a lock or a policy can keep any version, and the task can stop
 * at any point. So a key's current version goes last, and only if nothing stays below it or a delete marker lies above.
 */
export async function deleteAllVersions(task: Task, bucket: string) {
  const keptKeys = new Set<string>();
  let waiting: Entry[] = [];
  for await (const page of walk(listVersions, bucket, {}, task)) {
    if (page.length === 0) continue;
    // A key's versions can go on in the next page, so all are known only once a page lacks the key.
    const keys = new Set(page.map(({ key }) => key));
    const complete = waiting.filter(({ key }) => !keys.has(key));
    await deleteCurrent(task, bucket, complete, keptKeys);
    for (const { key } of complete) keptKeys.delete(key);
    waiting = [...waiting.filter(({ key }) => keys.has(key)), ...page.filter(({ isLatest }) => isLatest)];

    const older = page.filter(({ isLatest }) => !isLatest);
    for (const { key } of await deleteAndReport(task, bucket, older)) keptKeys.add(key);
  }
  await deleteCurrent(task, bucket, waiting, keptKeys);
}

/** Leaves a delete marker on top of each key that keeps a version. */
async function deleteCurrent(task: Task, bucket: string, current: Entry[], keptKeys: Set<string>) {
  const alone = current.filter(({ key }) => !keptKeys.has(key));
  const toHide = current.filter(({ key, kind }) => keptKeys.has(key) && kind === "object");
  for (const { object, error } of await send(task, bucket, alone)) {
    if (!error) task.advance({ objects: 1 });
    else if (object.kind === "object") toHide.push(object);
    else task.fail(object.key, error);
  }

  const hidden: Entry[] = [];
  const names = toHide.map((entry) => ({ key: entry.key, entry }));
  for (const { object, error, marker } of await send(task, bucket, names)) {
    if (error) task.fail(object.key, error);
    // Unless versioning is enabled, this has removed the version `null`, and that id may now be the marker's.
    else if (object.entry.version === (marker ?? "null")) task.advance({ objects: 1 });
    else hidden.push(object.entry);
  }
  await deleteAndReport(task, bucket, hidden);
}

/** Returns the entries that stay. */
export async function deleteAndReport(task: Task, bucket: string, entries: Entry[]) {
  const outcomes = await send(task, bucket, entries);
  const failures = outcomes.filter(({ error }) => error);
  task.advance({ objects: outcomes.length - failures.length });
  for (const { object, error } of failures) task.fail(object.key, error);
  return failures.map(({ object }) => object);
}

async function send<T extends { key: string }>(task: Task, bucket: string, objects: T[]) {
  if (objects.length === 0) return [];
  task.signal.throwIfAborted();
  return task.send(() => deleteObjects(bucket, objects));
}
