import { Coffee } from "lucide-react";
import type { ReactNode } from "react";
import { admin, unwrap } from "../api/admin";
import { ACTIVITIES } from "../imports/state";
import { isOver } from "../kms/rewriteActions";
import { ringfort } from "../lib/command";
import { bytes, count, duration, number } from "../lib/format";
import { href } from "../lib/route";
import { Remark, Subject } from "../services/parts";
import { useSession } from "../session/session";
import { Clones } from "../snapshots/Clones";
import { openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import { Card, Page } from "../ui/layout";
import { Empty, Failure, Loaded } from "../ui/states";
import { Badge, Bar } from "../ui/status";
import { Table } from "../ui/Table";
import { byKind, isFailing, isWorking, type Job, jobsOf, titleOf } from "./jobs";
import { useLive } from "./queries";

interface Row {
  key: string;
  title: ReactNode;
  place: string;
  error?: string | null;
  progress: Job["progress"];
}

const startRepair = () =>
  openAction({
    title: "Compare replicas now?",
    submit: "Start",
    done: "Repair started",
    effect: "All nodes compare their replicas and repair differences.",
    command: ringfort("repair", [], { "no-wait": true }),
    onSubmit: () => unwrap(admin.POST("/admin/v1/repair")),
  });

const startScrub = () =>
  openAction({
    title: "Scrub all disks now?",
    submit: "Start",
    done: "Scrub started",
    effect: "Each node reads back all that it stores and repairs damage. Requests may be slower meanwhile.",
    command: ringfort("scrub"),
    async onSubmit() {
      const { not_on } = await unwrap(admin.POST("/admin/v1/scrub", { body: { is_mending: true } }));
      if (not_on.length > 0) throw new Error(`The scrub has started, but not on: ${not_on.join("; ")}`);
    },
  });

export function JobsPage() {
  const query = useLive("jobs", () => unwrap(admin.GET("/admin/v1/jobs")));
  // These need a quorum, which the jobs do not.
  const started = useLive("started-jobs", readStarted);
  const { can } = useSession();
  return (
    <Page
      title="Jobs"
      summary="What the cluster does in the background."
      actions={
        can("Maintain") && (
          <>
            <Button onPress={startRepair}>Repair now</Button>
            <Button onPress={startScrub}>Scrub now</Button>
          </>
        )
      }
    >
      <Loaded query={query}>
        {({ processes }) => {
          const jobs = jobsOf(processes);
          const rows = [...(started.data ?? []), ...jobs.filter((job) => isFailing(job) || isWorking(job)).map(toRow)];
          const [failing, running] = [rows.filter((row) => row.error), rows.filter((row) => !row.error)];
          const isAllKnown = started.isSuccess && processes.every(({ detail }) => !detail);
          return (
            <>
              {processes.map(
                ({ name, detail }) =>
                  detail && <Remark key={name} tone="warn" text={`The jobs of ${name} are unknown: ${detail}`} />,
              )}
              {started.error && <Failure error={started.error} />}
              <Rows title="Failing" summary="They keep trying." rows={failing} />
              <Rows title="Running" rows={running} />
              <Clones />
              {rows.length === 0 && isAllKnown && (
                <Empty icon={Coffee} title="Nothing is failing">
                  Repairs, imports and other long work appear here while they run.
                </Empty>
              )}
              <Routine jobs={jobs} />
            </>
          );
        }}
      </Loaded>
    </Page>
  );
}

/** The long work that somebody has started, and that has a page of its own. */
async function readStarted(): Promise<Row[]> {
  const [{ imports }, { rewrites }] = await Promise.all([
    unwrap(admin.GET("/admin/v1/imports")),
    unwrap(admin.GET("/admin/v1/rewrites")),
  ]);
  return [
    ...imports
      .filter(({ state }) => ACTIVITIES[state])
      .map(({ name, state, source, error }) => ({
        key: `import ${name}`,
        title: <a href={href(["imports", name])}>Import {name}</a>,
        place: `${ACTIVITIES[state]} · ${source}`,
        error,
        progress: null,
      })),
    ...rewrites
      .filter((it) => !isOver(it))
      .map(({ bucket, action, scanned, versions_total, last_error }) => ({
        key: `rewrite ${bucket}`,
        title: <a href={href(["kms"])}>{action === "relocate" ? "Converting" : "Encrypting"} existing objects</a>,
        place: bucket,
        error: last_error,
        progress: { done: scanned, total: versions_total, unit: "versions" },
      })),
  ];
}

function toRow(job: Job): Row {
  const { name, place, progress, last_error } = job;
  const error = last_error
    ? `${duration(last_error.s_ago)} ago: ${last_error.message}`
    : "It has crashed, and starts again.";
  return { key: `${name} ${place}`, title: titleOf(name), place, progress, error: isFailing(job) ? error : null };
}

function Rows({ title, summary, rows }: { title: string; summary?: string; rows: Row[] }) {
  if (rows.length === 0) return null;
  return (
    <Card title={title} summary={summary}>
      <Table
        label={title}
        rows={rows}
        rowKey={({ key }) => key}
        columns={[
          { title: "Work", cell: (row) => <Subject name={row.title} detail={row.place} error={row.error} /> },
          rows.some((row) => row.progress) && { title: "Progress", cell: showProgress },
        ]}
      />
    </Card>
  );
}

function showProgress({ place, progress }: Row) {
  if (!progress) return null;
  const { done, total, unit } = progress;
  const format = unit.startsWith("bytes") ? bytes : number;
  return (
    <div className="stack tight">
      {total ? <Bar label={`Progress in ${place}`} value={done} total={total} /> : null}
      <small>
        {format(done)}
        {total ? ` of ${format(total)}` : ""} {unit.replace(/^bytes/, "")}
      </small>
    </div>
  );
}

function Routine({ jobs }: { jobs: Job[] }) {
  const kinds = byKind(jobs);
  function lastPass({ jobs }: (typeof kinds)[number]) {
    const ages = jobs.flatMap(({ last_pass_s_ago }) => last_pass_s_ago ?? []);
    return <span className="muted">{ages.length > 0 ? `${duration(Math.min(...ages))} ago` : "–"}</span>;
  }
  function state({ jobs }: (typeof kinds)[number]) {
    const failing = jobs.filter(isFailing).length;
    if (failing > 0)
      return (
        <Badge tone="bad">
          {failing} of {jobs.length} failing
        </Badge>
      );
    return jobs.some(isWorking) ? <Badge tone="accent">Running</Badge> : <Badge>Standing by</Badge>;
  }
  return (
    <details>
      <summary>All {count(kinds.length, "kind")} of routine work</summary>
      <Table
        label="Jobs"
        rows={kinds}
        rowKey={({ name }) => name}
        columns={[
          { title: "Work", cell: ({ title }) => title },
          { title: "Name in logs", isWideOnly: true, cell: ({ name }) => <code className="muted">{name}</code> },
          { title: "State", cell: state },
          { title: "Last pass", kind: "number", isWideOnly: true, cell: lastPass },
        ]}
      />
    </details>
  );
}
