import { BLOCKS, publicAccessBlock, replaceSetting, useSetting } from "../s3/settings";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import { Checkbox } from "../ui/fields";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { usePermissions } from "./permissions";

const WORDS = {
  BlockPublicPolicy: ["Refuse public policies", "A policy that is already stored still applies."],
  RestrictPublicBuckets: ["Restrict a public policy", "While the policy is public, only this account has access."],
  BlockPublicAcls: ["Refuse public ACLs", "ACLs that are already stored still apply."],
  IgnorePublicAcls: ["Ignore public ACLs", "Those of the bucket and of its objects give no access."],
} as const;

export function PublicAccessBlockCard({ bucket }: { bucket: string }) {
  const mayEdit = usePermissions(bucket)("PutBucketPublicAccessBlock");
  const setting = useSetting(publicAccessBlock, bucket);
  const edit = () =>
    openDialog(
      <FormDialog
        title="Public access block"
        submit="Save"
        onSubmit={(values) =>
          replaceSetting(publicAccessBlock, bucket, setting.data, values.getAll("block").map(String))
        }
      >
        {BLOCKS.map((name) => (
          <Checkbox
            key={name}
            name="block"
            value={name}
            label={WORDS[name][0]}
            hint={WORDS[name][1]}
            defaultChecked={setting.data?.includes(name)}
          />
        ))}
      </FormDialog>,
    );
  return (
    <Card
      title="Public access block"
      summary="Keeps the bucket from becoming public by mistake."
      actions={mayEdit && setting.data && <Button onPress={edit}>Edit</Button>}
    >
      <Loaded query={setting}>
        {(blocks) => (
          <div className="row">
            {blocks.length === 0 && <Badge>Off</Badge>}
            {BLOCKS.filter((name) => blocks.includes(name)).map((name) => (
              <Badge key={name} tone="good">
                {WORDS[name][0]}
              </Badge>
            ))}
          </div>
        )}
      </Loaded>
    </Card>
  );
}
