import { admin, type Received, type Schemas, unwrap } from "../api/admin";
import { shown } from "../api/shown";
import { ringfort } from "../lib/command";
import { count, exactBytes, splitList } from "../lib/format";
import {
  AuthorityField,
  BandwidthField,
  given,
  givenBytes,
  givenFile,
  MoreOptions,
  SecretField,
  shownBytes,
  shownUrl,
} from "../services/fields";
import { Remark, showResult } from "../services/parts";
import { askForSchedule, type Schedule } from "../snapshots/actions";
import { openAction, type Progress } from "../ui/Action";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field, Select, TypeToConfirm } from "../ui/fields";
import { Snippet } from "../ui/Snippet";

export type Site = Received<"SiteInfo">;

export const invite = () =>
  openAction({
    title: "Follow another site?",
    submit: "Create invitation",
    isDestructive: true,
    effect:
      "Whoever presents the invitation gets full control over this site’s buckets and keys, and decides who has access here. Give it only to a site that you run.",
    fields: (values) => (
      <>
        <Select
          label="Users, keys and buckets that only this site has"
          name="existing"
          options={[
            ["", "There are none"],
            ["keep", "Keep them"],
            ["remove", "Remove them"],
          ]}
          hint={
            values.text("existing") === "remove"
              ? "Even this site’s first key is removed. Empty buckets are deleted, and the others are closed."
              : "The leader’s users, keys and policies replace those of the same name."
          }
        />
        {values.text("existing") === "remove" && <TypeToConfirm word="remove" />}
      </>
    ),
    command: (values) => ringfort("site invite", [], { existing: given(values, "existing") }),
    async onSubmit(values) {
      const existing = given(values, "existing") as Schemas["ExistingItems"] | undefined;
      const { invitation } = await unwrap(admin.POST("/admin/v1/site/invitation", { body: { existing } }));
      showResult(
        "The invitation",
        <>
          <p>In the other site’s console, open Replication, choose “Lead a site”, and paste this.</p>
          <Snippet label="invitation" text={invitation} />
          <Remark tone="warn" text="It is the secret of the pair. Keep no copy of it." />
        </>,
      );
    },
  });

export const setSchedule = (schedule: Schedule | null) =>
  askForSchedule(schedule, "site schedule", [], {
    replaces: shown<Received<"SiteStatus">>(["site"], (it) => it.schedule),
    save: (body) => unwrap(admin.PUT("/admin/v1/site/schedule", { body })),
  });

export const endSchedule = () =>
  openAction({
    title: "End this site’s schedule?",
    submit: "End schedule",
    effect: "Its snapshots stay. If deletions follow, a stolen key can erase newer objects at both sites.",
    command: ringfort("site schedule", [], { off: true }),
    onSubmit: () => unwrap(admin.DELETE("/admin/v1/site/schedule")),
  });

export function lead(site?: Site) {
  const old = site?.options;
  openAction({
    title: old ? "Change the pairing" : "Lead another site",
    submit: old ? "Save" : "Pair the sites",
    effect:
      "The other site gets all buckets, users and keys, and each site gets full control over the other. Every bucket that follows keeps versions from now on, so overwriting or deleting no longer frees space.",
    fields: (
      <>
        {!old && (
          <SecretField
            label="Invitation"
            name="invitation"
            isRequired
            autoFocus
            hint="From “Follow a site” in the other site’s console."
          />
        )}
        <Field
          label="The other site’s address"
          name="url"
          isRequired
          defaultValue={old?.peer_url}
          placeholder="https://s3.dr.example:9000"
          hint="Its S3 endpoint, as this site’s gateways reach it."
        />
        <Field
          label="This site’s address"
          name="own_url"
          isRequired
          defaultValue={old?.own_url}
          placeholder="https://s3.main.example:9000"
          hint="Its S3 endpoint, as the other’s gateways reach it."
        />
        <Field
          label="Buckets to leave out"
          name="exclude"
          defaultValue={old?.exclude.join(", ")}
          placeholder="tmp, scratch-*"
        />
        <MoreOptions>
          <BandwidthField initial={old?.bandwidth ? exactBytes(old.bandwidth) : ""} />
          <AuthorityField />
          <Checkbox
            label="Deleting a version for good deletes its copy too"
            name="version_deletes"
            defaultChecked={old?.version_deletes ?? true}
            hint="The follower’s snapshots then undo a purge. In a new pair, a site without a schedule takes one each hour, and keeps 72."
          />
        </MoreOptions>
      </>
    ),
    command: (values) =>
      ringfort("site create", [shownUrl(values)], {
        "own-url": shownUrl(values, "own_url"),
        "invitation-file": !old && "INVITATION_FILE",
        exclude: splitList(values.text("exclude")),
        include: old?.exclude.filter((name) => !splitList(values.text("exclude")).includes(name)),
        bandwidth: shownBytes(values, "bandwidth") ?? (old?.bandwidth && "none"),
        "peer-ca-file": givenFile(values, "ca")?.name,
        [values.has("version_deletes") ? "version-deletes" : "no-version-deletes"]: true,
      }),
    async onSubmit(values, progress) {
      const options = {
        peer_url: values.text("url").trim(),
        own_url: values.text("own_url").trim(),
        exclude: splitList(values.text("exclude")),
        bandwidth: givenBytes(values, "bandwidth") ?? null,
        ca_pem: (await givenFile(values, "ca")?.text()) ?? old?.ca_pem,
        version_deletes: values.has("version_deletes"),
      };
      const body = { invitation: given(values, "invitation"), options };
      await unwrap(admin.PUT("/admin/v1/site", { body }));
      await sync({}, progress);
    },
  });
}

/** Compares until every bucket has its link. */
async function sync(body: Schemas["SyncSite"], progress: Progress) {
  const { site } = await unwrap(admin.POST("/admin/v1/site/sync", { body }));
  if (!site?.buckets_unlinked) return;
  progress(`${count(site.buckets_unlinked, "bucket")} left`);
  await sync({}, progress);
}

const syncRequest = (values: FormValues) => ({
  overwrite: values.has("overwrite"),
  revive: values.has("overwrite") ? splitList(values.text("revive")) : [],
});

export const syncSites = () =>
  openAction({
    title: "Compare the sites now?",
    submit: "Compare",
    done: "The sites were compared",
    effect: "The follower gets the users, keys and settings that it lacks.",
    fields: (values) => (
      <>
        <Checkbox label="Undo the changes to settings that were made at the follower" name="overwrite" />
        {values.has("overwrite") && (
          <Field label="Also undo these differences" name="revive" hint="Rights that were revoked there work again." />
        )}
      </>
    ),
    command: (values) => ringfort("site sync", [], syncRequest(values)),
    onSubmit: (values, progress) => sync(syncRequest(values), progress),
  });

export const endPairing = ({ role }: Site) =>
  openAction({
    ...(role === "invited"
      ? { title: "Withdraw the invitation?", submit: "Withdraw", effect: "No site can use it any more." }
      : {
          title: "End the pairing?",
          submit: "End pairing",
          confirm: "end",
          effect:
            "This site keeps its objects, users and keys, and its buckets accept writes. Nothing flows any more, not even revocations. End the pairing at the other site too.",
        }),
    command: ringfort("site delete"),
    onSubmit: () => unwrap(admin.DELETE("/admin/v1/site")),
  });
