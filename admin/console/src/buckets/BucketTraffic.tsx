import { useState } from "react";
import { admin, type Received, unwrap } from "../api/admin";
import { Chart } from "../cluster/Chart";
import { useLive } from "../cluster/queries";
import { bytes, number } from "../lib/format";
import { Notice } from "../ui/status";

const INTERVAL_MS = 5000;
const SAMPLES_MAX = 120;

/** The bucket's requests since this was opened. Each read of a watch returns what all gateways have reported since the last one. */
export function BucketTraffic({ bucket }: { bucket: string }) {
  const [query] = useState({ watch: String(Math.random()), by: "bucket", bucket });
  const [samples, setSamples] = useState<{ at: number; totals?: Received<"TraceTotals"> }[]>([]);
  async function read() {
    const { sums, warnings } = await unwrap(admin.GET("/admin/v1/trace", { params: { query } }));
    setSamples((before) => [...before, { at: Date.now(), totals: sums[bucket] }].slice(-SAMPLES_MAX));
    return warnings.join("; ");
  }
  const { data: warning, error } = useLive(query.watch, read, INTERVAL_MS);
  const times = samples.map(({ at }) => at);
  const rate = (name: "requests" | "errors" | "bytes") =>
    samples.map(({ at, totals }, index) => {
      const ms = at - (times[index - 1] ?? 0);
      // A watch ends while the page is hidden, so what happened meanwhile is not known.
      return ms > 2 * INTERVAL_MS ? null : ((totals?.[name] ?? 0) * 1000) / ms;
    });
  return (
    <div className="charts">
      <Chart
        title="Requests"
        times={times}
        format={(value) => `${number(value)}/s`}
        series={[
          { name: "All", tone: "accent", values: rate("requests") },
          { name: "Errors", tone: "bad", values: rate("errors") },
        ]}
      />
      <Chart
        title="Throughput"
        times={times}
        format={(value) => `${bytes(value)}/s`}
        series={[{ name: "In and out", tone: "accent", values: rate("bytes") }]}
      />
      {(error || warning) && <Notice tone="neutral">Incomplete: {error?.message ?? warning}</Notice>}
    </div>
  );
}
