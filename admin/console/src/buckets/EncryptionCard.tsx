import { type ReactNode, useState } from "react";
import { ensureKey, isMissing, useKeyList } from "../kms/keyList";
import { encryptExisting } from "../kms/rewriteActions";
import { type Encryption, encryption, setDefaultEncryption, useSetting } from "../s3/settings";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field, Select } from "../ui/fields";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { usePermissions } from "./permissions";

const NO_DEFAULT = "No bucket default";
const NAMES: Record<string, string> = {
  AES256: "SSE-S3: the cluster’s key",
  "aws:kms": "SSE-KMS: a named key",
};

export function EncryptionCard({ bucket }: { bucket: string }) {
  const mayEdit = usePermissions(bucket)("PutEncryptionConfiguration");
  const { can } = useSession();
  const setting = useSetting(encryption, bucket);
  const current = setting.data;
  return (
    <Card
      title="Encryption"
      summary="How new objects are encrypted on disk."
      actions={
        mayEdit &&
        current && (
          <Button onPress={() => openDialog(<EditEncryption bucket={bucket} current={current} />)}>Edit</Button>
        )
      }
    >
      <Loaded query={setting}>
        {({ algorithm, key }) => (
          <div className="row">
            <Badge tone={algorithm ? "good" : "neutral"}>{NAMES[algorithm] ?? (algorithm || NO_DEFAULT)}</Badge>
            <code className="grow">{key}</code>
            {algorithm && can("ManageKms") && (
              <Button onPress={() => encryptExisting(bucket)}>Encrypt existing objects</Button>
            )}
          </div>
        )}
      </Loaded>
    </Card>
  );
}

function EditEncryption({ bucket, current }: { bucket: string; current: Encryption }) {
  const { can } = useSession();
  async function save(values: FormValues) {
    const key = values.text("key").trim();
    // As at AWS, the server accepts any name, and then refuses every upload.
    if (key && can("ReadCluster")) await ensureKey(key, values.has("create"));
    await setDefaultEncryption(bucket, current, values.text("algorithm"), key);
  }
  const offer = (name: string) =>
    can("ManageKms") && (
      <Checkbox
        name="create"
        label={`Create the key “${name}”`}
        hint="It does not exist yet. Export it afterwards, under Encryption keys."
      />
    );
  return (
    <FormDialog title="Default encryption" submit="Save" onSubmit={save}>
      <EncryptionFields
        label="Method"
        none={NO_DEFAULT}
        hint="Objects that are already stored do not change."
        algorithm={current.algorithm}
        kmsKey={current.key}
        ifMissing={offer}
      />
    </FormDialog>
  );
}

/** The fields `algorithm` and `key`. */
export function EncryptionFields({
  label,
  none,
  hint,
  ifMissing,
  ...initial
}: Record<"label" | "none" | "hint" | "algorithm" | "kmsKey", string> & { ifMissing?: (name: string) => ReactNode }) {
  const [algorithm, setAlgorithm] = useState(initial.algorithm);
  const [key, setKey] = useState(initial.kmsKey);
  const keys = useKeyList(algorithm === "aws:kms");
  return (
    <>
      <Select
        label={label}
        name="algorithm"
        options={[["", none], ...Object.entries(NAMES)]}
        value={algorithm}
        onChange={(event) => setAlgorithm(event.target.value)}
        hint={hint}
      />
      {algorithm === "aws:kms" && (
        <>
          <Field
            label="KMS key"
            name="key"
            value={key}
            onChange={setKey}
            suggestions={keys?.filter((it) => it.is_current && !it.is_retired).map(({ name }) => name) ?? []}
            hint="Leave empty for the default key. Uploads fail if the key does not exist."
          />
          {keys && isMissing(keys, key.trim()) && ifMissing?.(key.trim())}
        </>
      )}
    </>
  );
}
