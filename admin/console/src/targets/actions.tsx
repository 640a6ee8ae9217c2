import { admin, type Received, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { count } from "../lib/format";
import { openAction } from "../ui/Action";
import { toast } from "../ui/Toast";

export type Target = Received<"TargetInfo">;

export const CHECKS = {
  event: "The target has acknowledged a test event.",
  connection: "The target can be reached. It got no test event.",
  skipped: "The target was not tested.",
};

export const testTarget = (name: string) =>
  openAction({
    title: `Test ${name}`,
    submit: "Test",
    effect: "The target gets a test event. If it is set up to get none, the server only connects to it.",
    command: ringfort("target test", [name]),
    async onSubmit() {
      const { check } = await unwrap(admin.POST("/admin/v1/targets/{name}/test", { params: { path: { name } } }));
      toast(CHECKS[check]);
    },
  });

export function deleteTarget({ name, buckets }: Target) {
  const force = buckets.length > 0;
  openAction({
    title: `Delete ${name}?`,
    submit: "Delete target",
    done: "Target deleted",
    isDestructive: true,
    confirm: force ? name : undefined,
    effect: force
      ? `It is used by ${count(buckets.length, "bucket")}. Events are no longer delivered: they wait for a new target of this name, until they expire.`
      : "No bucket uses it. Its address and secrets are forgotten.",
    command: ringfort("target delete", [name], { force }),
    onSubmit: () => unwrap(admin.DELETE("/admin/v1/targets/{name}", { params: { path: { name }, query: { force } } })),
  });
}

export const skipEvent = (name: string, bucket: string, event: Received<"StuckEventInfo">) =>
  openAction({
    title: "Skip this event?",
    submit: "Skip event",
    done: "Event skipped",
    isDestructive: true,
    effect: `${name} never gets this ${event.name} event, and later ones follow. If you repair the receiver instead, nothing is lost.`,
    fields: (
      <p>
        <strong>
          <bdi>{`${bucket}/${event.key}`}</bdi>
        </strong>
      </p>
    ),
    command: ringfort("target skip", [name, event.id]),
    onSubmit: () =>
      unwrap(admin.POST("/admin/v1/targets/{name}/skip", { params: { path: { name } }, body: { id: event.id } })),
  });

export const acceptGaps = (name: string) =>
  openAction({
    title: `Accept that events of ${name} are lost?`,
    submit: "Accept",
    isDestructive: true,
    effect:
      "The cluster no longer reports the loss, for any reader of this bucket’s events. The events do not come back.",
    command: ringfort("bucket feed accept-gaps", [name]),
    onSubmit: () => unwrap(admin.POST("/admin/v1/buckets/{name}/feed/accept-gaps", { params: { path: { name } } })),
  });
