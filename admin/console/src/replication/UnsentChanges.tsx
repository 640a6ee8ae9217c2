// What a deposed site never sent, and the decision about it.

import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { admin, type Received, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { bytes, count, dateTime } from "../lib/format";
import { Subject } from "../services/parts";
import { useSession } from "../session/session";
import { openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import { Loaded } from "../ui/states";
import { Pager, Table } from "../ui/Table";

const KINDS = { object: "Object", "delete-marker": "Delete marker", labels: "Tags, lock or ACL" };

const page = (bucket: string, after: string | null, discard = false) =>
  unwrap(
    admin.POST("/admin/v1/replication/{bucket}/unsent", { params: { path: { bucket } }, body: { after, discard } }),
  );

const settle = (bucket: string) =>
  unwrap(admin.POST("/admin/v1/replication/{bucket}/unsent/keep", { params: { path: { bucket } } }));

export function UnsentChanges({ bucket }: { bucket: string }) {
  const { can } = useSession();
  return (
    <>
      {can("InspectObjects") && <Changes bucket={bucket} />}
      {can("ManageReplication") && (
        <div className="row">
          <Button onPress={() => keep(bucket)}>Keep them</Button>
          {can("Recover") && can("InspectObjects") && (
            <Button variant="danger" onPress={() => discard(bucket)}>
              Discard them
            </Button>
          )}
        </div>
      )}
    </>
  );
}

function Changes({ bucket }: { bucket: string }) {
  const [visited, setVisited] = useState<string[]>([]);
  const after = visited.at(-1) ?? null;
  const query = useQuery({
    queryKey: ["unsent", bucket, after],
    async queryFn({ signal }) {
      // A page covers a range of keys, and most ranges have no such change.
      let found = await page(bucket, after);
      while (found.changes.length === 0 && found.next !== null && !signal.aborted)
        found = await page(bucket, found.next);
      return found;
    },
  });
  return (
    <Loaded query={query}>
      {({ changes, next }) => (
        <>
          <Table
            label="Changes that were never sent"
            rows={changes}
            rowKey={({ key, version_id, kind }) => `${version_id} ${kind} ${key}`}
            columns={[
              {
                title: "Key",
                cell: ({ key, kind, version_id }) => (
                  <Subject name={key} detail={`${KINDS[kind]}, version ${version_id}`} />
                ),
              },
              { title: "Size", kind: "number", cell: ({ size }) => bytes(size) },
              { title: "Written", isWideOnly: true, cell: ({ modified_ms }) => dateTime(modified_ms) },
            ]}
          />
          <Pager
            onPrevious={visited.length > 0 && (() => setVisited(visited.slice(0, -1)))}
            onNext={next !== null && (() => setVisited([...visited, next]))}
          />
        </>
      )}
    </Loaded>
  );
}

const keep = (bucket: string) =>
  openAction({
    title: "Keep the changes?",
    submit: "Keep",
    effect:
      "They stay here, and are replicated when you switch back. Each then becomes current, unless its key was written later.",
    command: ringfort("replication unsent", [bucket], { keep: true }),
    onSubmit: () => settle(bucket),
  });

const discard = (bucket: string) =>
  openAction({
    title: "Discard the changes?",
    submit: "Discard",
    confirm: bucket,
    effect:
      "These objects and delete markers exist only here, and are deleted for good. Changed ACLs give way to the leader's, but tags and locks stay. First download those that you need from the bucket.",
    command: ringfort("replication unsent", [bucket], { discard: true }),
    async onSubmit(_, progress) {
      const refused: Received<"UnsentChange">[] = [];
      let after: string | null = null;
      do {
        progress("Discarding…");
        const { changes, next }: Received<"UnsentPage"> = await page(bucket, after, true);
        refused.push(...changes.filter(({ error }) => error));
        after = next;
      } while (after !== null);
      const [first] = refused;
      if (first)
        throw new Error(
          `${count(refused.length, "change")} could not be discarded, such as ${first.key}: ${first.error}`,
        );
      await settle(bucket);
    },
  });
