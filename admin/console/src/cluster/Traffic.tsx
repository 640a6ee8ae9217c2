import { useState } from "react";
import { admin, type Received, unwrap } from "../api/admin";
import { bytes, duration, number } from "../lib/format";
import { ActionMenu } from "../ui/Button";
import { Loaded } from "../ui/states";
import { Chart } from "./Chart";
import { useLive } from "./queries";

export function Traffic() {
  const traffic = useLive("traffic", () => unwrap(admin.GET("/admin/v1/traffic")), 2000);
  const { data } = traffic;
  const [seconds, setSeconds] = useState(120);
  return (
    <section className="stack tight" aria-label="Traffic">
      <div className="row">
        <h2 className="grow">Traffic</h2>
        {data && (
          <small>
            {data.is_cluster_wide ? "All gateways" : "This server only"}, last {duration(seconds)}
          </small>
        )}
        <ActionMenu
          label="Time range"
          actions={{ "Last 2 minutes": () => setSeconds(120), "Last 10 minutes": () => setSeconds(600) }}
        />
      </div>
      <Loaded query={traffic}>
        {({ samples, interval_s }) => charts(samples.slice(-seconds / interval_s), interval_s)}
      </Loaded>
    </section>
  );
}

function charts(samples: Received<"TrafficSample">[], interval_s: number) {
  const times = samples.map((sample) => sample.time_ms);
  const rate = (name: keyof Received<"TrafficSample">) => samples.map((sample) => Number(sample[name]) / interval_s);
  const perSecond = (value: number) => `${number(value)}/s`;
  return (
    <div className="charts">
      <Chart
        title="Requests"
        times={times}
        format={perSecond}
        series={[{ name: "All", tone: "accent", values: rate("requests") }]}
      />
      <Chart
        title="Throughput"
        times={times}
        format={(value) => `${bytes(value)}/s`}
        series={[
          { name: "In", tone: "accent", values: rate("bytes_received") },
          { name: "Out", tone: "info", values: rate("bytes_sent") },
        ]}
      />
      <Chart
        title="Latency"
        times={times}
        format={(value) => `${number(value)} ms`}
        series={[
          { name: "Median", tone: "accent", values: samples.map((sample) => sample.latency_p50_ms) },
          { name: "p99", tone: "info", values: samples.map((sample) => sample.latency_p99_ms) },
        ]}
      />
      <Chart
        title="Errors"
        times={times}
        format={perSecond}
        series={[
          { name: "Server (5xx)", tone: "bad", values: rate("server_errors") },
          { name: "Client (4xx)", tone: "neutral", values: rate("client_errors") },
        ]}
      />
    </div>
  );
}
