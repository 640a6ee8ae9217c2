import { useState } from "react";
import { admin, type Received, unwrap } from "../api/admin";
import { bytes, count, exactTime, number, sum } from "../lib/format";
import { Button } from "../ui/Button";
import { Field, Select } from "../ui/fields";
import { Page } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Notice } from "../ui/status";
import { type Column, Table } from "../ui/Table";
import { useLive } from "./queries";

type Totals = Received<"TraceTotals">;
type Row = Received<"TracedRequest">;
type Query = Record<string, string>;

const ms = (us: number): string => `${number(us / 1000)} ms`;
const tookUs = (totals: Totals): number => sum(Object.values(totals.spent_us));
const shares = (totals: Totals): string =>
  Object.entries(totals.spent_us)
    .filter(([, us]) => us > tookUs(totals) / 20)
    .sort((one, other) => other[1] - one[1])
    .map(([name, us]) => `${name} ${Math.floor((100 * us) / tookUs(totals))}%`)
    .join(", ");
const lines = (first: string, second: string) => (
  <div className="subject">
    <bdi>{first}</bdi>
    <small>{second}</small>
  </div>
);

const slowest = (it: Row) => it.slowest_disk && lines(it.slowest_disk, ms(it.slowest_call_us));
const rowKey = (it: Row): string => it.id + it.at_ms + it.status;
const REQUESTS: Column<Row>[] = [
  { title: "Request", cell: (it) => lines(`${it.operation} ${it.bucket}/${it.key}`, `${it.id} · ${it.gateway}`) },
  { title: "Caller", isWideOnly: true, cell: (it) => lines(it.caller, `${it.client} · ${exactTime(it.at_ms)}`) },
  { title: "Status", cell: (it) => lines(`${it.status || "running"} ${it.code}`, it.cause || bytes(it.totals.bytes)) },
  { title: "Time", cell: (it) => lines(ms(tookUs(it.totals)), shares(it.totals)) },
  { title: "Slowest disk", isWideOnly: true, cell: slowest },
];
const SUMS: Column<[string, Totals]>[] = [
  { title: "Name", cell: ([name]) => <bdi>{name}</bdi> },
  { title: "Requests", cell: ([, it]) => lines(number(it.requests), count(it.errors, "error")) },
  { title: "Bytes", cell: ([, it]) => bytes(it.bytes) },
  { title: "Mean time", cell: ([, it]) => lines(ms(tookUs(it) / Math.max(it.requests, 1)), shares(it)) },
];

/** Each read of a watch returns only what is new, so this keeps the latest requests. */
function start({ show, ...filters }: Query) {
  const name = String(Math.random());
  const query: Query = show === "live" && !filters.id ? { ...filters, watch: name } : filters;
  let requests: Row[] = [];
  const read = async (): Promise<Received<"TracePage">> => {
    const page = await unwrap(admin.GET("/admin/v1/trace", { params: { query } }));
    requests = [...page.requests.reverse(), ...(query.watch ? requests : [])].slice(0, 500);
    return { ...page, requests };
  };
  return { name, read, isSummed: "by" in query };
}

export function TracePage() {
  const [{ name, read, isSummed }, setTrace] = useState(() => start({ show: "live" }));
  const trace = useLive(name, read, isSummed ? 5000 : 2000);
  const sums = Object.entries(trace.data?.sums ?? {}).sort((one, other) => tookUs(other[1]) - tookUs(one[1]));
  return (
    <Page title="Requests" summary="Where the time goes, on all gateways. Live sums cover the last five seconds.">
      <form
        className="fields filters"
        onSubmit={(event) => {
          event.preventDefault();
          setTrace(start(Object.fromEntries([...new FormData(event.currentTarget)].filter((it) => it[1])) as Query));
        }}
      >
        <Select label="Show" name="show" options={["live", "recent slow or failed"]} />
        <Select label="Sum up by" name="by" options={[["", "nothing"], "bucket", "caller", "key"]} />
        <Field label="Bucket" name="bucket" />
        <Field label="Key prefix" name="key" />
        <Field label="Caller" name="caller" />
        <Field label="Status" name="status" placeholder="503 or 4xx" />
        <Field label="Slower than (ms)" name="slower_than_ms" type="number" min={0} />
        <Field label="Request id" name="id" />
        <Button type="submit">Apply</Button>
      </form>
      <Loaded query={trace}>
        {({ requests, warnings, dropped }) => (
          <>
            {warnings.length > 0 && <Notice tone="neutral">Incomplete: {warnings.join("; ")}.</Notice>}
            {dropped > 0 && <Notice tone="neutral">{count(dropped, "request")} left out. Filter or sum up.</Notice>}
            {isSummed && <Table label="Sums" rows={sums.slice(0, 20)} rowKey={(it) => it[0]} columns={SUMS} />}
            {!isSummed && <Table label="Requests" rows={requests} rowKey={rowKey} columns={REQUESTS} />}
            {sums.length + requests.length === 0 && <p className="muted">No request has matched yet.</p>}
          </>
        )}
      </Loaded>
    </Page>
  );
}
