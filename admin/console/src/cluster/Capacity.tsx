import type { Received } from "../api/admin";
import { bytes, count } from "../lib/format";
import { Table } from "../ui/Table";

function canFail({ disks, nodes, zones, partitions_unavailable }: Received<"FaultTolerance">) {
  if (partitions_unavailable > 0) return `No margin: ${count(partitions_unavailable, "partition")} unavailable`;
  if (disks === 0) return "No margin: one failed disk can make objects unreadable";
  const domains = [count(disks, "disk"), nodes > 0 && count(nodes, "node"), zones > 0 && count(zones, "zone")];
  return domains.filter(Boolean).join(" or ");
}

/** An object needs both its body and its name, so it survives only what both do. */
const least = (body: Received<"FaultTolerance">, name: Received<"FaultTolerance">) => ({
  disks: Math.min(body.disks, name.disks),
  nodes: Math.min(body.nodes, name.nodes),
  zones: Math.min(body.zones, name.zones),
  partitions_unavailable: Math.max(body.partitions_unavailable, name.partitions_unavailable),
});

const room = (size: number | null) => (size === null ? "Unknown" : bytes(size));

/** A plan knows only what would fit on empty disks. The status knows their free space. */
export function CapacityTable({ capacity, isPlanned }: { capacity: Received<"CapacityState">; isPlanned?: boolean }) {
  const bodies = capacity.bodies.map((storage) => ({
    name: storage.class === "STANDARD" ? "Objects" : `Objects in ${storage.class}`,
    scheme: storage.code ? `Code ${storage.code}` : count(storage.members, "replica"),
    room: storage.is_current ? room(isPlanned ? storage.usable_bytes : storage.free_bytes) : "Earlier objects only",
    tolerance: least(storage.can_fail, capacity.rows),
  }));
  const rows = [...bodies, { name: "Names and small objects", scheme: "Replicas", room: "", tolerance: capacity.rows }];
  return (
    <>
      <Table
        label="Capacity"
        rows={rows}
        rowKey={(row) => String(rows.indexOf(row))}
        columns={[
          { title: "Data", cell: (row) => row.name },
          { title: "Stored as", cell: (row) => row.scheme },
          { title: "Can fail", cell: (row) => canFail(row.tolerance) },
          { title: isPlanned ? "Room in all" : "Room left", kind: "number", cell: (row) => row.room },
        ]}
      />
      {isPlanned && <small>This holds once the change is done, with all nodes up.</small>}
      {capacity.shared_hardware && <p>{capacity.shared_hardware}</p>}
    </>
  );
}
