import { Plus, Send } from "lucide-react";
import { admin, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { dateTime, duration } from "../lib/format";
import { describeAccounts } from "../services/fields";
import { Remark, type State, StateBadge, Subject } from "../services/parts";
import { useSession } from "../session/session";
import { ActionMenu, Button } from "../ui/Button";
import { Card, Facts, Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Notice } from "../ui/status";
import { FilteredTable } from "../ui/Table";
import { acceptGaps, deleteTarget, skipEvent, type Target, testTarget } from "./actions";
import { defineTarget, KINDS } from "./defineTarget";

const BEHIND_AFTER_MS = 60_000;
/** Each request reads every bucket's settings. */
const POLL_MS = 10_000;

export function TargetsPage() {
  const list = useLive("targets", () => unwrap(admin.GET("/admin/v1/targets")), POLL_MS);
  return (
    <Page
      title="Event targets"
      summary="Webhooks and queues that buckets can tell about their changes."
      actions={
        useSession().can("ManageTargets") && (
          <Button variant="primary" icon={Plus} onPress={() => defineTarget()}>
            Create target
          </Button>
        )
      }
    >
      <Loaded query={list}>
        {({ targets }) =>
          targets.length === 0 ? (
            <Empty icon={Send} title="No targets">
              A target is a webhook, Kafka, NATS or an AMQP broker. Once it exists, a bucket chooses it under Events.
            </Empty>
          ) : (
            targets.map((target) => <TargetCard key={target.name} target={target} />)
          )
        }
      </Loaded>
    </Page>
  );
}

function TargetCard({ target }: { target: Target }) {
  const { name, kind, address, arn, buckets, last_error } = target;
  const { can } = useSession();
  return (
    <Card
      title={name}
      summary={kind && <bdi>{`${KINDS[kind]} at ${address}`}</bdi>}
      actions={
        <>
          <StateBadge state={stateOf(target)} />
          {can("ManageTargets") && (
            <>
              <Button onPress={() => testTarget(name)}>Test</Button>
              <ActionMenu
                label={`Actions for ${name}`}
                actions={{ Replace: () => defineTarget(target), Delete: () => deleteTarget(target) }}
              />
            </>
          )}
        </>
      }
    >
      {last_error && <Remark tone="bad" text={last_error} />}
      {buckets.map(
        ({ bucket, stuck_event: event }) =>
          event && (
            <Notice key={event.id} tone="warn">
              <p>
                Later events wait behind {event.name} of <bdi>{`${bucket}/${event.key}`}</bdi>.
              </p>
              {can("ManageTargets") && (
                <div>
                  <Button onPress={() => skipEvent(name, bucket, event)}>Skip this event</Button>
                </div>
              )}
            </Notice>
          ),
      )}
      {buckets.map(
        ({ bucket, last_gap_ms }) =>
          last_gap_ms && (
            <Remark
              key={bucket}
              tone="warn"
              text={`Events of ${bucket} were lost before their delivery, last on ${dateTime(last_gap_ms)}.`}
            >
              {can("Maintain") && <Button onPress={() => acceptGaps(bucket)}>Accept the loss</Button>}
            </Remark>
          ),
      )}
      <Facts
        facts={{ ARN: <code>{arn}</code>, Accounts: describeAccounts(target.all_accounts ? null : target.accounts) }}
      />
      <FilteredTable
        label={`Buckets of ${name}`}
        rows={buckets}
        rowKey={({ bucket, is_removed }) => `${bucket}${is_removed ? " deleted" : ""}`}
        empty={<p className="muted">No bucket sends events here. Open a bucket, and add a rule under Events.</p>}
        columns={[
          {
            title: "Bucket",
            cell: (it) => (
              <Subject
                name={it.bucket}
                detail={it.is_removed && "Deleted"}
                error={it.last_error === last_error ? null : it.last_error}
              />
            ),
          },
          { title: "Lag", kind: "number", cell: ({ lag_ms }) => duration(lag_ms / 1000) },
        ]}
      />
    </Card>
  );
}

function stateOf({ last_error, lag_ms, buckets }: Target): State {
  if (last_error) return ["bad", "Failing"];
  if (lag_ms > BEHIND_AFTER_MS) return ["warn", "Behind"];
  if (buckets.some(({ last_gap_ms }) => last_gap_ms)) return ["warn", "Events were missed"];
  return buckets.length > 0 ? ["good", "Delivering"] : ["neutral", "Unused"];
}
