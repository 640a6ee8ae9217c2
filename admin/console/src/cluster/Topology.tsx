import { HardDrive, Server } from "lucide-react";
import { bytes } from "../lib/format";
import { href } from "../lib/route";
import { NameLink } from "../ui/layout";
import { Badge, Bar, fillTone } from "../ui/status";
import { type Disk, diskVerdict, type Node, nodeVerdict, presentDisks, type Status, sortedNodes } from "./health";

export function Topology({ status }: { status: Status }) {
  const zones = [...new Set(status.nodes.map(({ zone }) => zone))].sort();
  return (
    <section className="stack tight" aria-label="Zones, nodes and disks">
      <h2>Zones, nodes and disks</h2>
      <div className="zones">
        {zones.map((zone) => (
          <div key={zone} className="zone">
            {zone && <small>Zone {zone}</small>}
            <ul>
              {sortedNodes(status)
                .filter((node) => node.zone === zone)
                .map((node) => (
                  <NodeTile key={node.id} node={node} status={status} />
                ))}
            </ul>
          </div>
        ))}
      </div>
    </section>
  );
}

function NodeTile({ node, status }: { node: Node; status: Status }) {
  const [tone, label] = nodeVerdict(node);
  return (
    <li className="card stack" data-tone={tone} aria-label={node.name}>
      <div className="row spread">
        <NameLink icon={Server} name={node.name} to={href(["nodes"])} />
        <Badge tone={tone}>{label}</Badge>
      </div>
      {presentDisks(node).map((disk) => {
        const [tone, label] = diskVerdict(disk, node, status);
        return (
          <div key={disk.id} className="stack tight">
            <small className="row">
              <HardDrive />
              <code className="grow">{disk.id.slice(0, 8)}</code>
              {tone === "good" ? `${bytes(disk.live_bytes)} stored` : <Badge tone={tone}>{label}</Badge>}
            </small>
            <DiskFill disk={disk} />
          </div>
        );
      })}
    </li>
  );
}

/** The fill of the file system, which other programs may share. */
export function DiskFill({ disk: { total_bytes, free_bytes } }: { disk: Disk }) {
  const used = total_bytes - free_bytes;
  return (
    total_bytes > 0 && (
      <div className="stack tight">
        <Bar label="Disk space used" value={used} total={total_bytes} tone={fillTone(used, total_bytes)} />
        <small>
          {bytes(free_bytes)} free of {bytes(total_bytes)}
        </small>
      </div>
    )
  );
}
