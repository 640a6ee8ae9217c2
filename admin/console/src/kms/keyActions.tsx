import { admin, type Received, type Schemas, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { count } from "../lib/format";
import { saveAs } from "../objects/download";
import { FileField, given, givenFile, MoreOptions, NameField } from "../services/fields";
import { showWarnings } from "../services/parts";
import { openAction } from "../ui/Action";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Select, TypeToConfirm } from "../ui/fields";
import { toast } from "../ui/Toast";

export type Generation = Received<"KmsKeyStatus">;

export const MASTER = "master";
export const SOURCES = { "built-in": "The nodes", file: "The key file", vault: "Vault" };

const sourceOf = (values: FormValues) => given(values, "source") as Schemas["KmsSource"] | undefined;

const SourceField = ({ unchosen }: { unchosen: string }) => (
  <Select
    label="Kept in"
    name="source"
    options={[["", unchosen], ...Object.entries(SOURCES)]}
    hint="With a key file, first add the key’s line to the file of every process."
  />
);

export const createKey = () =>
  openAction({
    title: "Create a key",
    submit: "Create",
    done: "Key created",
    effect: "Every account can use it for SSE-KMS, or as a bucket’s default encryption.",
    fields: (
      <>
        <NameField autoFocus hint="Clients send it as the key id." />
        <MoreOptions>
          <SourceField unchosen="As the server is set up" />
        </MoreOptions>
      </>
    ),
    command: (values) => ringfort("kms create", [given(values, "name") ?? "NAME"], { source: sourceOf(values) }),
    onSubmit: (values) =>
      unwrap(
        admin.POST("/admin/v1/kms/keys", { body: { name: values.text("name").trim(), source: sourceOf(values) } }),
      ),
  });

export const rotate = ({ name, error }: Generation) =>
  openAction({
    title: `Rotate ${name}?`,
    submit: "Rotate",
    done: "Key rotated",
    effect: `New objects get a new generation. Existing ones keep theirs until you rewrap them.${name === MASTER ? " All credentials are sealed again." : ""}`,
    fields: (values) => (
      <>
        {error && (
          <Checkbox
            label="The current generation is lost for good"
            name="force"
            hint="What it has encrypted stays unreadable. Try to bring it back first."
          />
        )}
        {values.has("force") && <TypeToConfirm word={name} />}
        <MoreOptions>
          <SourceField unchosen="As the current generation" />
          <Checkbox
            label="Rotate even if a gateway lacks the new key"
            name="skip"
            hint="That gateway cannot serve the objects that use it."
          />
        </MoreOptions>
      </>
    ),
    command: (values) =>
      ringfort("kms rotate", [name], {
        source: sourceOf(values),
        force: values.has("force"),
        "skip-gateway-check": values.has("skip"),
      }),
    async onSubmit(values) {
      const body = {
        name,
        source: sourceOf(values),
        force: values.has("force"),
        skip_gateway_check: values.has("skip"),
      };
      const {
        warnings = [],
        lost_access_keys,
        lost_destinations = [],
      } = await unwrap(admin.POST("/admin/v1/kms/rotate", { body }));
      showWarnings("The key is rotated", [
        ...warnings,
        ...lost_access_keys.map(
          (id) =>
            `The secret of the access key ${id} is lost. Delete the key, then restore it from a backup or create another.`,
        ),
        ...lost_destinations.map(
          (label) => `The definition of ${label} is lost. Restore it from a backup, or replace it.`,
        ),
        ...(body.force && name === MASTER
          ? ["Restart all gateways: the keys of sessions and listings may have been replaced."]
          : []),
      ]);
    },
  });

/** The current generation goes only with its whole key. */
export const retire = ({ name, generation, fingerprint, is_current }: Generation) =>
  openAction({
    title: is_current ? `Retire the key ${name}?` : `Retire generation ${generation} of ${name}?`,
    submit: "Retire",
    done: "Retired",
    isDestructive: true,
    effect: `${is_current ? "The key encrypts nothing new until you rotate it. " : ""}The cluster checks that nothing needs it, and then no longer warns if it is gone. Nothing is destroyed. Tiered objects in earlier metadata backups may still need it.`,
    fields: (values) => (
      <>
        <Checkbox
          label="Retire it even if something needs it"
          name="force"
          hint="Those objects and credentials are lost once the key is gone, without a warning."
        />
        {values.has("force") && <TypeToConfirm word={name} />}
      </>
    ),
    command: (values) =>
      ringfort("kms retire", [name], { generation: !is_current && fingerprint, force: values.has("force") }),
    async onSubmit(values, progress) {
      const body = { name, generations: is_current ? [] : [fingerprint], force: values.has("force") };
      let cursor: string | null = null;
      do {
        progress("Looking for objects that need it…");
        const answer: Received<"KmsRetirement"> = await unwrap(
          admin.POST("/admin/v1/kms/retire", { body: { ...body, cursor } }),
        );
        cursor = answer.next;
      } while (cursor);
    },
  });

const EXPORT_FILE = "ringfort.keys";

export const exportKeys = () =>
  openAction({
    title: "Export the keys?",
    submit: "Download",
    effect:
      "The file holds the secrets of all keys that the nodes keep. Protect it, and keep it away from the cluster.",
    command: ringfort("kms export", [], { output: EXPORT_FILE }),
    async onSubmit() {
      // The list comes first, so that a key that is created meanwhile does not count as saved.
      const { keys } = await unwrap(admin.GET("/admin/v1/kms/keys"));
      const { text } = await unwrap(admin.POST("/admin/v1/kms/export"));
      const address = URL.createObjectURL(new Blob([text]));
      saveAs(address, EXPORT_FILE);
      setTimeout(() => URL.revokeObjectURL(address), 60_000);
      const fingerprints = keys.filter((key) => key.source === "built-in" && !key.error).map((key) => key.fingerprint);
      openDialog(
        <FormDialog
          title="Is the file saved?"
          submit="It is saved"
          onSubmit={() => unwrap(admin.POST("/admin/v1/kms/exported", { body: { fingerprints } }))}
        >
          <p>
            A page cannot tell whether a download has arrived. Once <code>{EXPORT_FILE}</code> is in a safe place,
            confirm it, and the cluster stops reminding you.
          </p>
        </FormDialog>,
      );
    },
  });

export const importKeys = () =>
  openAction({
    title: "Import keys",
    submit: "Import",
    effect: "The nodes get the keys that they lack. No key is replaced.",
    fields: <FileField label="Exported keys" name="file" required />,
    command: (values) => ringfort("kms import", [givenFile(values, "file")?.name ?? "FILE"]),
    async onSubmit(values) {
      const text = (await givenFile(values, "file")?.text()) ?? "";
      const { added, total } = await unwrap(admin.POST("/admin/v1/kms/import", { body: { text } }));
      toast(`${count(added, "generation")} added, ${total - added} already there`);
    },
  });
