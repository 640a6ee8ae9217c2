import { admin, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { href, navigate } from "../lib/route";
import { BucketField, given, MoreOptions } from "../services/fields";
import { openAction } from "../ui/Action";
import { confirmAction } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field, Select } from "../ui/fields";
import { PairsField } from "../ui/PairsField";
import { defineRemote, type Remote } from "./Remotes";
import { destinationOf, type Link, SITE_REMOTE } from "./state";

const targetOf = (values: FormValues) => [values.text("remote"), given(values, "target_bucket") ?? []].flat().join("/");

/** Asks for a remote first, if there is none. */
export function replicate(all: Remote[], bucket?: string): void {
  const remotes = all.filter(({ name }) => name !== SITE_REMOTE);
  if (remotes.length === 0) {
    defineRemote(undefined, (remote) => replicate([remote], bucket));
    return;
  }
  openAction({
    title: "Replicate a bucket",
    submit: "Replicate",
    effect:
      "The destination is created, and gets what exists and every later change. Both buckets keep versions from now on, so overwriting or deleting no longer frees space.",
    fields: (values) => (
      <>
        <BucketField defaultValue={bucket} autoFocus={!bucket} />
        <div className="fields">
          <Select label="Remote" name="remote" options={remotes.map(({ name }) => name)} />
          <Field label="Bucket there" name="target_bucket" placeholder={given(values, "bucket") ?? "The same name"} />
        </div>
        <MoreOptions>
          <Field label="Only keys that start with" name="prefix" />
          <fieldset>
            <legend>Only objects with these tags, and no delete markers</legend>
            <PairsField noun="tag" />
          </fieldset>
          <div className="fields">
            <Field label="Storage class there" name="class" />
            <Field label="KMS key there" name="kms_key" hint="For SSE-KMS objects." />
          </div>
          <Checkbox label="Leave out the versions that exist already" name="skip_existing" />
          <Checkbox label="Leave out delete markers" name="skip_markers" hint="Deleted objects stay current there." />
          {remotes.find(({ name }) => name === values.text("remote"))?.allows_version_deletes && (
            <Checkbox label="Deleting a version for good deletes its copy too" name="version_deletes" />
          )}
        </MoreOptions>
      </>
    ),
    command: (values) =>
      ringfort("replication create", [given(values, "bucket") ?? "BUCKET"], {
        to: targetOf(values),
        prefix: values.text("prefix"),
        tag: values.pairs("tag").map((pair) => pair.join("=")),
        "storage-class": given(values, "class"),
        "kms-key": given(values, "kms_key"),
        "skip-existing": values.has("skip_existing"),
        "skip-delete-markers": values.has("skip_markers"),
        "version-deletes": values.has("version_deletes"),
      }),
    async onSubmit(values) {
      const bucket = values.text("bucket").trim();
      const body = {
        target: targetOf(values),
        prefix: values.text("prefix"),
        tags: Object.fromEntries(values.pairs("tag")),
        storage_class: given(values, "class"),
        kms_key: given(values, "kms_key"),
        skip_existing: values.has("skip_existing"),
        skip_delete_markers: values.has("skip_markers"),
        version_deletes: values.has("version_deletes"),
      };
      await unwrap(admin.POST("/admin/v1/replication/{bucket}/rules", { params: { path: { bucket } }, body }));
      navigate(href(["replication", bucket]));
    },
  });
}

const CHANGES = {
  resume: {
    title: "Resume replication?",
    submit: "Resume",
    effect:
      "A recovery can lose versions that the destination still has, so compare all keys first. Nothing is removed there because it is missing here.",
  },
  repair: {
    title: "Repair the destination?",
    submit: "Repair",
    effect:
      "Failing keys are retried, and the destination gets what it lacks, even versions that somebody has deleted there on purpose. If it is gone, it is created again.",
  },
  remove: {
    title: "Stop replicating?",
    submit: "Stop replicating",
    isDestructive: true,
    effect:
      "The destination gets no more changes, not even those that still wait. The copy stays, and so does versioning.",
  },
};

export function changeLink(link: Link, action: keyof typeof CHANGES) {
  const verb = action === "remove" ? "delete" : action;
  const command = ringfort(`replication ${verb}`, [link.bucket], { to: destinationOf(link) });
  openAction({ ...CHANGES[action], command, onSubmit: () => send(link, action) });
}

export function removeRule(link: Link, rule: string) {
  const effect = `Changes to ${rule} are no longer sent, unless another rule selects them. Their copies stay.`;
  confirmAction({ title: "Remove this rule?", submit: "Remove", effect, onSubmit: () => send(link, "remove", rule) });
}

function send(link: Link, action: keyof typeof CHANGES, rule?: string) {
  const body = { action, target: destinationOf(link), rule };
  return unwrap(admin.POST("/admin/v1/replication/{bucket}", { params: { path: { bucket: link.bucket } }, body }));
}
