import { admin, unwrap } from "../api/admin";
import { dateTime } from "../lib/format";
import type { ObjectRef } from "../s3/request";
import { s3Endpoint, useSession } from "../session/session";
import { FormDialog, InfoDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Field, Select } from "../ui/fields";
import { Snippet } from "../ui/Snippet";

export function ShareObject({ object: { bucket, key, version } }: { object: ObjectRef }) {
  const session = useSession();
  async function share(values: FormValues) {
    const body = {
      bucket,
      key,
      version_id: version,
      expires_s: Number(values.text("seconds")),
      endpoint: values.text("endpoint"),
    };
    const link = await unwrap(admin.POST("/admin/v1/share", { body }));
    openDialog(
      <InfoDialog title="Your link">
        <Snippet label="link" text={link.url} />
        <p className="muted">
          It works until {dateTime(link.expires_ms)}, or until <code>{link.signed_by}</code> loses access to the object.
        </p>
      </InfoDialog>,
    );
  }
  return (
    <FormDialog title="Share by link" submit="Create link" onSubmit={share}>
      <p>
        Anyone with the link can download{" "}
        <strong>
          <bdi>{key}</bdi>
        </strong>{" "}
        without signing in.
      </p>
      <Select
        label="Expires in"
        name="seconds"
        defaultValue="86400"
        options={[
          ["900", "15 minutes"],
          ["3600", "1 hour"],
          ["86400", "1 day"],
          ["604800", "7 days"],
        ]}
      />
      <Field
        label="S3 endpoint"
        name="endpoint"
        type="url"
        isRequired
        defaultValue={s3Endpoint(session)}
        hint="The address at which the recipient reaches S3."
      />
    </FormDialog>
  );
}
