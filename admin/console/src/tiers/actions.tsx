import { admin, type Received, type Schemas, unwrap } from "../api/admin";
import { shown } from "../api/shown";
import { ringfort } from "../lib/command";
import { bytes } from "../lib/format";
import {
  AccountsFields,
  AuthorityField,
  accountFlags,
  accountsOf,
  given,
  MoreOptions,
  RegionField,
  StoreFields,
  shownUrl,
  storeFlags,
  storeOf,
} from "../services/fields";
import { showWarnings } from "../services/parts";
import { openAction } from "../ui/Action";
import { Checkbox, Field, Select } from "../ui/fields";

export type Tier = Received<"TierInfo">;

/** The first is offered first: unlike GLACIER, `aws s3 cp` reads it as it is. */
export const CLASSES = ["GLACIER_IR", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER", "DEEP_ARCHIVE"];

export const defineTier = (classes: string[], old?: Tier) =>
  openAction({
    title: old ? `Replace ${old.name}` : "Create a tier",
    submit: old ? "Replace" : "Create",
    replaces:
      old && shown<Received<"TierList">>(["tiers"], ({ tiers }) => tiers.map((it) => [it.settings, it.accounts])),
    done: "Tier saved",
    effect: old
      ? "While the tier holds data, its bucket and folder must stay, and a new address must lead to that data. Give a private certificate authority again."
      : "Objects of this class move to the other store, also those that exist already. It then has their only copy.",
    fields: (values) => (
      <>
        <Select label="Storage class" name="class" options={classes} />
        <StoreFields initial={old?.settings} example="https://s3.cold.example:9000" />
        <div className="fields">
          <Field
            label="Bucket there"
            name="bucket"
            isRequired
            defaultValue={old?.settings.bucket}
            hint="It must exist, without object lock."
          />
          <Field label="Folder in it" name="prefix" defaultValue={old?.settings.prefix} hint="Optional." />
        </div>
        <MoreOptions>
          <Field
            label="Storage class there"
            name="remote_class"
            defaultValue={old?.settings.storage_class ?? ""}
            hint="It must be readable at once."
          />
          <RegionField initial={old?.settings.region} />
          <AuthorityField />
          <AccountsFields initial={old?.accounts} values={values} />
          <Checkbox
            label="Refuse reads until a client has restored the object"
            name="restore"
            defaultChecked={old?.settings.requires_restore}
          />
        </MoreOptions>
      </>
    ),
    command: (values) =>
      ringfort("tier create", [values.text("class"), shownUrl(values)], {
        ...storeFlags(values, "remote"),
        bucket: given(values, "bucket") ?? "BUCKET",
        prefix: given(values, "prefix"),
        "remote-storage-class": given(values, "remote_class"),
        "require-restore": values.has("restore"),
        ...accountFlags(values, old !== undefined),
      }),
    async onSubmit(values) {
      const { secret_key, ca_pem, ...store } = await storeOf(values);
      const settings = {
        ...store,
        bucket: values.text("bucket").trim(),
        prefix: given(values, "prefix"),
        storage_class: given(values, "remote_class"),
        requires_restore: values.has("restore"),
      };
      const body = { settings, secret_key, ca_pem, accounts: accountsOf(values), replace: old !== undefined };
      const { warnings } = await unwrap(
        admin.PUT("/admin/v1/tiers/{name}", { params: { path: { name: values.text("class") } }, body }),
      );
      showWarnings("The tier is saved", warnings);
    },
  });

export function changeTier({ name, ...tier }: Tier, action: Schemas["TierAction"]) {
  const words = {
    test: {
      title: `Test ${name}`,
      submit: "Test",
      done: "The tier works",
      effect: "The server writes, reads, lists and deletes an object in the other store.",
    },
    sweep: {
      title: `Scan ${name} now?`,
      submit: "Scan",
      done: "Scan started",
      effect:
        "The daily scan starts now. It moves the objects that have this class, checks that all are in the other store, and deletes unused ones there.",
    },
    "bring-home": {
      title: `Bring ${name} home?`,
      submit: "Bring home",
      effect: `${bytes(tier.bytes)} move back into the cluster, so check that it has room. They are deleted in the other store, and nothing more goes there. Take a new metadata backup afterwards.`,
    },
    resume: {
      title: `Use ${name} again?`,
      submit: "Use it again",
      effect: "Objects of this class move to the other store again.",
    },
  };
  openAction({
    ...words[action],
    command: ringfort(`tier ${action}`, [name]),
    async onSubmit() {
      const { warnings } = await unwrap(
        admin.POST("/admin/v1/tiers/{name}", { params: { path: { name } }, body: { action } }),
      );
      showWarnings("Not everything could be checked", warnings);
    },
  });
}

export const deleteTier = ({ name, bodies }: Tier) =>
  openAction({
    title: `Delete ${name}?`,
    submit: "Delete tier",
    done: "Tier deleted",
    isDestructive: true,
    effect: `${bodies > 0 ? "A tier that holds data cannot be deleted, so bring it home first. " : ""}The class then means the same as STANDARD, and the store’s key is forgotten.`,
    command: ringfort("tier delete", [name]),
    onSubmit: () => unwrap(admin.DELETE("/admin/v1/tiers/{name}", { params: { path: { name } } })),
  });
