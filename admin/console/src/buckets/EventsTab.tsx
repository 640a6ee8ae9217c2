import { useQuery } from "@tanstack/react-query";
import { Send } from "lucide-react";
import { admin, unwrap } from "../api/admin";
import { type EventRule, notifications, targetArn, targetName } from "../s3/notifications";
import { changeRule } from "../s3/settings";
import { useSession } from "../session/session";
import { FormDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field } from "../ui/fields";
import { Empty } from "../ui/states";
import { FeedCard } from "./FeedCard";
import { RulesCard } from "./RulesCard";

const EVENTS: Record<string, string> = {
  "s3:ObjectCreated:*": "Created",
  "s3:ObjectRemoved:*": "Deleted",
  "s3:ObjectTagging:*": "Tagged",
  "s3:LifecycleExpiration:*": "Expired",
  "s3:LifecycleTransition": "Moved to another class",
  "s3:ObjectRestore:*": "Restored from a tier",
};

const nameOf = (event: string) => EVENTS[event] ?? event;

export const EventsTab = ({ bucket }: { bucket: string }) => (
  <>
    <RulesCard
      bucket={bucket}
      setting={notifications}
      title="Event notifications"
      summary="Which changes this bucket reports, and to which webhook or queue."
      label="Event rules"
      empty={
        <Empty icon={Send} title="No event rules">
          A rule needs a target, which an operator creates under <a href="#/targets">Event targets</a>.
        </Empty>
      }
      columns={[
        { title: "Target", cell: ({ arn }) => <bdi>{targetName(arn)}</bdi> },
        { title: "Events", cell: ({ events }) => <bdi>{events.map(nameOf).join(", ")}</bdi> },
        { title: "Keys", cell: ({ prefix, suffix }) => <bdi>{prefix || suffix ? `${prefix}…${suffix}` : "All"}</bdi> },
      ]}
      Editor={EditRule}
      nameOf={({ arn }) => targetName(arn)}
      lossOf={({ arn }) => `${targetName(arn)} no longer gets these events, including those that still wait.`}
    />
    <FeedCard bucket={bucket} />
  </>
);

function EditRule({ bucket, rule }: { bucket: string; rule?: EventRule }) {
  const targets = useQuery({
    queryKey: ["target-names"],
    enabled: useSession().can("ReadCluster"),
    queryFn: async () => (await unwrap(admin.GET("/admin/v1/targets"))).targets.map(({ name }) => name),
  });
  function save(values: FormValues) {
    if (!values.has("event")) throw new Error("Choose at least one kind of event.");
    const target = values.text("target").trim();
    return changeRule(notifications, bucket, rule, {
      form: rule?.form ?? "Queue",
      id: rule?.id ?? "",
      arn: rule && target === targetName(rule.arn) ? rule.arn : targetArn(target),
      events: values.getAll("event").map(String),
      prefix: values.text("prefix"),
      suffix: values.text("suffix"),
    });
  }
  const chosen = rule?.events ?? ["s3:ObjectCreated:*"];
  return (
    <FormDialog title="Event rule" submit="Save" onSubmit={save}>
      <Field
        label="Target"
        name="target"
        isRequired
        autoFocus
        suggestions={targets.data ?? []}
        defaultValue={rule && targetName(rule.arn)}
        hint="Its name or ARN. Saving sends it a test event, which it must acknowledge."
      />
      <fieldset className="stack tight">
        <legend>When an object is</legend>
        {[...new Set([...Object.keys(EVENTS), ...chosen])].map((event) => (
          <Checkbox
            key={event}
            name="event"
            label={nameOf(event)}
            value={event}
            defaultChecked={chosen.includes(event)}
          />
        ))}
      </fieldset>
      <div className="fields">
        <Field label="Keys that start with" name="prefix" defaultValue={rule?.prefix} />
        <Field label="Keys that end with" name="suffix" defaultValue={rule?.suffix} />
      </div>
    </FormDialog>
  );
}
