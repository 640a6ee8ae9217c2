// Starts a dry run or an import.

import { bytesToHex } from "@noble/hashes/utils.js";
import { admin, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { splitList } from "../lib/format";
import { href, navigate } from "../lib/route";
import {
  AuthorityField,
  FileField,
  given,
  givenBytes,
  givenFile,
  MoreOptions,
  NameField,
  RegionField,
  SecretField,
  StoreFields,
  shownBytes,
  shownUrl,
  storeFlags,
  storeOf,
} from "../services/fields";
import { identityOf, type useSession } from "../session/session";
import { openAction } from "../ui/Action";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field } from "../ui/fields";
import { nameFlag } from "./actions";
import type { Import } from "./state";

type Session = ReturnType<typeof useSession>;

const EXPORT_MAX_BYTES = 8 * 1024 * 1024;

/** The server forgets the source's key after a dry run. This tab's memory has it until the copy starts, so nobody types it twice. */
let last: { id: string; values: FormValues } | undefined;

const idOf = (session: Session, job: Import) => JSON.stringify([identityOf(session), job.name, job.started_ms]);
const recall = (session: Session, job?: Import) => (job && last?.id === idOf(session, job) ? last.values : undefined);

const COPY_EFFECT =
  "The buckets are created here and filled. They are read-only until you switch. The source stays in use.";

export function connect(session: Session, name: string, job?: Import, isDryRun = true) {
  const known = recall(session, job);
  const nameOf = (values: FormValues) => given(values, "name") ?? name;
  const again = job && !known ? " The server shows neither key nor options, so give them all again." : "";
  openAction({
    title: "Connect to the old store",
    submit: isDryRun ? "Start dry run" : "Start copying",
    effect: (isDryRun ? "A dry run comes first. It counts and checks, and copies nothing." : COPY_EFFECT) + again,
    fields: <SourceFields session={session} name={name} job={job} known={known} />,
    command: (values) => commandOf(nameOf(values), values, isDryRun),
    onSubmit: (values) => start(session, nameOf(values), values, isDryRun),
  });
}

export function startCopying(session: Session, job: Import) {
  const values = recall(session, job);
  if (!values?.has("secret_key")) return connect(session, job.name, job, false);
  openAction({
    title: "Start copying?",
    submit: "Start copying",
    effect: COPY_EFFECT,
    command: commandOf(job.name, values, false),
    onSubmit: () => start(session, job.name, values, false),
  });
}

function SourceFields({
  session,
  name,
  job,
  known,
}: {
  session: Session;
  name: string;
  job?: Import;
  known?: FormValues;
}) {
  return (
    <>
      <StoreFields
        initial={{ endpoint: job?.source, access_key: known?.text("access_key") }}
        example="http://minio:9000"
        keyHint="With MinIO’s root user and password, its users, policies and quotas come along."
      />
      <Field
        label="Buckets"
        name="buckets"
        defaultValue={known?.text("buckets")}
        hint="Empty means all. Separate names with commas."
      />
      <MoreOptions>
        {session.can("ManageAccounts") ? (
          <Checkbox
            label="Leave out users, groups and policies"
            name="no_identities"
            defaultChecked={known?.has("no_identities")}
            hint="If you move in several steps, bring them only with the last."
          />
        ) : (
          <>
            <input type="hidden" name="no_identities" />
            <p className="muted">Users, groups and policies are left out, because you may not manage accounts.</p>
          </>
        )}
        <div className="fields">
          {!job && <NameField label="Name of the import" defaultValue={name} />}
          <Field
            label="Into the account"
            name="account"
            defaultValue={job?.account ?? (session.kind === "token" ? session.account : "root")}
          />
        </div>
        <div className="fields">
          <Field
            label="Most to read per second"
            name="rate"
            placeholder="No limit"
            defaultValue={known?.text("rate")}
            hint="Such as 100 MiB."
          />
          <Field
            label="Objects at once"
            name="parallel"
            type="number"
            min={1}
            placeholder="32"
            defaultValue={known?.text("parallel")}
          />
        </div>
        <RegionField initial={known?.text("region")} />
        <SecretField label="Session token" name="session_token" hint="Only for a temporary key." />
        <AuthorityField />
        <FileField label="MinIO’s IAM export" name="iam" hint="Only if the key may not ask for it." />
        <FileField label="MinIO’s bucket export" name="bucket_export" hint="Only if the key may not ask for it." />
        <Checkbox label="The source’s ETags are not MD5 digests" name="opaque" defaultChecked={known?.has("opaque")} />
      </MoreOptions>
    </>
  );
}

const commandOf = (name: string, values: FormValues, isDryRun: boolean) =>
  (values.text("session_token") && 'RINGFORT_SOURCE_SESSION_TOKEN="$TOKEN" ') +
  ringfort("import start", [shownUrl(values)], {
    ...storeFlags(values, "source"),
    ...nameFlag(name),
    bucket: splitList(values.text("buckets")),
    account: given(values, "account") !== "root" && given(values, "account"),
    "no-identities": values.has("no_identities"),
    rate: shownBytes(values, "rate"),
    parallel: given(values, "parallel"),
    "iam-export": givenFile(values, "iam")?.name,
    "bucket-export": givenFile(values, "bucket_export")?.name,
    "opaque-etags": values.has("opaque"),
    "dry-run": isDryRun,
  });

async function start(session: Session, name: string, values: FormValues, isDryRun: boolean) {
  const { endpoint, ...store } = await storeOf(values);
  const body = {
    ...store,
    source: endpoint,
    session_token: given(values, "session_token"),
    buckets: splitList(values.text("buckets")),
    account: given(values, "account"),
    no_identities: values.has("no_identities"),
    bytes_per_s: givenBytes(values, "rate"),
    parallel: given(values, "parallel") ? Number(values.text("parallel")) : undefined,
    iam_export: await hexOf(givenFile(values, "iam")),
    bucket_export: await hexOf(givenFile(values, "bucket_export")),
    opaque_etags: values.has("opaque"),
    dry_run: isDryRun,
  };
  const job = await unwrap(admin.PUT("/admin/v1/imports/{name}", { params: { path: { name } }, body }));
  if (!isDryRun) for (const secret of ["secret_key", "session_token", "iam"]) values.delete(secret);
  last = { id: idOf(session, job), values };
  navigate(href(["imports", name]));
}

async function hexOf(file?: File) {
  if (file && file.size > EXPORT_MAX_BYTES) throw new Error(`${file.name} is larger than 8 MiB.`);
  return file && bytesToHex(new Uint8Array(await file.arrayBuffer()));
}
