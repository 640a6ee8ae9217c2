import { cache } from "../api/cache";
import { requireUnchanged } from "../api/shown";
import { usePermissions } from "../buckets/permissions";
import { capitalize, dateTime } from "../lib/format";
import { headObject, putLegalHold, putRetention } from "../s3/object";
import type { HeaderMap, ObjectRef } from "../s3/request";
import { ifSameDocument } from "../s3/settings";
import { Button } from "../ui/Button";
import { confirmAction, FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field } from "../ui/fields";
import { Card, Facts } from "../ui/layout";
import { RetentionMode } from "./RetentionMode";

const retentionOf = (it: HeaderMap) => [it["x-amz-object-lock-mode"], it["x-amz-object-lock-retain-until-date"]];

export function Protection({ object, headers }: { object: ObjectRef; headers: HeaderMap }) {
  const may = usePermissions(object.bucket, object.key);
  const isHeld = headers["x-amz-object-lock-legal-hold"] === "ON";
  const mode = headers["x-amz-object-lock-mode"];
  const until = dateTime(headers["x-amz-object-lock-retain-until-date"] ?? "");
  const mayRetain = may("GetObjectRetention") && may("PutObjectRetention");
  const holdAction = isHeld ? "Release hold" : "Place hold";

  const toggleHold = () =>
    confirmAction({
      title: `${holdAction}?`,
      submit: holdAction,
      isDestructive: isHeld,
      effect: isHeld
        ? "This version can then be deleted, unless it is under retention."
        : "Nobody can delete this version until the hold is released.",
      onSubmit: () => putLegalHold(object, !isHeld),
    });

  async function save(values: FormValues) {
    const Mode = values.text("mode");
    const sent: HeaderMap = await ifSameDocument("GetObjectRetention", object, "retention");
    requireUnchanged(retentionOf(headers), retentionOf((await headObject(object)) ?? {}));
    if (values.has("bypass")) sent["x-amz-bypass-governance-retention"] = "true";
    const next = Mode && { Mode, RetainUntilDate: new Date(values.text("until")).toISOString() };
    await putRetention(object, next || {}, sent);
    // The next form must start from the new value.
    await cache.refetchQueries({ queryKey: ["object", object] });
  }

  const editRetention = () =>
    openDialog(
      <FormDialog title="Set retention" submit="Save" onSubmit={save}>
        <RetentionMode label="Mode" initial={mode}>
          <Field
            label="Keep until"
            name="until"
            type="datetime-local"
            isRequired
            hint={mode ? `Now: ${until}` : "In your time zone."}
          />
        </RetentionMode>
        {mode === "GOVERNANCE" && (
          <Checkbox name="bypass" label="Bypass governance" hint="Needed to shorten or remove the retention." />
        )}
      </FormDialog>,
    );

  return (
    <Card
      title="Protection"
      actions={
        <>
          {may("PutObjectLegalHold") && <Button onPress={toggleHold}>{holdAction}</Button>}
          {mayRetain && <Button onPress={editRetention}>Set retention</Button>}
        </>
      }
    >
      <Facts
        facts={{
          "Legal hold": isHeld ? "On" : "Off",
          Retention: mode ? `${capitalize(mode.toLowerCase())}, until ${until}` : "None",
        }}
      />
    </Card>
  );
}
