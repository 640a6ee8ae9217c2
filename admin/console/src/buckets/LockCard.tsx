import { count } from "../lib/format";
import { RetentionMode } from "../objects/RetentionMode";
import { objectLock, replaceSetting, useSetting, versioning } from "../s3/settings";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import { Field, Select } from "../ui/fields";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Badge, Notice } from "../ui/status";
import { usePermissions } from "./permissions";

export function LockCard({ bucket }: { bucket: string }) {
  const mayEdit = usePermissions(bucket)("PutBucketObjectLockConfiguration");
  const setting = useSetting(objectLock, bucket);
  const hasVersions = useSetting(versioning, bucket).data === "Enabled";
  const lock = setting.data;
  const edit = () =>
    openDialog(
      <FormDialog
        title="Object lock"
        submit="Save"
        onSubmit={(values) =>
          replaceSetting(objectLock, bucket, lock, {
            mode: values.text("mode"),
            period: values.text("period"),
            unit: values.text("unit"),
          })
        }
      >
        {!lock && <Notice tone="warn">Afterwards you can neither turn object lock off nor suspend versioning.</Notice>}
        <RetentionMode label="Retention of new versions" initial={lock?.mode}>
          <div className="fields">
            <Field label="Period" name="period" type="number" min={1} isRequired defaultValue={lock?.period} />
            <Select label="Unit" name="unit" options={["Days", "Years"]} defaultValue={lock?.unit} />
          </div>
        </RetentionMode>
      </FormDialog>,
    );
  return (
    <Card
      title="Object lock"
      summary="Protects versions from deletion. Needs versioning."
      actions={
        mayEdit && setting.isSuccess && hasVersions && <Button onPress={edit}>{lock ? "Edit" : "Enable"}</Button>
      }
    >
      <Loaded query={setting}>
        {() => (
          <div className="row">
            <Badge tone={lock ? "good" : "neutral"}>{lock ? "Enabled" : "Off"}</Badge>
            {lock?.mode &&
              `New versions stay for ${count(Number(lock.period), lock.unit === "Years" ? "year" : "day")} (${lock.mode.toLowerCase()}).`}
          </div>
        )}
      </Loaded>
    </Card>
  );
}
