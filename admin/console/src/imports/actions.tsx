import { admin, type Schemas, unwrap } from "../api/admin";
import { type Flags, ringfort } from "../lib/command";
import { splitList } from "../lib/format";
import { MoreOptions } from "../services/fields";
import { openAction } from "../ui/Action";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field, Select, TypeToConfirm } from "../ui/fields";
import type { Import } from "./state";

export const nameFlag = (name: string): Flags => ({ name: name !== "default" && name });

const codes = (values: FormValues, name: string) => splitList(values.text(name));

const consentFlags = (values: FormValues): Flags => ({
  "allow-deletions": codes(values, "deletions"),
  "allow-public": codes(values, "public"),
  "allow-hidden-keys": values.has("hidden"),
});

function change(name: string, body: Schemas["ImportAction"], values: FormValues) {
  const query = {
    allow_deletions: codes(values, "deletions").join() || undefined,
    allow_public: codes(values, "public").join() || undefined,
    allow_hidden_keys: values.has("hidden") || undefined,
  };
  return unwrap(admin.POST("/admin/v1/imports/{name}", { params: { path: { name }, query }, body }));
}

const DELETIONS = (
  <Field
    label="Codes that allow deletions"
    name="deletions"
    hint="From the report. What the source has lost is then deleted here too."
  />
);

export const copyChanges = ({ name }: Import) =>
  openAction({
    title: "Copy the changes?",
    submit: "Copy",
    effect:
      "A new pass brings what has changed at the source, deletions included. It replaces a pass or a switch that is under way.",
    fields: <MoreOptions>{DELETIONS}</MoreOptions>,
    command: (values) => ringfort("import sync", [], { ...nameFlag(name), ...consentFlags(values) }),
    onSubmit: (values) => change(name, { action: "sync" }, values),
  });

export const finishImport = ({ name, source }: Import) =>
  openAction({
    title: "Switch to this store?",
    submit: "Switch",
    effect:
      "A last pass copies the changes, and compares both stores. Then settings, locks and users apply, and the buckets accept writes. Whatever is written to the source afterwards stays there.",
    fields: (
      <>
        <Checkbox label={`Nothing writes to ${source} any more`} required />
        <Checkbox
          label="I have looked for MinIO’s hidden keys"
          name="hidden"
          hint="Only for MinIO. It does not list a/b if a exists, so no import finds it."
        />
        <MoreOptions>
          {DELETIONS}
          <Field label="Codes that allow public access" name="public" hint="From the report." />
          <Checkbox
            label="Switch even if items fail, or the source still changes"
            name="force"
            hint="Those objects stay behind, and no later pass can fetch them."
          />
        </MoreOptions>
      </>
    ),
    command: (values) =>
      ringfort("import finish", [], { ...nameFlag(name), force: values.has("force"), ...consentFlags(values) }),
    onSubmit: (values) => change(name, { action: "finish", force: values.has("force") }, values),
  });

export function cancelImport({ name, is_dry_run }: Import) {
  const deletes = (values: FormValues) => values.text("buckets") === "delete";
  openAction({
    title: "Cancel the import?",
    submit: "Cancel import",
    isDestructive: true,
    effect: "The import ends, and the source’s key is forgotten. The source stays as it is.",
    fields: (values) =>
      !is_dry_run && (
        <>
          <Select
            label="The buckets that it has created here"
            name="buckets"
            options={[
              ["keep", "Keep them, and allow writes"],
              ["delete", "Delete them, with their objects"],
            ]}
            hint={deletes(values) ? undefined : "They may be incomplete, and have no locks or settings."}
          />
          {deletes(values) && <TypeToConfirm word={name} />}
        </>
      ),
    command: (values) =>
      ringfort("import cancel", [], { ...nameFlag(name), [deletes(values) ? "delete-buckets" : "keep-buckets"]: true }),
    onSubmit: (values) => change(name, { action: "cancel", delete_buckets: deletes(values) }, values),
  });
}
