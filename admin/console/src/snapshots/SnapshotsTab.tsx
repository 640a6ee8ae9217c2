import { useQuery } from "@tanstack/react-query";
import { CalendarClock, Camera } from "lucide-react";
import { admin, type Received, unwrap } from "../api/admin";
import { pages } from "../api/pages";
import { usePermissions } from "../buckets/permissions";
import { useBucketInfo } from "../buckets/queries";
import { bytes, count, dateTime, duration, exactTime } from "../lib/format";
import { navigate, useRoute } from "../lib/route";
import { versioning } from "../s3/settings";
import { Remark } from "../services/parts";
import { Button } from "../ui/Button";
import { confirmAction, openDialog } from "../ui/Dialog";
import { Card, NameLink } from "../ui/layout";
import { Empty, Failure, Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { FilteredTable } from "../ui/Table";
import {
  chooseTime,
  cloneBucket,
  deleteSnapshot,
  editSchedule,
  endSchedule,
  expireOlderVersions,
  releaseHold,
  takeSnapshot,
} from "./actions";
import { PastView } from "./PastView";
import { pointHref, pointIn, type Snapshot, useSnapshotRights, useSnapshots } from "./point";
import { RestoreBucket } from "./RestoreBucket";

type List = Received<"SnapshotList">;

/** Counting reads every version, so a larger bucket is counted only on request. */
const COUNTED_UNASKED_MAX = 20_000;

export function SnapshotsTab({ bucket }: { bucket: string }) {
  const point = pointIn(useRoute().query);
  const list = useSnapshots(bucket);
  if (point) return <PastView bucket={bucket} point={point} />;
  return (
    <Loaded query={list}>
      {(list) => (
        <>
          <Snapshots bucket={bucket} list={list} />
          {(list.schedule || !list.obstacle) && <Schedule bucket={bucket} list={list} />}
        </>
      )}
    </Loaded>
  );
}

function Snapshots({ bucket, list }: { bucket: string; list: List }) {
  const { mayInspect, mayTake, mayManage, mayRestore, mayClone } = useSnapshotRights(bucket);
  const { traits, usage } = useBucketInfo(bucket).data ?? {};
  const mayKeepVersions = usePermissions(bucket)("PutBucketVersioning") && traits?.includes("versioned") === false;
  const names = list.snapshots.map(({ name }) => name);
  const isSmall = Boolean(usage && usage.objects <= COUNTED_UNASKED_MAX);
  const space = useQuery({
    queryKey: ["snapshot-space", bucket, names],
    queryFn: ({ signal }) => countSpace(bucket, signal),
    enabled: mayInspect && isSmall && names.length > 0,
    refetchOnWindowFocus: false,
  });
  const size = (kind: "shown" | "exclusive") => (it: Snapshot) => {
    const counted = space.data?.byName.get(it.name);
    return counted ? bytes(counted[kind]) : "–";
  };
  const keepVersions = () =>
    confirmAction({
      title: "Enable versioning?",
      submit: "Enable",
      isDestructive: false,
      effect: "Older versions take up space until you or a lifecycle rule delete them.",
      onSubmit: () => versioning.put(bucket, "Enabled"),
    });
  const menu = ({ name: snapshot }: Snapshot) => ({
    "See what changed": mayInspect && (() => navigate(pointHref(bucket, { snapshot }, { view: "changes" }))),
    Restore: mayRestore && (() => openDialog(<RestoreBucket bucket={bucket} point={{ snapshot }} prefix="" />)),
    Clone: mayClone && (() => cloneBucket(bucket, snapshot)),
    Delete: mayManage && (() => deleteSnapshot(bucket, snapshot)),
  });
  return (
    <Card
      title="Snapshots"
      summary="The whole bucket at one moment. Browse it, compare it with today, or return to it."
      actions={
        <>
          {mayInspect && !mayKeepVersions && (
            <Button icon={CalendarClock} onPress={() => chooseTime(bucket)}>
              Go back to a date
            </Button>
          )}
          {mayTake && !list.obstacle && (
            <Button icon={Camera} variant="primary" onPress={() => takeSnapshot(bucket)}>
              Take snapshot
            </Button>
          )}
        </>
      }
    >
      {list.obstacle && (
        <Remark tone="info" text={list.obstacle}>
          {mayKeepVersions && (
            <Button variant="primary" onPress={keepVersions}>
              Enable versioning
            </Button>
          )}
        </Remark>
      )}
      {list.has_recovery_hold && (
        <Remark
          tone="warn"
          text="A recovery may have lost snapshots, so no older version can be deleted until you end this hold."
        >
          {mayManage && <Button onPress={() => releaseHold(bucket)}>End hold</Button>}
        </Remark>
      )}
      <FilteredTable
        label="Snapshots"
        rows={list.snapshots.toReversed()}
        rowKey={({ name }) => name}
        empty={
          !list.obstacle && (
            <Empty icon={Camera} title="No snapshots yet">
              Take one before a risky change, or set a schedule.
            </Empty>
          )
        }
        columns={[
          {
            title: "Name",
            cell: ({ name, is_final, is_scheduled, is_of_copy, complete_before_ms: ms }) => (
              <div className="row">
                {mayInspect ? <NameLink icon={Camera} name={name} to={pointHref(bucket, { snapshot: name })} /> : name}
                {is_scheduled && <Badge>Scheduled</Badge>}
                {is_of_copy && <Badge>Complete up to {ms ? exactTime(ms) : "an unknown time"}</Badge>}
                {!is_final && <Badge tone="info">Settling</Badge>}
              </div>
            ),
          },
          { title: "Taken", cell: ({ created_ms }) => <span className="muted">{exactTime(created_ms)}</span> },
          { title: "Size", kind: "number", isWideOnly: true, cell: size("shown") },
          { title: "Only in this one", kind: "number", isWideOnly: true, cell: size("exclusive") },
        ]}
        menu={menu}
      />
      {space.error && <Failure error={space.error} />}
      {space.data && (
        <p className="muted">Together they hold {bytes(space.data.held)} that the bucket has replaced or deleted.</p>
      )}
      {mayInspect && !space.data && !isSmall && names.length > 0 && (
        <div>
          <Button isPending={space.isFetching} onPress={() => space.refetch()}>
            {space.isFetching ? "Counting" : "Count their space"}
          </Button>
        </div>
      )}
    </Card>
  );
}

async function countSpace(name: string, signal: AbortSignal) {
  const total = { held: 0, byName: new Map<string, { shown: number; exclusive: number }>() };
  const read = (after?: string) =>
    unwrap(admin.GET("/admin/v1/buckets/{name}/snapshot-space", { params: { path: { name }, query: { after } } }));
  for await (const page of pages(read)) {
    signal.throwIfAborted();
    total.held += page.held.bytes;
    for (const { name, shown, exclusive } of page.snapshots) {
      const sum = total.byName.get(name) ?? { shown: 0, exclusive: 0 };
      total.byName.set(name, { shown: sum.shown + shown.bytes, exclusive: sum.exclusive + exclusive.bytes });
    }
  }
  return total;
}

function Schedule({
  bucket,
  list: { schedule, next_ms, expires_older_versions, snapshots },
}: {
  bucket: string;
  list: List;
}) {
  const { mayManage } = useSnapshotRights(bucket);
  return (
    <Card
      title="Schedule"
      summary={
        schedule
          ? `One every ${duration(schedule.every_seconds)}, keeping ${count(schedule.keep, "snapshot")}.${next_ms ? ` The next is due on ${dateTime(next_ms)}.` : ""}`
          : "None: snapshots are taken only by hand."
      }
      actions={
        mayManage && (
          <>
            {schedule && <Button onPress={() => endSchedule(bucket)}>End schedule</Button>}
            <Button onPress={() => editSchedule(bucket, schedule)}>
              {schedule ? "Edit schedule" : "Set a schedule"}
            </Button>
          </>
        )
      }
    >
      {!expires_older_versions && (schedule || snapshots.length > 0) && (
        <Remark
          tone="neutral"
          text="Deleting a snapshot frees no space yet, because no lifecycle rule expires older versions."
        >
          {mayManage && <Button onPress={() => expireOlderVersions(bucket)}>Expire older versions</Button>}
        </Remark>
      )}
    </Card>
  );
}
