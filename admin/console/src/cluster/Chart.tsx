import { type PointerEvent, useState } from "react";
import type { Tone } from "../ui/status";

/** `null` leaves a gap: without requests there is no latency. */
interface Series {
  name: string;
  tone: Tone;
  values: (number | null)[];
}

/** Lines from zero to their peak. The figures show the newest sample, or the one under the pointer. */
export function Chart({
  title,
  times,
  series,
  format,
}: {
  title: string;
  times: number[];
  series: Series[];
  format: (value: number) => string;
}) {
  const [pointed, setPointed] = useState<number>();
  const last = times.length - 1;
  const peak = Math.max(0, ...series.flatMap(({ values }) => values.map(Number)));
  const point = (value: number | null, index: number) =>
    `${index},${(100 - (100 * (value ?? 0)) / (peak || 1)).toFixed(1)}`;
  const line = ({ values }: Series) =>
    values
      .map((value, index) =>
        value === null ? "" : `${typeof values[index - 1] === "number" ? "L" : "M"}${point(value, index)}h0`,
      )
      .join("");
  function track({ currentTarget, clientX }: PointerEvent) {
    const { left, width } = currentTarget.getBoundingClientRect();
    setPointed(Math.round(((clientX - left) / width) * last));
  }
  const time = pointed === undefined ? undefined : times[pointed];
  return (
    <div className="card chart stack tight">
      <div className="row spread">
        <h3>{title}</h3>
        <small>{time ? new Date(time).toLocaleTimeString() : `Peak ${format(peak)}`}</small>
      </div>
      <svg
        role="img"
        aria-label={`${title} over time`}
        viewBox={`0 0 ${Math.max(last, 1)} 100`}
        preserveAspectRatio="none"
        onPointerMove={track}
        onPointerLeave={() => setPointed(undefined)}
      >
        {series.map((one) => (
          <g key={one.name} data-tone={one.tone}>
            <path className="area" d={`M0,100 ${one.values.map(point).join(" ")}V100`} />
            <path d={line(one)} />
          </g>
        ))}
        {time && <path data-tone="neutral" d={`M${pointed},0V100`} />}
      </svg>
      <div className="row nowrap">
        {series.map(({ name, tone, values }) => {
          const value = values[pointed ?? last];
          return (
            <div key={name} className="grow">
              <small className="legend" data-tone={tone}>
                {name}
              </small>
              <strong>{typeof value === "number" ? format(value) : "–"}</strong>
            </div>
          );
        })}
      </div>
    </div>
  );
}
