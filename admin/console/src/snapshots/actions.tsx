import { admin, type Received, unwrap } from "../api/admin";
import { type Shown, shown } from "../api/shown";
import { ringfort } from "../lib/command";
import { navigate } from "../lib/route";
import { folderHref } from "../objects/links";
import { given } from "../services/fields";
import { openAction } from "../ui/Action";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Field, Select } from "../ui/fields";
import { inBucket, pointHref } from "./point";

const UNITS = { d: 86_400, h: 3600, m: 60, s: 1 };

export const takeSnapshot = (bucket: string) =>
  openAction({
    title: "Take a snapshot",
    submit: "Take snapshot",
    done: "Snapshot taken",
    effect:
      "It is instant and copies nothing. Until you delete it, no client and no lifecycle rule can remove what it shows.",
    fields: (
      <Field
        label="Name"
        name="name"
        autoFocus
        placeholder="The date and time"
        hint="Lower-case letters, digits and hyphens."
      />
    ),
    command: (values) => ringfort("snapshot create", [bucket, given(values, "name") ?? []].flat()),
    onSubmit: (values) =>
      unwrap(
        admin.POST("/admin/v1/buckets/{name}/snapshots", {
          ...inBucket(bucket),
          body: { name: given(values, "name") },
        }),
      ),
  });

export const deleteSnapshot = (name: string, snapshot: string) =>
  openAction({
    title: `Delete the snapshot ${snapshot}?`,
    submit: "Delete snapshot",
    done: "Snapshot deleted",
    isDestructive: true,
    effect:
      "You can no longer read it or return to it. Its older versions stay until a client or a lifecycle rule deletes them.",
    command: ringfort("snapshot delete", [name, snapshot]),
    onSubmit: () =>
      unwrap(admin.DELETE("/admin/v1/buckets/{name}/snapshots/{snapshot}", { params: { path: { name, snapshot } } })),
  });

export const editSchedule = (bucket: string, schedule: Schedule | null) =>
  askForSchedule(schedule, "snapshot schedule set", [bucket], {
    replaces: shown<Received<"SnapshotList">>(["snapshots", bucket], (list) => list.schedule),
    save: (body) => unwrap(admin.PUT("/admin/v1/buckets/{name}/snapshot-schedule", { ...inBucket(bucket), body })),
  });

export type Schedule = Received<"SnapshotSchedule">;

export function askForSchedule(
  schedule: Schedule | null,
  command: string,
  args: string[],
  { replaces, save }: { replaces: Shown; save: (body: Schedule) => Promise<unknown> },
) {
  const { every_seconds, keep } = schedule ?? { every_seconds: UNITS.d, keep: 7 };
  const [unit, seconds] = Object.entries(UNITS).find(([, seconds]) => every_seconds % seconds === 0) ?? ["s", 1];
  const secondsOf = (values: FormValues) =>
    Number(values.text("every")) * UNITS[values.text("unit") as keyof typeof UNITS];
  openAction({
    title: "Schedule of snapshots",
    replaces,
    submit: "Save",
    effect: "The schedule deletes its oldest snapshots beyond this number. Those that you take yourself stay.",
    fields: (
      <div className="fields">
        <Field
          label="Every"
          name="every"
          type="number"
          min={1}
          isRequired
          defaultValue={String(every_seconds / seconds)}
        />
        <Select
          label="Unit"
          name="unit"
          defaultValue={unit}
          options={[
            ["m", "Minutes"],
            ["h", "Hours"],
            ["d", "Days"],
            ...(unit === "s" ? [["s", "Seconds"] as [string, string]] : []),
          ]}
        />
        <Field label="Snapshots to keep" name="keep" type="number" min={1} isRequired defaultValue={String(keep)} />
      </div>
    ),
    command: (values) =>
      ringfort(command, args, {
        every: values.text("every") + values.text("unit"),
        keep: values.text("keep"),
      }),
    onSubmit: (values) => save({ every_seconds: secondsOf(values), keep: Number(values.text("keep")) }),
  });
}

export const endSchedule = (bucket: string) =>
  openAction({
    title: "End the schedule?",
    submit: "End schedule",
    effect: "Its snapshots stay until you delete them.",
    command: ringfort("snapshot schedule delete", [bucket]),
    onSubmit: () => unwrap(admin.DELETE("/admin/v1/buckets/{name}/snapshot-schedule", inBucket(bucket))),
  });

export const expireOlderVersions = (bucket: string) =>
  openAction({
    title: "Expire older versions",
    submit: "Add rule",
    isDestructive: true,
    effect:
      "A lifecycle rule deletes each replaced or deleted version for good after this time, unless a snapshot shows it.",
    fields: <Field label="Days" name="days" type="number" min={1} isRequired defaultValue="30" />,
    command: (values) => ringfort("snapshot expire", [bucket], { days: values.text("days") }),
    onSubmit: (values) =>
      unwrap(
        admin.PUT("/admin/v1/buckets/{name}/snapshot-expiry", {
          ...inBucket(bucket),
          body: { days: Number(values.text("days")) },
        }),
      ),
  });

export const releaseHold = (bucket: string) =>
  openAction({
    title: "End the hold?",
    submit: "End hold",
    confirm: bucket,
    effect:
      "Versions that no listed snapshot shows can then be deleted for good, also those of snapshots that the recovery has lost.",
    command: ringfort("snapshot release", [bucket]),
    onSubmit: () => unwrap(admin.DELETE("/admin/v1/buckets/{name}/snapshot-hold", inBucket(bucket))),
  });

export const cloneBucket = (source: string, snapshot: string, prefix = "") =>
  openAction({
    title: `Clone the snapshot ${snapshot}`,
    submit: "Clone",
    effect:
      "This makes a new bucket in the same account, with the snapshot’s objects. It takes writes once it is complete.",
    fields: (
      <div className="fields">
        <Field label="New bucket" name="bucket" isRequired autoFocus />
        <Field label="Only keys that start with" name="prefix" placeholder="All objects" defaultValue={prefix} />
      </div>
    ),
    command: (values) =>
      ringfort("bucket clone", [source, given(values, "bucket") ?? "NEW"], { snapshot, prefix: values.text("prefix") }),
    async onSubmit(values) {
      const body = { source, snapshot, bucket: values.text("bucket").trim(), prefix: values.text("prefix") };
      await unwrap(admin.POST("/admin/v1/clones", { body }));
      navigate(folderHref(body.bucket));
    },
  });

export function chooseTime(bucket: string) {
  const hourAgo = new Date(Date.now() - 3_600_000);
  const local = new Date(hourAgo.getTime() - hourAgo.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
  async function open(values: FormValues) {
    const ms = new Date(values.text("time")).getTime();
    if (!(ms > 0 && ms <= Date.now())) throw new Error("Choose a time in the past.");
    navigate(pointHref(bucket, { ms }));
  }
  openDialog(
    <FormDialog title="Go back to a date" submit="Browse" onSubmit={open}>
      <p>This needs no snapshot, and changes nothing. It cannot show versions that were deleted for good.</p>
      <label className="field">
        Date and time, in your time zone
        <input className="input" name="time" type="datetime-local" step={1} required defaultValue={local} />
      </label>
    </FormDialog>,
  );
}
