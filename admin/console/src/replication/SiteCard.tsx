import { admin, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { count, dateTime, duration, number } from "../lib/format";
import { Remark, type State, StateBadge, Subject } from "../services/parts";
import { useSession } from "../session/session";
import { ActionMenu, Button } from "../ui/Button";
import { Card, Facts } from "../ui/layout";
import { Failure } from "../ui/states";
import { FilteredTable } from "../ui/Table";
import { handOver, promote } from "./roleActions";
import { endPairing, endSchedule, invite, lead, type Site, setSchedule, syncSites } from "./siteActions";

const TITLE = "Second site";
const REPLACED = "Both sites had changed it, and the leader has won";

const DIFFERENCES = {
  conflict: "The follower has something else under this name",
  changed: "Changed at the follower",
  refused: "One site lacks it",
  closed: "Kept closed",
  own: "Only at the follower",
};

export function SiteCard() {
  const { data, error } = useLive("site", () => unwrap(admin.GET("/admin/v1/site")));
  const { can } = useSession();
  const mayManage = can("ManageReplication");
  if (error)
    return (
      <Card title={TITLE}>
        <Failure error={error} />
      </Card>
    );
  if (!data) return null;
  const { site, schedule } = data;
  const snapshots = (
    <Remark
      tone="info"
      text={`Snapshots of all buckets while this site follows: ${schedule ? `every ${duration(schedule.every_seconds)}, keeping ${schedule.keep}` : "none"}.`}
    >
      {can("ManageSnapshots") && <Button onPress={() => setSchedule(schedule)}>Schedule snapshots</Button>}
      {can("ManageSnapshots") && schedule && <Button onPress={endSchedule}>End schedule</Button>}
    </Remark>
  );
  if (!site)
    return (
      <Card
        title={TITLE}
        summary="Another Ringfort can follow this one: every bucket with its settings, and all users and keys. Begin at the site that will follow."
        actions={
          mayManage && (
            <>
              <Button onPress={invite}>Follow a site</Button>
              <Button onPress={() => lead()}>Lead a site</Button>
            </>
          )
        }
      >
        {snapshots}
      </Card>
    );
  return (
    <Card
      title={TITLE}
      summary={
        site.role === "invited"
          ? "This site will follow whoever presents its invitation."
          : `This site ${site.role === "leading" ? "leads" : "follows"} ${site.options.peer_url}.`
      }
      actions={
        <>
          <StateBadge state={stateOf(site)} />
          {mayManage && <SiteMenu site={site} />}
        </>
      }
    >
      {site.role !== "invited" && <Details site={site} />}
      {snapshots}
    </Card>
  );
}

function SiteMenu({ site }: { site: Site }) {
  const leads = site.role === "leading";
  return (
    <ActionMenu
      label="Actions for the second site"
      actions={{
        "Compare now": leads && syncSites,
        "Change options": leads && (() => lead(site)),
        "Hand over": leads && (() => handOver()),
        "Take over": site.role === "following" && (() => promote()),
        [site.role === "invited" ? "Withdraw the invitation" : "End the pairing"]: () => endPairing(site),
      }}
    />
  );
}

function stateOf({
  role,
  is_rolled_back,
  error,
  differences,
  compared_ms,
  buckets_unlinked,
  age_ms,
  compare_every_ms,
}: Site): State {
  if (role === "invited") return ["info", "Invited"];
  if (is_rolled_back) return ["bad", "Rolled back"];
  if (error) return ["bad", "Failing"];
  if (differences.some(({ kind }) => kind !== "own" && kind !== "closed")) return ["warn", "The sites differ"];
  if (age_ms === null || age_ms > 3 * compare_every_ms) return ["warn", "Not compared lately"];
  if (compared_ms === null || buckets_unlinked > 0) return ["accent", "Setting up"];
  return ["good", role === "leading" ? "Leading" : "Following"];
}

function Details({ site }: { site: Site }) {
  return (
    <>
      {site.is_rolled_back && (
        <Remark
          tone="bad"
          text="This site has lost some of its past. Nothing flows until you end the pairing here, and pair the sites again."
        />
      )}
      {site.error && <Remark tone="bad" text={site.error} />}
      <Facts
        facts={{
          Compared: site.compared_ms === null ? "Not yet" : dateTime(site.compared_ms),
          Buckets: number(site.buckets),
          "Users, keys and policies": number(site.identities),
          Waiting: site.buckets_unlinked > 0 && count(site.buckets_unlinked, "bucket"),
          "Left out": site.options.exclude.join(", "),
        }}
      />
      <FilteredTable
        label="Differences"
        rows={site.differences}
        rowKey={({ name, kind, detail }) => `${name} ${kind} ${detail}`}
        empty={null}
        columns={[
          {
            title: "What differs",
            cell: ({ name, kind, detail }) => (
              <Subject
                name={name}
                detail={name.startsWith("replaced/") ? REPLACED : DIFFERENCES[kind]}
                error={detail}
              />
            ),
          },
        ]}
      />
      {site.differences_omitted > 0 && <small>And {number(site.differences_omitted)} more.</small>}
    </>
  );
}
