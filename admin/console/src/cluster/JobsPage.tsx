import { Activity } from "lucide-react";
import { admin, type Received, unwrap } from "../api/admin";
import { bytes, capitalize, duration, number } from "../lib/format";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { confirmAction } from "../ui/Dialog";
import { Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Badge, Bar, Notice, type Tone } from "../ui/status";
import { FilteredTable } from "../ui/Table";
import { useLive } from "./queries";

type Process = Received<"ProcessJobs">;
type Job = Received<"JobInfo">;

const TONES: Record<string, Tone> = {
  failing: "bad",
  restarting: "bad",
  running: "accent",
  idle: "neutral",
  done: "good",
};

const startRepair = () =>
  confirmAction({
    title: "Compare replicas now?",
    submit: "Start",
    done: "Repair started",
    isDestructive: false,
    effect: "All nodes compare their replicas and repair differences.",
    onSubmit: () => unwrap(admin.POST("/admin/v1/repair")),
  });

const startScrub = () =>
  confirmAction({
    title: "Scrub all disks now?",
    submit: "Start",
    done: "Scrub started",
    isDestructive: false,
    effect: "Each node reads back all that it stores and repairs damage. Requests may be slower meanwhile.",
    async onSubmit() {
      const { not_on } = await unwrap(admin.POST("/admin/v1/scrub", { body: { is_mending: true } }));
      if (not_on.length > 0) throw new Error(`The scrub has started, but not on: ${not_on.join("; ")}`);
    },
  });

export function JobsPage() {
  const jobs = useLive("jobs", () => unwrap(admin.GET("/admin/v1/jobs")));
  const { can } = useSession();
  return (
    <Page
      title="Jobs"
      summary="What the cluster does in the background. Jobs in trouble come first."
      actions={
        can("Maintain") && (
          <>
            <Button onPress={startRepair}>Repair now</Button>
            <Button onPress={startScrub}>Scrub now</Button>
          </>
        )
      }
    >
      <Loaded query={jobs}>
        {({ processes }) => (
          <>
            {processes.map(
              ({ name, detail }) =>
                detail && (
                  <Notice key={name} tone="warn">
                    {name}: {detail}
                  </Notice>
                ),
            )}
            <JobTable processes={processes} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function rank({ state, progress }: Job): number {
  if (TONES[state] === "bad") return 0;
  if (progress?.total) return 1;
  return progress?.done ? 2 : 3;
}

function JobTable({ processes }: { processes: Process[] }) {
  const rows = processes
    .flatMap(({ name, jobs }) =>
      jobs.map((job) => ({ ...job, place: [...new Set([name, job.subject ?? name])].join(" · ") })),
    )
    .sort((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name) || a.place.localeCompare(b.place));
  return (
    <FilteredTable
      label="Jobs"
      rows={rows}
      rowKey={({ name, place }) => `${name} ${place}`}
      empty={
        <Empty icon={Activity} title="No jobs">
          No process has reported any.
        </Empty>
      }
      columns={[
        {
          title: "Job",
          cell: ({ name, place, last_error }) => (
            <>
              <strong>{name}</strong> <span className="muted">{place}</span>
              {last_error && (
                <p className="field-error">
                  <bdi>
                    {duration(last_error.s_ago)} ago: {last_error.message}
                  </bdi>
                </p>
              )}
            </>
          ),
        },
        { title: "State", cell: ({ state }) => <Badge tone={TONES[state]}>{capitalize(state)}</Badge> },
        { title: "Progress", cell: progress },
        {
          title: "Last pass",
          kind: "number",
          isWideOnly: true,
          cell: ({ last_pass_s_ago }) => (
            <span className="muted">{last_pass_s_ago === null ? "–" : `${duration(last_pass_s_ago)} ago`}</span>
          ),
        },
        rows.some(({ restarts }) => restarts > 0) && {
          title: "Restarts",
          kind: "number",
          isWideOnly: true,
          cell: ({ restarts }) => restarts,
        },
      ]}
    />
  );
}

function progress({ name, progress }: Job) {
  if (!progress) return null;
  const { done, total, unit } = progress;
  const format = unit.startsWith("bytes") ? bytes : number;
  return (
    <div className="stack tight">
      {total ? <Bar label={`Progress of ${name}`} value={done} total={total} /> : null}
      <small>
        {format(done)}
        {total ? ` of ${format(total)}` : ""} {unit.replace(/^bytes/, "")}
      </small>
    </div>
  );
}
