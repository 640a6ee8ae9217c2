// A task begins in a dialog. If the user leaves that, it moves to a corner of the page.

import { X } from "lucide-react";
import { useEffect } from "react";
import { Dialog, Heading } from "react-aria-components";
import { createStore } from "../lib/store";
import { Button, IconButton } from "../ui/Button";
import { closeDialog, openDialog } from "../ui/Dialog";
import { toast } from "../ui/Toast";
import { addTask, removeTask, useTasks } from "./list";
import type { Plan, Task } from "./Task";
import { summaryOf, TaskProgress, titleOf } from "./TaskProgress";

const inDialog = createStore<Task | null>(null);

/** `onDone` runs only if all went well, and the user is still watching. */
export function startTask(plan: Plan, onDone?: () => void) {
  openDialog(<TaskDialog task={addTask(plan)} onDone={onDone} />);
}

function TaskDialog({ task, onDone }: { task: Task; onDone?: () => void }) {
  useTasks();
  useEffect(() => {
    inDialog.set(task);
    void task.finished.then(() => {
      if (inDialog.get() !== task || task.state !== "done") return;
      toast(summaryOf(task));
      closeDialog();
      onDone?.();
    });
    return () => {
      inDialog.set(null);
      if (!task.isActive) removeTask(task);
    };
  }, [task, onDone]);
  return (
    <Dialog className="stack">
      <Heading slot="title">
        <bdi>{titleOf(task)}</bdi>
      </Heading>
      <TaskProgress task={task} />
      <div className="row end">
        {task.isActive && <StopButton task={task} />}
        <Button onPress={closeDialog}>{task.isActive ? "Continue in the background" : "Close"}</Button>
      </div>
    </Dialog>
  );
}

export function TaskPanel() {
  const shown = inDialog.useValue();
  return useTasks()
    .filter((task) => task !== shown)
    .map((task) => (
      <section key={task.id} className="card stack tight" aria-label={titleOf(task)}>
        <div className="row nowrap">
          <strong className="grow">
            <bdi>{titleOf(task)}</bdi>
          </strong>
          {task.isActive ? (
            <StopButton task={task} />
          ) : (
            <IconButton icon={X} label="Close" onPress={() => removeTask(task)} />
          )}
        </div>
        <TaskProgress task={task} />
      </section>
    ));
}

function StopButton({ task }: { task: Task }) {
  return (
    <Button isPending={task.state === "stopping"} onPress={() => task.stop()}>
      Stop
    </Button>
  );
}
