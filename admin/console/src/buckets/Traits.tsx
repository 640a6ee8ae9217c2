import { href } from "../lib/route";
import { useSession } from "../session/session";
import { Clones } from "../snapshots/Clones";
import { Badge, Notice, type Tone } from "../ui/status";

const TRAITS: Record<string, [label: string, tone: Tone]> = {
  public: ["Public", "warn"],
  website: ["Website", "accent"],
  versioned: ["Versioned", "accent"],
  locked: ["Object lock", "accent"],
  encrypted: ["Encrypts uploads", "accent"],
  replicated: ["Replicated", "accent"],
  "has-replicas": ["Holds replicas", "accent"],
  "sends-events": ["Sends events", "accent"],
  importing: ["Being imported", "info"],
  cloning: ["Being cloned", "info"],
  "read-only": ["Read-only here", "info"],
};

/** What is special about a bucket, as far as the user may read its settings. */
export function Traits({ traits = [] }: { traits?: string[] }) {
  return traits.map((name) => {
    const [label, tone] = TRAITS[name] ?? [name, "neutral"];
    return (
      <Badge key={name} tone={tone}>
        {label}
      </Badge>
    );
  });
}

/** Says why a bucket takes no writes. */
export function ClosedNotice({ bucket, traits = [] }: { bucket: string; traits?: string[] }) {
  const isOperator = useSession().can("ReadCluster");
  const notice = (why: string, label: string, path: string[]) => (
    <Notice tone="info">
      <p>
        {why} {isOperator && <a href={href(path)}>{label}</a>}
      </p>
    </Notice>
  );
  if (traits.includes("cloning"))
    return isOperator ? (
      <Clones bucket={bucket} />
    ) : (
      <Notice tone="info">This bucket is read-only until it has all objects of its snapshot.</Notice>
    );
  if (traits.includes("importing"))
    return notice("This bucket is read-only until its import is finished.", "Go to the import", ["imports"]);
  if (traits.includes("read-only"))
    return notice("Another site takes this bucket’s writes.", "Go to its replication", ["replication", bucket]);
  return null;
}
