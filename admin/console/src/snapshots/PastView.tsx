// A folder as of a snapshot or a time, and what has changed in it since.

import { Copy, History } from "lucide-react";
import { exactTime } from "../lib/format";
import { useRoute } from "../lib/route";
import { Button } from "../ui/Button";
import { openDialog } from "../ui/Dialog";
import { Breadcrumbs, type Crumb } from "../ui/layout";
import { Failure, Loaded } from "../ui/states";
import { Notice } from "../ui/status";
import { cloneBucket } from "./actions";
import { Changes } from "./Changes";
import { PastFolder } from "./PastFolder";
import { describePoint, type Point, pointHref, useSnapshotRights, useSnapshots } from "./point";
import { RestoreBucket } from "./RestoreBucket";

export function PastView({ bucket, point }: { bucket: string; point: Point }) {
  const { prefix = "", view } = useRoute().query;
  const { mayRestore, mayClone } = useSnapshotRights(bucket);
  const names = prefix.split("/").slice(0, -1);
  const crumbs = [bucket, ...names].map((name, depth): Crumb => {
    const folder = names.slice(0, depth).map((it) => `${it}/`);
    return [name || "(no name)", pointHref(bucket, point, { view, prefix: folder.join("") })];
  });
  const link = (label: string, to?: string) => (
    <a href={pointHref(bucket, point, { prefix, view: to })} aria-current={to === view ? "page" : undefined}>
      {label}
    </a>
  );
  return (
    <Loaded query={useSnapshots(bucket)}>
      {({ snapshots }) => {
        const snapshot = snapshots.find(({ name }) => name === point.snapshot);
        if (point.snapshot && !snapshot) return <Failure error={new Error("This bucket has no such snapshot.")} />;
        return (
          <>
            <Notice tone="info">
              <p>
                <strong>As of {describePoint(point)}</strong>
                {snapshot && `, taken on ${exactTime(snapshot.created_ms)}`}.{" "}
                <a href={pointHref(bucket)}>All snapshots</a>
              </p>
              <p className="muted">
                {snapshot ? (
                  <>
                    S3 clients read it as the bucket <code>{snapshot.alias}</code>.
                    {!snapshot.is_final && " Writes that were under way may still join it."}
                  </>
                ) : (
                  "Versions that were deleted for good are missing here."
                )}
              </p>
            </Notice>
            <div className="heading">
              <Breadcrumbs label="Folder" crumbs={crumbs} />
              <nav className="segments" aria-label="View">
                {link("As it was")}
                {link("Changes since", "changes")}
              </nav>
              <div className="row">
                {mayClone && snapshot && (
                  <Button icon={Copy} onPress={() => cloneBucket(bucket, snapshot.name, prefix)}>
                    Clone
                  </Button>
                )}
                {mayRestore && (
                  <Button
                    icon={History}
                    variant="primary"
                    onPress={() => openDialog(<RestoreBucket {...{ bucket, point, prefix }} />)}
                  >
                    {prefix ? "Restore this folder" : "Restore the bucket"}
                  </Button>
                )}
              </div>
            </div>
            {view === "changes" ? (
              <Changes {...{ bucket, point, prefix, snapshots }} />
            ) : (
              <PastFolder {...{ bucket, point, prefix }} alias={snapshot?.alias} />
            )}
          </>
        );
      }}
    </Loaded>
  );
}
