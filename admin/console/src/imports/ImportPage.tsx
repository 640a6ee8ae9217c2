import { admin, type Received, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { bytes, count, dateTime, duration, number } from "../lib/format";
import { href } from "../lib/route";
import { Remark, StateBadge } from "../services/parts";
import { s3Endpoint, useSession } from "../session/session";
import { ActionMenu, Button } from "../ui/Button";
import { Card, Facts, Page } from "../ui/layout";
import { Snippet } from "../ui/Snippet";
import { Loaded } from "../ui/states";
import { Bar } from "../ui/status";
import { cancelImport, copyChanges, finishImport } from "./actions";
import { connect, startCopying } from "./connect";
import { ImportReport } from "./ImportReport";
import { Steps } from "./Steps";
import { ACTIVITIES, type Import, stateOf } from "./state";

const amount = (it: Received<"ImportAmount">) => `${count(it.versions, "version")}, ${bytes(it.bytes)}`;

export function ImportPage({ name }: { name: string }) {
  const query = useLive(
    `imports/${name}`,
    () => unwrap(admin.GET("/admin/v1/imports/{name}", { params: { path: { name } } })),
    1500,
  );
  const job = query.data;
  return (
    <Page
      title={`Import “${name}”`}
      parents={[["Moving in", href(["imports"])]]}
      summary={job && `From ${job.source} into the account ${job.account}, started ${dateTime(job.started_ms)}.`}
    >
      <Loaded query={query}>
        {(job) => (
          <>
            {!job.state.startsWith("cancel") && <Steps current={stepOf(job)} />}
            <ProgressCard job={job} />
            {job.state === "done" && !job.is_dry_run && <Afterwards />}
            <ReportCard job={job} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function stepOf({ is_dry_run, state, error, failed }: Import) {
  if (is_dry_run) return 1;
  if (state === "done") return 4;
  return state === "scanning" || state === "copying" || (state === "ready" && (error || failed > 0)) ? 2 : 3;
}

function adviceOf({ state, is_dry_run, failed, fits, error }: Import) {
  if (state === "cancelled") return "The source’s key is forgotten.";
  if (state === "done" && !is_dry_run) return "The buckets are open. Later writes to the source do not arrive.";
  if (state === "done")
    return fits === false
      ? "Nothing was copied, and the source does not fit. Add disks, or choose fewer buckets."
      : "Nothing was copied. Read the report, then start copying.";
  if (state !== "ready") return "The server does the work, so you can close this page.";
  return failed > 0 || error
    ? "The buckets here are read-only. Remove the causes, then copy the changes."
    : "The buckets here are read-only. Copy the changes as often as you like. To switch, first stop the source’s writers.";
}

function ProgressCard({ job }: { job: Import }) {
  return (
    <Card title="Progress" summary={adviceOf(job)} actions={<StateBadge state={stateOf(job)} />}>
      {job.error && <Remark tone="bad" text={job.error} />}
      {ACTIVITIES[job.state] && job.state !== "cancelling" && <Progress job={job} />}
      <Facts
        facts={{
          Source: job.state !== "scanning" && `${count(job.buckets, "bucket")}, ${amount(job.total)}`,
          Space:
            job.fits !== null &&
            job.is_dry_run &&
            `${job.fits ? "Fits" : "Does not fit"} into ${bytes(job.free_bytes ?? 0)}`,
          [`Pass ${job.pass}`]: !job.is_dry_run && describePass(job),
        }}
      />
      {useSession().can("Import") && <NextActions job={job} />}
    </Card>
  );
}

function describePass({ state, copied, deleted, relabelled, failed, pass_ms }: Import) {
  if (!ACTIVITIES[state] && copied.versions + deleted + relabelled + failed === 0) return "Nothing new was copied";
  return `${amount(copied)} copied in ${duration(pass_ms / 1000)}; ${number(deleted)} deleted, ${number(relabelled)} retagged`;
}

function NextActions({ job }: { job: Import }) {
  const session = useSession();
  const { state, is_dry_run, name } = job;
  if (state === "opening" || state === "cancelling" || (state === "done" && !is_dry_run)) return null;
  if (state === "cancelled" || state === "done")
    return (
      <div className="row">
        {state === "done" && (
          <Button variant="primary" onPress={() => startCopying(session, job)}>
            Start copying
          </Button>
        )}
        <Button onPress={() => connect(session, name, job)}>New dry run</Button>
      </div>
    );
  return (
    <div className="row">
      {state === "ready" && (
        <Button variant={stepOf(job) === 3 ? "primary" : undefined} onPress={() => finishImport(job)}>
          Switch
        </Button>
      )}
      {!is_dry_run && <Button onPress={() => copyChanges(job)}>Copy the changes</Button>}
      <ActionMenu
        label={`Actions for ${name}`}
        actions={{
          "Change the key or options": () => connect(session, name, job, is_dry_run),
          "Cancel the import": () => cancelImport(job),
        }}
      />
    </div>
  );
}

function Progress({ job: { name, state, bucket, checked, total, eta_s, error } }: { job: Import }) {
  // Either many small objects or a few large ones can be what takes the time.
  const shares = (["versions", "bytes"] as const).map((unit) => (total[unit] ? checked[unit] / total[unit] : 1));
  return (
    <div className="stack tight">
      {state !== "scanning" && <Bar label={`Progress of ${name}`} value={Math.min(...shares)} total={1} />}
      <div className="row spread">
        <small>
          {amount(checked)} checked{bucket && `, now in ${bucket}`}
        </small>
        {eta_s !== null && !error && <small>About {duration(eta_s)} left</small>}
      </div>
    </div>
  );
}

function ReportCard({ job: { name, state, failed, skipped, notes, started_ms, pass } }: { job: Import }) {
  const mayRead = useSession().can("InspectObjects");
  if (failed + skipped + notes === 0)
    return (
      (state === "done" || state === "ready") && <Card title="Report" summary="The last pass has nothing to report." />
    );
  return (
    <Card
      title="Report"
      summary={`What does not come along as it is: ${number(failed)} failed, ${number(skipped)} skipped, ${count(notes, "note")}.`}
    >
      {mayRead && <ImportReport key={`${started_ms} ${pass}`} name={name} />}
    </Card>
  );
}

function Afterwards() {
  const endpoint = s3Endpoint(useSession());
  return (
    <Card title="Point your clients here" summary="Or give this store the old one’s host name and port.">
      {endpoint && <Snippet label="S3 endpoint" text={endpoint} />}
      <p>
        Imported <a href={href(["users"])}>users</a> keep their keys, but MinIO’s root key does not come along. Set up{" "}
        <a href={href(["targets"])}>events</a>, <a href={href(["replication"])}>replication</a> and{" "}
        <a href={href(["tiers"])}>tiers</a> again. Copy any hidden keys that you have found in MinIO.
      </p>
    </Card>
  );
}
