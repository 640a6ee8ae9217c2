// A bucket's change feed, which its event rules and its replication read.

import { useQuery } from "@tanstack/react-query";
import { useRef } from "react";
import { admin, type Received, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { duration, exactTime } from "../lib/format";
import { Remark, showResult } from "../services/parts";
import { useSession } from "../session/session";
import { acceptGaps } from "../targets/actions";
import { Command, openAction } from "../ui/Action";
import { ActionMenu, Button } from "../ui/Button";
import { Field } from "../ui/fields";
import { Card } from "../ui/layout";
import { Failure, Loaded } from "../ui/states";
import { Table } from "../ui/Table";
import { useBucketInfo } from "./queries";

const DAY_S = 86_400;
const EVENTS_SHOWN_MAX = 50;

export function FeedCard({ bucket: name }: { bucket: string }) {
  const { can, is_account_admin, account } = useSession();
  const isOwner = useBucketInfo(name).data?.owner === account && is_account_admin;
  const mayRead = isOwner || can("ReadAccounts");
  const params = { path: { name } };
  const feed = useQuery({
    queryKey: ["feed", name],
    queryFn: () => unwrap(admin.GET("/admin/v1/buckets/{name}/feed", { params })),
    enabled: mayRead,
  });
  if (!mayRead) return null;
  const change = (body: { is_enabled?: boolean; retention_s?: number }) =>
    unwrap(admin.PUT("/admin/v1/buckets/{name}/feed", { params, body }));
  const actions = ({ is_enabled, retention_s }: Received<"FeedInfo">) => ({
    [is_enabled ? "Record only when needed" : "Always record"]: () =>
      openAction({
        title: is_enabled ? "Record changes only when needed?" : "Always record changes?",
        submit: "Save",
        effect: is_enabled
          ? "Event rules and replication keep the feed on. Watches end."
          : "Programs can then read every change, also later.",
        command: ringfort(`bucket feed ${is_enabled ? "disable" : "enable"}`, [name]),
        onSubmit: () => change({ is_enabled: !is_enabled }),
      }),
    "Set retention": () =>
      openAction({
        title: "How long changes are kept",
        submit: "Save",
        effect: "A target that is down for longer misses events.",
        fields: (
          <Field
            label="Days"
            name="days"
            type="number"
            min={1}
            isRequired
            defaultValue={String(Math.ceil(retention_s / DAY_S))}
          />
        ),
        command: (values) => ringfort("bucket feed retention", [name, `${values.text("days")}d`]),
        onSubmit: (values) => change({ retention_s: Number(values.text("days")) * DAY_S }),
      }),
  });
  return (
    <Card
      title="Change feed"
      summary={
        feed.data &&
        (feed.data.is_on
          ? `Every change is kept for ${duration(feed.data.retention_s)}.`
          : "Off, until a rule or a watcher needs it.")
      }
      actions={
        <>
          {(isOwner || can("InspectObjects")) && (
            <Button onPress={() => showResult(`Changes in ${name}`, <Watch name={name} />)}>Watch changes</Button>
          )}
          {can("Maintain") && feed.data && <ActionMenu label="Actions for the feed" actions={actions(feed.data)} />}
        </>
      }
    >
      <Loaded query={feed}>
        {({ subscriptions }) =>
          subscriptions.map(({ name: reader, last_error, last_gap_ms }) =>
            last_gap_ms ? (
              <Remark key={reader} tone="warn" text={`${reader} has missed events, last on ${exactTime(last_gap_ms)}.`}>
                {can("Maintain") && <Button onPress={() => acceptGaps(name)}>Accept the loss</Button>}
              </Remark>
            ) : (
              last_error && <Remark key={reader} tone="warn" text={`${reader} fails: ${last_error}`} />
            ),
          )
        }
      </Loaded>
    </Card>
  );
}

function Watch({ name }: { name: string }) {
  const seen = useRef({ from: "now", events: [] as Received<"EventInfo">[] });
  const { data: events, error } = useQuery({
    queryKey: ["watch", name],
    gcTime: 0,
    async queryFn() {
      const before = seen.current;
      const params = { path: { name }, query: { from: before.from } };
      const page = await unwrap(admin.GET("/admin/v1/buckets/{name}/events", { params }));
      seen.current = {
        from: page.cursor,
        events: [...page.events.toReversed(), ...before.events].slice(0, EVENTS_SHOWN_MAX),
      };
      return seen.current.events;
    },
    refetchInterval: ({ state }) => (state.error ? 5000 : 200),
  });
  return (
    <>
      {error && <Failure error={error} />}
      {events?.length ? (
        <Table
          label="Changes"
          rows={events}
          rowKey={({ cursor }) => cursor}
          columns={[
            { title: "Object", cell: ({ key }) => <bdi>{key}</bdi> },
            { title: "Event", cell: (it) => it.name.replace("s3:", "") },
            {
              title: "Time",
              kind: "number",
              isWideOnly: true,
              cell: (it) => new Date(it.time_ms).toLocaleTimeString(),
            },
          ]}
        />
      ) : (
        <p className="muted">{events ? "Waiting for a change." : "Starting."}</p>
      )}
      <Command text={ringfort("bucket watch", [name])} />
    </>
  );
}
