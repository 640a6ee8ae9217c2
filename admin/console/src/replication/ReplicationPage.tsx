import { CopyPlus, Plus } from "lucide-react";
import { useEffect } from "react";
import { dateTime, duration } from "../lib/format";
import { href, useRoute } from "../lib/route";
import { StateBadge, Subject } from "../services/parts";
import { useSession } from "../session/session";
import { ActionMenu, Button } from "../ui/Button";
import { Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { FilteredTable } from "../ui/Table";
import { LinkCard } from "./LinkCard";
import { replicate } from "./linkActions";
import { Remotes } from "./Remotes";
import { RoleCard } from "./RoleCard";
import { handOver, promote, standBy } from "./roleActions";
import { SiteCard } from "./SiteCard";
import { destinationOf, linkState, type Replicated, roleState, useRemotes, useReplicated } from "./state";

export function ReplicationRoutes() {
  const [, bucket] = useRoute().path;
  return bucket ? <BucketReplication bucket={bucket} /> : <ReplicationPage />;
}

/** Opens the dialog that replicates a bucket, for those who may. */
function useReplicate() {
  const remotes = useRemotes().data?.remotes;
  return useSession().can("ManageReplication") && remotes && ((bucket?: string) => replicate(remotes, bucket));
}

function ReplicationPage() {
  const list = useReplicated();
  const start = useReplicate();
  const wanted = useRoute().query.bucket;
  useEffect(() => {
    if (!wanted || !start) return;
    // Navigation closes dialogs, so this one opens after it.
    const timer = setTimeout(() => {
      // Neither a reload nor the next answer may open it again.
      history.replaceState(null, "", href(["replication"]));
      start(wanted);
    });
    return () => clearTimeout(timer);
  }, [wanted, start]);
  const rows = list.data ?? [];
  const sends = rows.some(({ links }) => links.length > 0);
  const receives = rows.some(({ role }) => role && role.role !== "primary" && role.role !== "retired");
  return (
    <Page
      title="Replication"
      summary="Copies of buckets in other stores, and which site accepts writes."
      actions={
        start && (
          <>
            <Button variant="primary" icon={Plus} onPress={() => start()}>
              Replicate a bucket
            </Button>
            {(sends || receives) && (
              <ActionMenu
                label="Actions for all buckets"
                actions={{
                  "Hand over all buckets": sends && (() => handOver()),
                  "Take over all buckets": receives && (() => promote()),
                  "Stand by for all copies": rows.some(({ role }) => role?.role === "copy") && (() => standBy()),
                }}
              />
            )}
          </>
        )
      }
    >
      <Loaded query={list}>{(rows) => <BucketTable rows={rows} />}</Loaded>
      <Remotes />
      <SiteCard />
    </Page>
  );
}

function BucketTable({ rows }: { rows: Replicated[] }) {
  return (
    <FilteredTable
      label="Replicated buckets"
      rows={rows}
      rowKey={({ bucket }) => bucket}
      empty={
        <Empty icon={CopyPlus} title="No bucket is replicated">
          Copy single buckets to another S3 store, or let a second Ringfort follow this whole site.
        </Empty>
      }
      columns={[
        {
          title: "Bucket",
          cell: ({ bucket, links, role }) => (
            <Subject
              name={<a href={href(["replication", bucket])}>{bucket}</a>}
              detail={describeFlow({ bucket, links, role })}
            />
          ),
        },
        {
          title: "State",
          cell: ({ links, role }) => (
            <div className="row">
              {role && <StateBadge state={roleState(role)} />}
              {links.map((link) => (
                <StateBadge key={destinationOf(link)} state={linkState(link)} />
              ))}
            </div>
          ),
        },
        { title: "Lag", kind: "number", cell: describeLag },
      ]}
    />
  );
}

function describeFlow({ links, role }: Replicated) {
  if (links.length > 0) return `To ${links.map(destinationOf).join(", ")}`;
  return role?.role === "primary" || role?.role === "retired"
    ? "No destination"
    : `From ${role?.peer ?? "another site"}`;
}

function describeLag({ links, role }: Replicated) {
  if (links.length === 0)
    return role?.complete_before_ms ? (
      <small className="wide-only">Up to {dateTime(role.complete_before_ms)}</small>
    ) : (
      "–"
    );
  const lags = links.flatMap(({ lag_ms }) => lag_ms ?? []);
  return lags.length < links.length ? "–" : duration(Math.max(...lags) / 1000);
}

function BucketReplication({ bucket }: { bucket: string }) {
  const list = useReplicated();
  const start = useReplicate();
  return (
    <Page
      title={`Replication of ${bucket}`}
      parents={[["Replication", href(["replication"])]]}
      actions={
        start && (
          <Button icon={Plus} onPress={() => start(bucket)}>
            Add destination
          </Button>
        )
      }
    >
      <Loaded query={list}>
        {(rows) => {
          const found = rows.find((row) => row.bucket === bucket);
          return found ? (
            <>
              {found.links.map((link) => (
                <LinkCard key={destinationOf(link)} link={link} />
              ))}
              <RoleCard {...found} />
            </>
          ) : (
            <Empty icon={CopyPlus} title="Not replicated">
              This bucket has no destination, and no other site replicates into it.
            </Empty>
          );
        }}
      </Loaded>
    </Page>
  );
}
