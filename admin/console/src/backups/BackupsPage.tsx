import { Download, Upload } from "lucide-react";
import { FileTrigger } from "react-aria-components";
import { admin, unwrap } from "../api/admin";
import { ApiError, messageOf } from "../api/error";
import { pages } from "../api/pages";
import { ringfort } from "../lib/command";
import { count, dateTime } from "../lib/format";
import { href } from "../lib/route";
import { chooseFile } from "../objects/zip";
import { useSession } from "../session/session";
import type { Task } from "../tasks/Task";
import { startTask } from "../tasks/TaskViews";
import { openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import { InfoDialog, openDialog } from "../ui/Dialog";
import { Checkbox } from "../ui/fields";
import { Card, Facts, Page } from "../ui/layout";
import { Notice, Prose } from "../ui/status";
import { type Backup, backupWriter, readBackup } from "./file";

/** Each record takes a few rounds, and a batch must end within one request's time. */
const BATCH_REGISTERS = 50;
const LOADED = /^(bucket|key|account|identity|secret\/destination)\//;
const RECEIVES_CHANGES = /^secret\/destination\/(?!tier\/)/;

export function BackupsPage() {
  const { can } = useSession();
  return (
    <Page title="Backups" summary="To survive the loss of the whole cluster, keep three things elsewhere.">
      <Card
        title="Metadata"
        summary="Buckets with their settings, users, keys, targets, remotes, tiers, and a list of all versions."
        actions={
          <>
            {can("Restore") && (
              <FileTrigger onSelect={(files) => files?.[0] && open(files[0])}>
                <Button icon={Upload}>Load a backup</Button>
              </FileTrigger>
            )}
            {can("ReadAccounts") && (
              <Button icon={Download} variant="primary" onPress={create}>
                Create a backup
              </Button>
            )}
          </>
        }
      />
      <Card title="Objects">
        <p>
          A metadata backup has no object data, and snapshots stay on the same disks.{" "}
          <a href={href(["replication"])}>Replicate your buckets</a> to another store.
        </p>
      </Card>
      <Card title="Encryption keys">
        <p>
          Without its key, an encrypted object is lost. <a href={href(["kms"])}>Export the keys</a>, and keep them apart
          from the backup.
        </p>
      </Card>
    </Page>
  );
}

function create() {
  const name = `ringfort-${new Date().toISOString().slice(0, 10)}.backup`;
  openAction({
    title: "Create a metadata backup",
    submit: "Download",
    effect: "To seal the file with a key, or to make one every night, use the command with `--key-file`.",
    fields: <Notice tone="warn">The file holds the secrets of all access keys, targets, remotes and tiers.</Notice>,
    command: ringfort("backup create", [], { output: name, unsealed: true }),
    async onSubmit() {
      const file = await chooseFile(name);
      if (!file) return;
      const run = (task: Task) => save(task, file.getWriter());
      startTask({
        verbs: ["Backing up", "Listed"],
        subject: "the metadata",
        ifUnfinished: "No backup was saved.",
        run,
      });
    },
  });
}

async function save(task: Task, file: WritableStreamDefaultWriter) {
  const writer = backupWriter((bytes) => file.write(bytes));
  function send<T>(request: () => Promise<T>) {
    task.signal.throwIfAborted();
    return task.send(request);
  }
  try {
    await writer.begin(await send(() => unwrap(admin.GET("/admin/v1/backup/layout"))));
    const readRegisters = (after?: string) => unwrap(admin.POST("/admin/v1/backup/registers", { body: { after } }));
    for await (const { registers } of pages((after) => send(() => readRegisters(after))))
      for (const register of registers) await writer.register(register);
    for (const bucket of (await send(() => unwrap(admin.GET("/admin/v1/buckets")))).buckets) {
      await writer.bucket(bucket);
      for await (const { objects } of pages((after) => send(() => readObjects(bucket.name, after)))) {
        if (objects.length > 0) await writer.objects(objects);
        task.advance({ objects: objects.length });
      }
    }
    await writer.end();
    await file.close();
  } catch (error) {
    await file.abort();
    throw error;
  }
}

async function readObjects(name: string, after?: string) {
  try {
    return await unwrap(admin.POST("/admin/v1/backup/objects/{name}", { params: { path: { name } }, body: { after } }));
  } catch (error) {
    // It was deleted after the listing, so it has no objects left to save.
    if (error instanceof ApiError && error.code === "NoSuchBucket") return { objects: [], next: null };
    throw error;
  }
}

async function open(file: File) {
  openDialog(<InfoDialog title="Checking the file">This takes a moment.</InfoDialog>);
  try {
    confirmLoad(file.name, await readBackup(file));
  } catch (error) {
    openDialog(
      <InfoDialog title="This file cannot be loaded">
        <Notice tone="bad">
          <p>
            <Prose text={messageOf(error)} />
          </p>
        </Notice>
      </InfoDialog>,
    );
  }
}

function confirmLoad(name: string, { cluster, begunMs, objects, registers }: Backup) {
  const countOf = (prefix: string) => registers.filter((it) => it.name.startsWith(prefix)).length;
  openAction({
    title: "Load this backup?",
    submit: "Load",
    effect:
      "This adds the buckets, users, keys and settings that are missing, also those that were deleted on purpose. The buckets come back empty. For objects in tiers, use the command with `--tiered-objects`.",
    fields: (
      <>
        <Facts
          facts={{
            Made: dateTime(begunMs),
            Cluster: <code>{cluster}</code>,
            Holds: `${count(countOf("bucket/"), "bucket")}, ${count(countOf("key/"), "access key")}, the names of ${count(objects, "version")}`,
          }}
        />
        <Checkbox
          name="trial"
          label="This is a trial"
          hint="Leaves out targets and remotes, so that nothing reaches those of a cluster that still runs."
        />
      </>
    ),
    command: (values) => ringfort("backup restore", [name], { "buckets-and-keys": true, trial: values.has("trial") }),
    onSubmit: (values) =>
      load(registers.filter((it) => LOADED.test(it.name) && !(values.has("trial") && RECEIVES_CHANGES.test(it.name)))),
  });
}

async function load(registers: Backup["registers"]) {
  const total = { buckets: 0, keys: 0, problems: [] as string[] };
  for (let at = 0; at < registers.length; at += BATCH_REGISTERS) {
    const body = { registers: registers.slice(at, at + BATCH_REGISTERS) };
    const { buckets_made, keys_made, problems } = await unwrap(admin.POST("/admin/v1/backup/restore", { body }));
    total.buckets += buckets_made;
    total.keys += keys_made;
    total.problems.push(...problems);
  }
  openDialog(
    <InfoDialog title={total.problems.length > 0 ? "The backup is partly loaded" : "The backup is loaded"}>
      <p>
        Created {count(total.buckets, "bucket")} and {count(total.keys, "access key")}. Encryption keys are not in a
        backup: import them from their own file.
      </p>
      {total.problems.map((problem) => (
        <Notice key={problem} tone="bad">
          <bdi>{problem}</bdi>
        </Notice>
      ))}
    </InfoDialog>,
  );
}
