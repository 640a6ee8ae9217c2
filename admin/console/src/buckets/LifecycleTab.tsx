import { Hourglass } from "lucide-react";
import { bytes, capitalize, count } from "../lib/format";
import { type LifecycleRule, lifecycle } from "../s3/lifecycle";
import { useSetting } from "../s3/settings";
import { Card } from "../ui/layout";
import { Empty } from "../ui/states";
import { Badge } from "../ui/status";
import { EditLifecycleRule } from "./EditLifecycleRule";
import { LifecyclePreview } from "./LifecyclePreview";
import { RulesCard } from "./RulesCard";

export function LifecycleTab({ bucket }: { bucket: string }) {
  const setting = useSetting(lifecycle, bucket);
  return (
    <>
      <RulesCard
        bucket={bucket}
        setting={lifecycle}
        title="Lifecycle rules"
        summary="Delete objects, older versions and unfinished uploads as they age, or move data to a tier."
        label="Rules"
        empty={
          <Empty icon={Hourglass} title="No lifecycle rules">
            Everything stays until someone deletes it.
          </Empty>
        }
        columns={[
          { title: "Rule", cell: heading },
          { title: "Applies to", cell: (rule) => <bdi>{scope(rule)}</bdi> },
          { title: "Deletes", cell: effect },
          Boolean(setting.data?.some(moves)) && { title: "Moves", cell: moves },
        ]}
        Editor={({ rule }) => <EditLifecycleRule bucket={bucket} stored={rule} />}
        nameOf={({ id }) => id}
        lossOf={({ id }) => `The rule ${id} no longer applies. What it has deleted or moved does not come back.`}
      />
      {setting.data?.some((rule) => rule.isEnabled) && (
        <Card title="Preview" summary="What these rules will delete or move, of what is stored now.">
          <LifecyclePreview bucket={bucket} />
        </Card>
      )}
    </>
  );
}

const heading = ({ id, isEnabled }: LifecycleRule) => (
  <>
    <bdi>{id}</bdi> {!isEnabled && <Badge>Disabled</Badge>}
  </>
);

function scope({ prefix, tags, sizeAbove, sizeBelow }: LifecycleRule): string {
  return (
    [
      prefix && `${prefix}…`,
      ...tags.map((tag) => tag.join("=")),
      sizeAbove && `over ${bytes(Number(sizeAbove))}`,
      sizeBelow && `under ${bytes(Number(sizeBelow))}`,
    ]
      .filter(Boolean)
      .join(", ") || "All objects"
  );
}

function effect(rule: LifecycleRule): string {
  const after = (what: string, days: string) => days && `${what} after ${count(Number(days), "day")}`;
  const parts = [
    after("objects", rule.expireDays),
    rule.expireDate && `objects from ${rule.expireDate}`,
    after("older versions", rule.olderDays),
    rule.olderKept && `except the newest ${rule.olderKept}`,
    rule.removesMarkers && "lone delete markers",
    after("unfinished uploads", rule.abortDays),
  ];
  return capitalize(parts.filter(Boolean).join(", "));
}

function moves({ transitions }: LifecycleRule): string {
  const parts = transitions.map((it) => {
    const days = Number(it.Days || it.NoncurrentDays);
    const when = it.Date ? `from ${it.Date.slice(0, 10)}` : `after ${count(days, "day")}`;
    const kept = it.NewerNoncurrentVersions && ` except the newest ${it.NewerNoncurrentVersions}`;
    return `${it.NoncurrentDays ? "older versions" : "objects"} to ${it.StorageClass} ${when}${kept}`;
  });
  return capitalize(parts.join(", "));
}
