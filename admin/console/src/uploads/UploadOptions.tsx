import { X } from "lucide-react";
import { EncryptionFields } from "../buckets/EncryptionCard";
import { TRANSITION_CLASSES } from "../s3/lifecycle";
import { IconButton } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Select } from "../ui/fields";
import { PairsField } from "../ui/PairsField";
import { describeOptions, NO_OPTIONS, optionsOf, setOptions, useOptions } from "./options";

const CLASSES = ["STANDARD", "REDUCED_REDUNDANCY", ...TRANSITION_CLASSES];

export function editUploadOptions(bucket: string) {
  const current = optionsOf(bucket);
  const save = async (values: FormValues) =>
    setOptions(bucket, {
      encryption: values.text("algorithm"),
      kmsKey: values.text("key").trim(),
      storageClass: values.text("class"),
      tags: values.pairs("tag"),
      metadata: values.pairs("field"),
    });
  openDialog(
    <FormDialog title="Upload options" submit="Apply" onSubmit={save}>
      <p className="muted">They apply to new and retried uploads into this bucket, until you reload the page.</p>
      <EncryptionFields
        label="Encryption"
        none="The bucket’s default"
        hint="A bucket’s policy can demand that uploads name one."
        algorithm={current.encryption}
        kmsKey={current.kmsKey}
      />
      <Select
        label="Storage class"
        name="class"
        options={[["", "The default"], ...CLASSES]}
        defaultValue={current.storageClass}
        hint="A class that no operator has defined is stored like STANDARD."
      />
      <fieldset>
        <legend>Tags</legend>
        <PairsField noun="tag" initial={current.tags} />
      </fieldset>
      <fieldset>
        <legend>Metadata</legend>
        <PairsField noun="field" initial={current.metadata} />
      </fieldset>
    </FormDialog>,
  );
}

export function UploadOptionsNotice({ bucket }: { bucket: string }) {
  const description = describeOptions(useOptions(bucket));
  return (
    description && (
      <div className="row nowrap end">
        <p className="muted">Uploads use {description}.</p>
        <IconButton icon={X} label="Reset upload options" onPress={() => setOptions(bucket, NO_OPTIONS)} />
      </div>
    )
  );
}
