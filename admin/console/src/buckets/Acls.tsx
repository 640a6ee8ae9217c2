// Access control lists: whether a bucket has them, and those of the bucket and of its objects.

import { useQuery } from "@tanstack/react-query";
import { type Shown, shown } from "../api/shown";
import { type ObjectRef, s3, s3Xml } from "../s3/request";
import { ifSameDocument, ifSameGeneration, ownership, replaceSetting, useSetting } from "../s3/settings";
import { all, text } from "../s3/xml";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import { Select } from "../ui/fields";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Badge, Notice } from "../ui/status";
import { usePermissions } from "./permissions";

const OWNERSHIPS: Record<string, string> = {
  BucketOwnerEnforced: "ACLs are off: only policies give access",
  BucketOwnerPreferred: "ACLs are on, and uploaders can hand objects over",
  ObjectWriter: "ACLs are on, and uploaders own their objects",
};
const GROUPS: Record<string, string> = { AllUsers: "Everyone", AuthenticatedUsers: "Every account" };

export function OwnershipCard({ bucket }: { bucket: string }) {
  const setting = useSetting(ownership, bucket);
  const mayEdit = usePermissions(bucket)("PutBucketOwnershipControls");
  const edit = () =>
    openDialog(
      <FormDialog
        title="Object ownership"
        submit="Save"
        onSubmit={(values) => replaceSetting(ownership, bucket, setting.data, values.text("it"))}
      >
        <Select
          label="Ownership"
          name="it"
          options={Object.entries(OWNERSHIPS)}
          defaultValue={setting.data}
          hint="Turning ACLs on again also revives those that objects had, public ones included."
        />
      </FormDialog>,
    );
  return (
    <Card title="Object ownership" actions={mayEdit && setting.data && <Button onPress={edit}>Edit</Button>}>
      <Loaded query={setting}>{(value) => <p>{OWNERSHIPS[value] ?? value}.</p>}</Loaded>
    </Card>
  );
}

/** The ACL of the bucket, or of one of its objects. It shows only where ACLs are on. */
export function AclCard({ bucket, object }: { bucket: string; object?: ObjectRef }) {
  const target = object ?? { bucket };
  const name = object ? `Object${object.version ? "Version" : ""}Acl` : "BucketAcl";
  const query = { acl: "" };
  const may = usePermissions(bucket, object?.key);
  const mode = useSetting(ownership, bucket).data;
  const isShown = Boolean(mode) && mode !== "BucketOwnerEnforced" && may(`Get${name}`);
  const grants = useQuery({
    queryKey: ["acl", target],
    enabled: isShown,
    queryFn: async () =>
      all(await s3Xml("GET", `Get${name}`, target, { query }), "Grant").map((grant) => ({
        group: GROUPS[text(grant, "URI").split("/").at(-1) ?? ""],
        who: text(grant, "ID, URI"),
        what: text(grant, "Permission").toLowerCase().replace("_acp", " the ACL").replace("_", " "),
      })),
  });
  if (!isShown) return null;
  async function save(guard: Shown, acl: string) {
    const condition = await (object ? ifSameDocument(`Get${name}`, object, "acl") : ifSameGeneration(bucket));
    await guard(() => s3("PUT", `Put${name}`, target, { query, headers: { ...condition, "x-amz-acl": acl } }));
  }
  const replace = (guard: Shown) =>
    openDialog(
      <FormDialog title="Replace the ACL" submit="Replace" onSubmit={(values) => save(guard, values.text("acl"))}>
        <Notice tone="warn">All present grants are lost.</Notice>
        <Select
          label="Access"
          name="acl"
          options={[
            ["private", "Only the owner"],
            ["public-read", object ? "Everyone can download it" : "Everyone can list its objects"],
          ]}
        />
      </FormDialog>,
    );
  const open = () => replace(shown(["acl", target]));
  return (
    <Card title="Access control list" actions={may(`Put${name}`) && <Button onPress={open}>Replace</Button>}>
      <Loaded query={grants}>
        {(list) => (
          <div className="row">
            {list.map(({ group, who, what }) => (
              <Badge key={who + what} tone={group ? "warn" : "neutral"}>
                {group ?? who}: {what}
              </Badge>
            ))}
          </div>
        )}
      </Loaded>
    </Card>
  );
}
