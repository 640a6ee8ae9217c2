// Returns a bucket or a folder to a point, after a preview. It only adds versions, so it can be undone.

import { useQuery } from "@tanstack/react-query";
import { admin, type Received, unwrap } from "../api/admin";
import { noResponse } from "../api/error";
import { pages } from "../api/pages";
import { ringfort } from "../lib/command";
import { bytes, count, exactTime, sum } from "../lib/format";
import { copyObject } from "../s3/copy";
import type { ObjectRef } from "../s3/request";
import { showResult } from "../services/parts";
import type { Task } from "../tasks/Task";
import { startTask } from "../tasks/TaskViews";
import { ActionDialog } from "../ui/Action";
import { confirmAction } from "../ui/Dialog";
import { Loaded } from "../ui/states";
import { Badge, Notice } from "../ui/status";
import { Table } from "../ui/Table";
import { describePoint, type Point, pointHref } from "./point";

const PREVIEW_PAGES_MAX = 20;
const NAMES_MAX = 8;

interface Props {
  bucket: string;
  point: Point;
  prefix: string;
}

function rewind({ bucket, point, prefix }: Props, is_preview: boolean, after?: string) {
  const body = { bucket, prefix, snapshot: point.snapshot, to_ms: point.ms, is_preview, after };
  // A page that has to copy a huge object outlasts the usual time limit.
  const patient = (request: Request) => fetch(request).catch(() => Promise.reject(noResponse()));
  return unwrap(admin.POST("/admin/v1/bucket-restore", { body, fetch: patient }));
}

async function preview(props: Props, signal: AbortSignal) {
  const read: Received<"BucketRestorePage">[] = [];
  for await (const page of pages((after) => rewind(props, true, after)))
    if (read.push(page) >= PREVIEW_PAGES_MAX || signal.aborted) break;
  return {
    changes: read.flatMap((page) => page.changes),
    failures: read.flatMap((page) => page.failures),
    unchanged: sum(read.map((page) => page.unchanged)),
    warning: read.at(-1)?.warning,
    isComplete: read.at(-1)?.next === null,
  };
}

export function RestoreBucket(props: Props) {
  const { bucket, point, prefix } = props;
  const plan = useQuery({
    queryKey: ["restore-preview", props],
    gcTime: 0,
    queryFn: ({ signal }) => preview(props, signal),
  });
  const subject = prefix ? `“${prefix}”` : bucket;
  async function start() {
    let undoMs: number | undefined;
    async function run(task: Task) {
      for await (const page of pages((after) => task.send(() => rewind(props, false, after)))) {
        undoMs ??= page.undo_ms ?? undefined;
        task.advance({ objects: page.changes.length });
        for (const { key, reason } of page.failures) task.fail(key, reason);
        if (page.next !== null) task.signal.throwIfAborted();
      }
    }
    const total = plan.data?.isComplete ? { objects: plan.data.changes.length, bytes: 0 } : undefined;
    startTask(
      {
        verbs: ["Restoring", "Restored"],
        subject,
        total,
        ifUnfinished: "To finish, start the same restore again.",
        run,
      },
      () => undoMs !== undefined && showUndo(props, undoMs),
    );
  }
  return (
    <ActionDialog
      title={`Restore ${subject} to ${describePoint(point)}?`}
      submit="Restore"
      isDisabled={!plan.data || (plan.data.isComplete && plan.data.changes.length === 0)}
      effect="Stop whatever writes here first. Nothing is deleted for good: today’s objects stay as older versions, and “Go back to a date” finds them."
      fields={<Loaded query={plan}>{(it) => <Preview {...it} />}</Loaded>}
      command={ringfort("bucket restore", [bucket], {
        snapshot: point.snapshot,
        to: point.ms !== undefined && new Date(point.ms).toISOString(),
        prefix,
      })}
      onSubmit={start}
    />
  );
}

function Preview({ changes, failures, unchanged, warning, isComplete }: Awaited<ReturnType<typeof preview>>) {
  const returning = changes.filter(({ version_id }) => version_id !== null);
  const leaving = changes.length - returning.length;
  const sentences = [
    returning.length > 0 &&
      `This brings back ${count(returning.length, "object")} (${bytes(sum(returning.map((it) => it.bytes)))}).`,
    leaving > 0 && `This removes ${count(leaving, "object")} that did not exist then.`,
    unchanged > 0 && `Unchanged: ${count(unchanged, "object")}.`,
  ];
  return (
    <>
      <Notice tone={leaving > 0 || !isComplete ? "warn" : "info"}>
        {isComplete && changes.length === 0 ? "There is nothing to restore here." : sentences.filter(Boolean).join(" ")}
        {!isComplete && " That covers only the first keys: the restore also goes through all the others."}
      </Notice>
      {warning && <Notice tone="bad">Warning: {warning}.</Notice>}
      {failures[0] && (
        <Notice tone="bad">
          <bdi>
            {count(failures.length, "object")} cannot be restored, such as “{failures[0].key}”: {failures[0].reason}
          </bdi>
        </Notice>
      )}
      {changes.length > 0 && (
        <Table
          label="Preview"
          rows={changes.slice(0, NAMES_MAX)}
          rowKey={({ key }) => key}
          columns={[
            {
              title: changes.length > NAMES_MAX ? `The first ${NAMES_MAX} objects` : "Object",
              cell: ({ key }) => <bdi>{key}</bdi>,
            },
            {
              title: "Change",
              kind: "number",
              cell: ({ version_id }) =>
                version_id === null ? <Badge tone="warn">Removed</Badge> : <Badge tone="accent">Comes back</Badge>,
            },
          ]}
        />
      )}
    </>
  );
}

const showUndo = ({ bucket, prefix }: Props, ms: number) =>
  showResult(
    "Restored",
    <p>
      To undo this, restore <a href={pointHref(bucket, { ms }, { prefix })}>the state of {exactTime(ms)}</a>, before a
      lifecycle rule expires its versions.
    </p>,
  );

/** One object needs no right over the cluster: it is a copy like any other. */
export const restoreObject = (bucket: string, point: Point, source: ObjectRef, size: number) =>
  confirmAction({
    title: `Restore “${source.key}”?`,
    submit: "Restore",
    isDestructive: false,
    effect: `A copy of it as of ${describePoint(point)} becomes the current object. With versioning on, all other versions stay.`,
    onSubmit: async () =>
      startTask({
        verbs: ["Restoring", "Restored"],
        subject: "an object",
        total: { objects: 1, bytes: size },
        async run(task) {
          const onProgress = (bytes: number) => task.advance({ bytes });
          await copyObject({ source, destination: { bucket, key: source.key }, mayReplace: true, onProgress }, task);
          task.advance({ objects: 1 });
        },
      }),
  });
