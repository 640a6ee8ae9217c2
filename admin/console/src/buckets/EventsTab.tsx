import { useQuery } from "@tanstack/react-query";
import { Plus, Send } from "lucide-react";
import { admin, unwrap } from "../api/admin";
import { type EventRule, notifications, targetArn, targetName } from "../s3/notifications";
import { changeRule, useSetting } from "../s3/settings";
import { useSession } from "../session/session";
import { ActionMenu, Button } from "../ui/Button";
import { confirmAction, FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field } from "../ui/fields";
import { Card } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/Table";
import { FeedCard } from "./FeedCard";
import { usePermissions } from "./permissions";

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
    <Rules bucket={bucket} />
    <FeedCard bucket={bucket} />
  </>
);

function Rules({ bucket }: { bucket: string }) {
  const mayEdit = usePermissions(bucket)("PutBucketNotification");
  const setting = useSetting(notifications, bucket);
  const edit = (rule?: EventRule) => openDialog(<EditRule bucket={bucket} rule={rule} />);
  const remove = (rule: EventRule) =>
    confirmAction({
      title: "Delete this rule?",
      submit: "Delete rule",
      effect: `${targetName(rule.arn)} no longer gets these events, including those that still wait.`,
      onSubmit: () => changeRule(notifications, bucket, rule, undefined),
    });
  return (
    <Card
      title="Event notifications"
      summary="Which changes this bucket reports, and to which webhook or queue."
      actions={
        mayEdit &&
        setting.data && (
          <Button icon={Plus} onPress={() => edit()}>
            Add rule
          </Button>
        )
      }
    >
      <Loaded query={setting}>
        {(rules) =>
          rules.length === 0 ? (
            <Empty icon={Send} title="No event rules">
              A rule needs a target, which an operator creates under <a href="#/targets">Event targets</a>.
            </Empty>
          ) : (
            <Table
              label="Event rules"
              rows={rules}
              rowKey={({ id }) => id}
              columns={[
                { title: "Target", cell: ({ arn }) => <bdi>{targetName(arn)}</bdi> },
                { title: "Events", cell: ({ events }) => <bdi>{events.map(nameOf).join(", ")}</bdi> },
                {
                  title: "Keys",
                  cell: ({ prefix, suffix }) => <bdi>{prefix || suffix ? `${prefix}…${suffix}` : "All"}</bdi>,
                },
                mayEdit && {
                  title: "Actions",
                  kind: "controls",
                  cell: (rule) => (
                    <ActionMenu
                      label={`Actions for ${targetName(rule.arn)}`}
                      actions={{ Edit: () => edit(rule), Delete: () => remove(rule) }}
                    />
                  ),
                },
              ]}
            />
          )
        }
      </Loaded>
    </Card>
  );
}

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
