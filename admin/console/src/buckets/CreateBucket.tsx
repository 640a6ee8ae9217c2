import { navigate } from "../lib/route";
import { folderHref } from "../objects/links";
import { s3 } from "../s3/request";
import { versioning } from "../s3/settings";
import { FormDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field } from "../ui/fields";

export function CreateBucket({ taken }: { taken: string[] }) {
  async function create(values: FormValues) {
    const bucket = values.text("name").trim();
    // S3 reports success for a bucket that one already owns.
    if (taken.includes(bucket)) throw new Error("A bucket of this name exists.");
    await s3(
      "PUT",
      "CreateBucket",
      { bucket },
      { headers: values.has("lock") ? { "x-amz-bucket-object-lock-enabled": "true" } : {} },
    );
    if (values.has("versioning")) await versioning.put(bucket, "Enabled");
    navigate(folderHref(bucket));
  }
  return (
    <FormDialog title="Create a bucket" submit="Create" onSubmit={create}>
      <Field
        label="Name"
        name="name"
        autoFocus
        hint="3 to 63 lower-case letters, digits, hyphens and dots."
        validate={(name) =>
          /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/.test(name.trim()) ? null : "This is not a valid bucket name."
        }
      />
      <Checkbox
        name="versioning"
        label="Keep versions"
        hint="You can take snapshots, and restore what was overwritten or deleted."
      />
      <Checkbox
        name="lock"
        label="Object lock"
        hint="Allows retention and legal holds. Turns versioning on for good."
      />
    </FormDialog>
  );
}
