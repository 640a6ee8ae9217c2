import { Hourglass, Plus } from "lucide-react";
import { bytes, capitalize, count } from "../lib/format";
import { type LifecycleRule, lifecycle } from "../s3/lifecycle";
import { changeRule, useSetting } from "../s3/settings";
import { ActionMenu, Button } from "../ui/Button";
import { confirmAction, openDialog } from "../ui/Dialog";
import { Card } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { Table } from "../ui/Table";
import { EditLifecycleRule } from "./EditLifecycleRule";
import { LifecyclePreview } from "./LifecyclePreview";
import { usePermissions } from "./permissions";

export function LifecycleTab({ bucket }: { bucket: string }) {
  const mayEdit = usePermissions(bucket)("PutLifecycleConfiguration");
  const setting = useSetting(lifecycle, bucket);
  const edit = (rule?: LifecycleRule) => openDialog(<EditLifecycleRule bucket={bucket} stored={rule} />);
  const remove = (rule: LifecycleRule) =>
    confirmAction({
      title: `Delete the rule ${rule.id}?`,
      submit: "Delete rule",
      effect: "It no longer applies. What it has deleted or moved does not come back.",
      onSubmit: () => changeRule(lifecycle, bucket, rule, undefined),
    });
  return (
    <>
      <Card
        title="Lifecycle rules"
        summary="Delete objects, older versions and unfinished uploads as they age, or move data to a tier."
        actions={
          mayEdit &&
          setting.data && (
            <Button icon={Plus} onPress={() => edit()}>
              Add rule
            </Button>
          )
        }
      >
        <Loaded query={setting}>
          {(rules) =>
            rules.length === 0 ? (
              <Empty icon={Hourglass} title="No lifecycle rules">
                Everything stays until someone deletes it.
              </Empty>
            ) : (
              <Table
                label="Rules"
                rows={rules}
                rowKey={({ id }) => id}
                columns={[
                  {
                    title: "Rule",
                    cell: ({ id, isEnabled }) => (
                      <>
                        <bdi>{id}</bdi> {!isEnabled && <Badge>Disabled</Badge>}
                      </>
                    ),
                  },
                  { title: "Applies to", cell: (rule) => <bdi>{scope(rule)}</bdi> },
                  { title: "Deletes", cell: effect },
                  ...(rules.some(moves) ? [{ title: "Moves", cell: moves }] : []),
                  mayEdit && {
                    title: "Actions",
                    kind: "controls",
                    cell: (rule) => (
                      <ActionMenu
                        label={`Actions for ${rule.id}`}
                        actions={{ Edit: () => edit(rule), Delete: () => remove(rule) }}
                      />
                    ),
                  },
                ]}
              />
            )
          }
        </Loaded>
      </Card>
      {setting.data?.some((rule) => rule.isEnabled) && (
        <Card title="Preview" summary="What these rules will delete or move, of what is stored now.">
          <LifecyclePreview bucket={bucket} />
        </Card>
      )}
    </>
  );
}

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
