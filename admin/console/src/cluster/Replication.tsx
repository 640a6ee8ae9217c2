import { admin, type Received, unwrap } from "../api/admin";
import { count, dateTime, duration } from "../lib/format";
import { shell } from "../lib/shell";
import { Card, Facts } from "../ui/layout";
import { Failure } from "../ui/states";
import { Badge, Notice, Prose, type Tone } from "../ui/status";
import { useLive } from "./queries";

type Link = Received<"LinkInfo">;

const STATES: Record<Link["state"], [Tone, string]> = {
  copying: ["accent", "Copying"],
  following: ["good", "Following"],
  failing: ["bad", "Failing"],
  paused: ["bad", "Paused"],
};

/** The buckets that are replicated to other stores. */
export function Replication() {
  const { data, error } = useLive("replication", () => unwrap(admin.GET("/admin/v1/replication")));
  if (error) return <Failure error={error} />;
  return data?.links.map((link) => (
    <LinkCard key={`${link.bucket}/${link.remote}/${link.target_bucket}`} link={link} />
  ));
}

function LinkCard({ link }: { link: Link }) {
  const [tone, label] = STATES[link.state];
  return (
    <Card
      title={`Replication of “${link.bucket}”`}
      summary={`To the bucket ${link.target_bucket} at ${link.remote}.`}
      actions={<Badge tone={tone}>{label}</Badge>}
    >
      {link.error && (
        <Notice tone="bad">
          <p>
            <Prose text={link.error} />
          </p>
        </Notice>
      )}
      {link.parked_keys > 0 && (
        <Notice tone="warn">
          <p>
            {count(link.parked_keys, "key")} cannot be replicated. To see why, run{" "}
            <code>ringfort replication show {shell(link.bucket)}</code>.
          </p>
        </Notice>
      )}
      <Facts
        facts={{
          Arrived: link.arrived_before_ms !== null && `Everything before ${dateTime(link.arrived_before_ms)}`,
          Lag: link.lag_ms !== null && duration(link.lag_ms / 1000),
          Copied: link.copied_keys !== null && count(link.copied_keys, "key"),
        }}
      />
    </Card>
  );
}
