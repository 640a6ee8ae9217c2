import { ShieldAlert, ShieldCheck, ShieldEllipsis } from "lucide-react";
import { admin, unwrap } from "../api/admin";
import { editDefaultCompression } from "../buckets/CompressionCard";
import { FirstSteps } from "../buckets/FirstSteps";
import { useBuckets } from "../buckets/queries";
import { bytes, capitalize, dateTime, number, sum, withLocalTimes } from "../lib/format";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { Card, Facts, Page } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Notice, Prose } from "../ui/status";
import { CapacityTable } from "./Capacity";
import { ClaimTable } from "./Claims";
import { Findings } from "./Findings";
import { clusterVerdict, hostOf, mayShareSpace, type Report, type Status } from "./health";
import { Moves } from "./Moves";
import { useLive } from "./queries";
import { Topology } from "./Topology";
import { Traffic } from "./Traffic";

export function OverviewPage() {
  const query = useLive("health", () =>
    Promise.all([unwrap(admin.GET("/admin/v1/status")), unwrap(admin.GET("/admin/v1/doctor"))]),
  );
  const mayStart = useSession().is_account_admin;
  return (
    <Page title="Overview" actions={query.data && <small>Ringfort {query.data[0].release}</small>}>
      <Loaded query={query}>
        {([status, report]) =>
          query.isError ? (
            <Notice tone="warn">
              <h2>The state of your data is unknown</h2>
              <p>This server last answered on {dateTime(query.dataUpdatedAt)}. Every other node has a console, too.</p>
            </Notice>
          ) : (
            <>
              <Verdict report={report} status={status} />
              {typeof status.new_since_ms === "number" && (
                <Notice tone="info">
                  <p>
                    This store is new: the server found none, and created it on {dateTime(status.new_since_ms)}. If you
                    expected existing data, stop the server and check its volume.
                  </p>
                </Notice>
              )}
              <Findings report={report} />
              {report.state === "healthy" && mayStart && <Start />}
              <Moves status={status} />
              <Topology status={status} />
              <Traffic />
              {status.capacity.bodies.length > 0 && (
                <Card title="Capacity" summary="How much more fits into the disks’ free space, and what can fail now.">
                  <CapacityTable capacity={status.capacity} />
                  {mayShareSpace(status) && (
                    <small>
                      If some of these disks are folders of one file system, they share its space, so less fits.
                    </small>
                  )}
                </Card>
              )}
              <Protections status={status} />
              <Card title="Evidence" summary="What the report rests on.">
                <ClaimTable report={report} />
              </Card>
            </>
          )
        }
      </Loaded>
    </Page>
  );
}

const Start = () => useBuckets().data?.length === 0 && <FirstSteps />;

function Protections({ status }: { status: Status }) {
  const recorded = Object.entries(status.protections ?? {}).map(([name, value]) => [`--${name}`, value]);
  const edit = () => editDefaultCompression(status.protections?.["default-compression"]);
  return (
    <Card
      title="Recorded settings"
      summary="A start that leaves one of these out does not weaken the store."
      actions={useSession().can("ManageAccounts") && <Button onPress={edit}>Default compression</Button>}
    >
      {status.protections_error && <p>They could not be read: {status.protections_error}</p>}
      {!status.protections_error && recorded.length === 0 && (
        <p className="muted">
          No start has stated a default encryption or compression, a region or a provider of people.
        </p>
      )}
      {recorded.length > 0 && <Facts facts={Object.fromEntries(recorded)} />}
    </Card>
  );
}

function Verdict({ status, report }: { status: Status; report: Report }) {
  const { nodes } = status;
  const [tone, headline] = clusterVerdict(report);
  const calmIcon = tone === "good" ? <ShieldCheck /> : <ShieldEllipsis />;
  const hosts = new Set(nodes.map(hostOf));
  const { code, free_bytes } = status.capacity.bodies[0] ?? {};
  const figures = {
    "Nodes up": `${nodes.filter((node) => node.is_reachable).length} of ${nodes.length}`,
    Replicas: number(status.replicas),
    ...(code && { "Erasure code": code }),
    "On disks": bytes(sum(nodes.flatMap((node) => node.disks).map((disk) => disk.live_bytes))),
    ...(typeof free_bytes === "number" && { "Room left": bytes(free_bytes) }),
  };
  return (
    <section className="card verdict" data-tone={tone} aria-label="Is my data safe?">
      <div className="row nowrap">
        {tone === "bad" || tone === "warn" ? <ShieldAlert /> : calmIcon}
        <div>
          <h2 aria-live="polite">
            <Prose text={withLocalTimes(headline)} />
          </h2>
          {report.state === "healthy" && (
            <p className="muted">
              <Prose text={capitalize(withLocalTimes(report.replication.sentence) || status.reason)} />
            </p>
          )}
          {hosts.size === 1 && <p className="muted">All of it is on one machine, so keep a copy elsewhere.</p>}
        </div>
      </div>
      <dl className="figures">
        {Object.entries(figures).map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
    </section>
  );
}
