// The tasks of this tab. They continue while the user moves between views, and wait while nobody is signed in.

import { refresh } from "../api/cache";
import { createStore } from "../lib/store";
import { throttled } from "../lib/throttled";
import { asCurrentIdentity } from "../session/session";
import { type Plan, Task } from "./Task";

const tasks = createStore<Task[]>([]);
const publish = throttled(() => tasks.set([...tasks.get()]));

export const useTasks = tasks.useValue;

export function addTask(plan: Plan): Task {
  const task = new Task(plan, asCurrentIdentity(), publish);
  tasks.set([...tasks.get(), task]);
  void task.finished.then(refresh);
  return task;
}

export const removeTask = (task: Task) => tasks.set(tasks.get().filter((other) => other !== task));

export const stopTasks = () => Promise.all(tasks.get().map((task) => task.stop()));

export function clearTasks() {
  void stopTasks();
  tasks.set([]);
}
