import { type LifecycleRule, lifecycle, ruleDocument } from "../s3/lifecycle";
import { changeRule } from "../s3/settings";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field } from "../ui/fields";
import { PairsField } from "../ui/PairsField";
import { Notice } from "../ui/status";
import { LifecyclePreview } from "./LifecyclePreview";
import { readTransitions, TransitionsField } from "./TransitionsField";

const readForm = (values: FormValues, stored?: LifecycleRule): LifecycleRule => ({
  id: values.text("id"),
  isEnabled: values.has("isEnabled"),
  // A text field drops line breaks.
  prefix: stored?.prefix.replace(/[\r\n]/g, "") === values.text("prefix") ? stored.prefix : values.text("prefix"),
  tags: values.pairs("tag"),
  sizeAbove: values.text("sizeAbove"),
  sizeBelow: values.text("sizeBelow"),
  expireDays: values.text("expireDays"),
  expireDate: values.text("expireDate"),
  removesMarkers: values.has("removesMarkers"),
  keepsMarkers: stored?.keepsMarkers ?? false,
  olderDays: values.text("olderDays"),
  olderKept: values.text("olderKept"),
  abortDays: values.text("abortDays"),
  transitions: readTransitions(values),
});

interface Props {
  bucket: string;
  stored?: LifecycleRule;
  /** The draft. */
  rule?: LifecycleRule;
}

function Review({ bucket, stored, rule }: Props & { rule: LifecycleRule }) {
  return (
    <FormDialog
      title={`What “${rule.id}” would do`}
      submit="Save"
      onSubmit={() => changeRule(lifecycle, bucket, stored, rule)}
    >
      <LifecyclePreview bucket={bucket} document={ruleDocument({ ...rule, isEnabled: true })} />
      {rule.isEnabled ? (
        <Notice tone="warn">Once you save, whatever is due can be deleted or moved within minutes.</Notice>
      ) : (
        <Notice tone="info">The rule does nothing until you enable it.</Notice>
      )}
      <div>
        <Button onPress={() => openDialog(<EditLifecycleRule bucket={bucket} stored={stored} rule={rule} />)}>
          Back to the rule
        </Button>
      </div>
    </FormDialog>
  );
}

export function EditLifecycleRule({ bucket, stored, rule = stored }: Props) {
  const numberField = (name: keyof LifecycleRule, label: string, min = 1) => (
    <Field label={label} name={name} type="number" min={min} defaultValue={rule?.[name].toString()} />
  );
  const usesMore =
    rule &&
    (rule.tags.length > 0 ||
      rule.sizeAbove ||
      rule.sizeBelow ||
      rule.expireDate ||
      rule.olderKept ||
      rule.removesMarkers);
  return (
    <FormDialog
      title="Lifecycle rule"
      submit="Preview"
      onSubmit={async (values) => openDialog(<Review bucket={bucket} stored={stored} rule={readForm(values, rule)} />)}
    >
      <div className="fields">
        <Field label="Name" name="id" isRequired autoFocus defaultValue={rule?.id} />
        <Field label="Prefix" name="prefix" placeholder="All objects" defaultValue={rule?.prefix} />
      </div>
      <fieldset className="fields">
        <legend>Days until deletion</legend>
        {numberField("expireDays", "Objects")}
        {numberField("olderDays", "Older versions")}
        {numberField("abortDays", "Unfinished uploads")}
      </fieldset>
      <TransitionsField initial={rule?.transitions} />
      <details open={Boolean(usesMore)}>
        <summary>Tags, sizes and more</summary>
        <div className="stack">
          <PairsField noun="tag" initial={rule?.tags} />
          <div className="fields">
            {numberField("sizeAbove", "Larger than (bytes)", 0)}
            {numberField("sizeBelow", "Smaller than (bytes)")}
          </div>
          <div className="fields">
            <Field label="Delete from this date (UTC)" name="expireDate" type="date" defaultValue={rule?.expireDate} />
            {numberField("olderKept", "Versions to keep anyway")}
          </div>
          <Checkbox
            name="removesMarkers"
            label="Remove delete markers that have no versions left"
            defaultChecked={rule?.removesMarkers}
          />
        </div>
      </details>
      <Checkbox name="isEnabled" label="Enabled" defaultChecked={rule?.isEnabled ?? true} />
    </FormDialog>
  );
}
