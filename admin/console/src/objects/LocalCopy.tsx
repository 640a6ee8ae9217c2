import { dateTime } from "../lib/format";
import { restoreFromTier } from "../s3/object";
import type { HeaderMap, ObjectRef } from "../s3/request";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import { Field } from "../ui/fields";
import { Card, Facts } from "../ui/layout";

/** The state of RestoreObject for an object in a tier. */
export function LocalCopy({ object, headers }: { object: ObjectRef; headers: HeaderMap }) {
  const restore = headers["x-amz-restore"];
  const until = restore?.match(/expiry-date="(.*?)"/)?.[1];
  const action = until ? "Change expiry" : "Restore a copy";
  const ask = () =>
    openDialog(
      <FormDialog title={action} submit="Save" onSubmit={(values) => restoreFromTier(object, values.text("days"))}>
        <Field label="Days to keep it" name="days" type="number" min={1} defaultValue="7" isRequired />
      </FormDialog>,
    );
  return (
    <Card
      title="Tier"
      summary="The content is in another store."
      actions={(until || !restore) && <Button onPress={ask}>{action}</Button>}
    >
      <Facts facts={{ "Local copy": until ? `Until ${dateTime(until)}` : restore ? "Being restored" : "None" }} />
    </Card>
  );
}
