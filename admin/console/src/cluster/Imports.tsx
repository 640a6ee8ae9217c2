import { admin, type Received, unwrap } from "../api/admin";
import { bytes, count, dateTime, duration, number } from "../lib/format";
import { shell } from "../lib/shell";
import { useSession } from "../session/session";
import { Card, Facts } from "../ui/layout";
import { Failure } from "../ui/states";
import { Badge, Bar, Notice, Prose, type Tone } from "../ui/status";
import { ImportReport } from "./ImportReport";
import { useLive } from "./queries";

type Import = Received<"ImportInfo">;

const ACTIVITIES: Partial<Record<Import["state"], string>> = {
  scanning: "Counting",
  copying: "Copying",
  comparing: "Comparing",
  opening: "Opening buckets",
  cancelling: "Cancelling",
};

const amount = (it: Received<"ImportAmount">) => `${count(it.versions, "version")}, ${bytes(it.bytes)}`;

/** What `ringfort import` has started. */
export function Imports() {
  const { data, error } = useLive("imports", () => unwrap(admin.GET("/admin/v1/imports")));
  if (error) return <Failure error={error} />;
  return data?.imports.map((job) => <ImportCard key={job.name} job={job} />);
}

function ImportCard({ job }: { job: Import }) {
  const { can } = useSession();
  const [tone, label] = status(job);
  const hasItems = job.failed + job.skipped + job.notes > 0;
  const name = job.name === "default" ? "" : ` --name ${shell(job.name)}`;
  return (
    <Card
      title={`${job.is_dry_run ? "Dry run" : "Import"} “${job.name}”`}
      summary={`From ${job.source} into the account ${job.account}, started ${dateTime(job.started_ms)}.`}
      actions={<Badge tone={tone}>{label}</Badge>}
    >
      {job.error && (
        <Notice tone="bad">
          <p>
            <Prose text={job.error} />
          </p>
        </Notice>
      )}
      {job.state === "ready" && (
        <Notice tone="info">
          <p>
            The buckets are read-only. To switch, stop the source’s writers and run{" "}
            <code>ringfort import finish{name}</code>.
          </p>
        </Notice>
      )}
      {["copying", "comparing", "opening"].includes(job.state) && <Progress job={job} />}
      <Facts
        facts={{
          Source: `${count(job.buckets, "bucket")}, ${amount(job.total)}`,
          Space: job.fits !== null && `${job.fits ? "Fits" : "Does not fit"} into ${bytes(job.free_bytes ?? 0)}`,
          [`Pass ${job.pass}`]:
            !job.is_dry_run &&
            `${amount(job.copied)} copied in ${duration(job.pass_ms / 1000)}; ${number(job.deleted)} deleted, ${number(job.relabelled)} retagged`,
          Report: `${number(job.failed)} failed, ${number(job.skipped)} skipped, ${count(job.notes, "note")}`,
        }}
      />
      {hasItems && can("InspectObjects") && <ImportReport key={`${job.started_ms} ${job.pass}`} name={job.name} />}
    </Card>
  );
}

function status({ state, error, failed, skipped, fits, is_dry_run }: Import): [Tone, string] {
  const activity = ACTIVITIES[state];
  if (activity) return error ? ["bad", "Paused"] : ["accent", activity];
  if (state === "cancelled") return ["neutral", "Cancelled"];
  if (error || failed > 0 || (is_dry_run && fits === false)) return ["bad", "Needs attention"];
  if (state === "ready") return ["info", "Ready to switch"];
  return skipped > 0 ? ["warn", "Done, with items skipped"] : ["good", "Done"];
}

function Progress({ job: { name, bucket, checked, total, eta_s, error } }: { job: Import }) {
  // Either many small objects or a few large ones can be what takes the time.
  const shares = (["versions", "bytes"] as const).map((unit) => (total[unit] ? checked[unit] / total[unit] : 1));
  return (
    <div className="stack tight">
      <Bar label={`Progress of ${name}`} value={Math.min(...shares)} total={1} />
      <div className="row spread">
        <small>
          {amount(checked)} checked{bucket && `, now in ${bucket}`}
        </small>
        {eta_s !== null && !error && <small>About {duration(eta_s)} left</small>}
      </div>
    </div>
  );
}
