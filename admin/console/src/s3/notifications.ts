import { xmlSetting } from "./settings";
import { all, text, texts } from "./xml";

/** S3 has three forms of a rule. They work alike, and each rule keeps its own. */
const FORMS = ["Queue", "Topic", "CloudFunction"];

export interface EventRule {
  form: string;
  id: string;
  arn: string;
  events: string[];
  prefix: string;
  suffix: string;
}

function readRule(form: string, rule: Element): EventRule {
  const filters = all(rule, "FilterRule");
  const filter = (name: string) => text(filters.find((it) => text(it, "Name").toLowerCase() === name) ?? null, "Value");
  return {
    form,
    id: text(rule, "Id"),
    arn: text(rule, form),
    events: texts(rule, "Event"),
    prefix: filter("prefix"),
    suffix: filter("suffix"),
  };
}

function writeRule({ form, id, arn, events, prefix, suffix }: EventRule) {
  const FilterRule = Object.entries({ prefix, suffix }).flatMap(([Name, Value]) => (Value ? { Name, Value } : []));
  return {
    Id: id || undefined,
    [form]: arn,
    Event: events,
    Filter: FilterRule.length > 0 ? { S3Key: { FilterRule } } : undefined,
  };
}

export const notifications = xmlSetting(
  "notification",
  "BucketNotification",
  (root) => FORMS.flatMap((form) => all(root, `${form}Configuration`).map((rule) => readRule(form, rule))),
  (rules) => ({
    NotificationConfiguration: Object.fromEntries(
      FORMS.map((form) => [`${form}Configuration`, rules.filter((rule) => rule.form === form).map(writeRule)]),
    ),
  }),
);

/** MinIO's ARNs end in the kind of target. */
export const targetName = (arn: string) => arn.split(":").at(arn.startsWith("arn:minio:") ? -2 : -1) ?? arn;

export const targetArn = (name: string) => (name.startsWith("arn:") ? name : `arn:aws:sqs:::${name}`);
