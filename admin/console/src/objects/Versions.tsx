import { useQuery } from "@tanstack/react-query";
import { History, Trash2 } from "lucide-react";
import { useState } from "react";
import { usePermissions } from "../buckets/permissions";
import { bytes, exactTime } from "../lib/format";
import type { Query } from "../lib/route";
import { copyObject } from "../s3/copy";
import { type Entry, listVersions } from "../s3/list";
import { type ObjectRef, s3 } from "../s3/request";
import { useSetting, versioning } from "../s3/settings";
import { startTask } from "../tasks/TaskViews";
import { Button, IconButton } from "../ui/Button";
import { confirmAction } from "../ui/Dialog";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { Pager, Table } from "../ui/Table";
import { objectHref } from "./links";

export function Versions({ object: { bucket, key } }: { object: ObjectRef }) {
  const [markers, setMarkers] = useState<Query[]>([]);
  const may = usePermissions(bucket, key);
  const isEnabled = useSetting(versioning, bucket).data === "Enabled";
  const versions = useQuery({
    queryKey: ["versions", bucket, key, markers],
    queryFn: ({ signal }) => listVersions(bucket, { prefix: key, "max-keys": "25", ...markers.at(-1) }, signal),
    // The prefix also matches longer keys, which come after this one.
    select: ({ entries, next }) => ({
      entries: entries.filter((entry) => entry.key === key),
      next: next?.["key-marker"] === key && next,
    }),
  });

  const restore = ({ version, modified, size }: Entry) =>
    confirmAction({
      title: "Restore this version?",
      submit: "Restore",
      isDestructive: !isEnabled,
      effect: `A copy of the version of ${exactTime(modified)} becomes the current object. ${isEnabled ? "All other versions stay." : "While versioning is suspended, this replaces the version “null” for good."}`,
      onSubmit: async () =>
        startTask({
          verbs: ["Restoring", "Restored"],
          subject: "a version",
          total: { objects: 1, bytes: size },
          async run(task) {
            const onProgress = (bytes: number) => task.advance({ bytes });
            await copyObject(
              { source: { bucket, key, version }, destination: { bucket, key }, mayReplace: true, onProgress },
              task,
            );
            task.advance({ objects: 1 });
          },
        }),
    });

  const remove = ({ version, modified, size, kind, isLatest }: Entry) =>
    confirmAction({
      title: "Delete this version for good?",
      submit: "Delete version",
      done: "Version deleted",
      effect: `The ${kind === "marker" ? "delete marker" : `content (${bytes(size)})`} of ${exactTime(modified)} will be lost. ${isLatest ? "If there is an older version, it becomes current." : ""}`,
      onSubmit: () => s3("DELETE", "DeleteObjectVersion", { bucket, key, version }),
    });

  return (
    <Card title="Versions">
      <Loaded query={versions}>
        {({ entries, next }) => (
          <>
            {entries.length === 0 ? (
              <p className="muted">No versions.</p>
            ) : (
              <Table
                label="Versions"
                rows={entries}
                rowKey={({ version }) => String(version)}
                columns={[
                  {
                    title: "Written",
                    cell: ({ kind, version, modified, isLatest }) => (
                      <>
                        <div className="row">
                          {kind === "marker" ? (
                            exactTime(modified)
                          ) : (
                            <a href={objectHref({ bucket, key, version })}>{exactTime(modified)}</a>
                          )}
                          {isLatest && <Badge tone="accent">Current</Badge>}
                        </div>
                        <code className="muted">
                          <bdi>{version}</bdi>
                        </code>
                      </>
                    ),
                  },
                  {
                    title: "Size",
                    kind: "number",
                    cell: ({ kind, size }) => (kind === "marker" ? <Badge>Deleted</Badge> : bytes(size)),
                  },
                  {
                    title: "Actions",
                    kind: "controls",
                    cell: (entry) => (
                      <div className="row nowrap end">
                        {may("PutObject") && entry.kind === "object" && !entry.isLatest && (
                          <Button icon={History} onPress={() => restore(entry)}>
                            Restore
                          </Button>
                        )}
                        {may("DeleteObjectVersion") && (
                          <IconButton icon={Trash2} label="Delete version" onPress={() => remove(entry)} />
                        )}
                      </div>
                    ),
                  },
                ]}
              />
            )}
            <Pager
              onPrevious={markers.length > 0 && (() => setMarkers(markers.slice(0, -1)))}
              onNext={next && (() => setMarkers([...markers, next]))}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}
