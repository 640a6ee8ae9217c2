import { PolicyForm } from "../policy/PolicyForm";
import { policy, replaceSetting, useSetting } from "../s3/settings";
import { Button } from "../ui/Button";
import { confirmAction } from "../ui/Dialog";
import { Card } from "../ui/layout";
import { Snippet } from "../ui/Snippet";
import { Loaded } from "../ui/states";
import { AclCard, OwnershipCard } from "./Acls";
import { PublicAccess } from "./PublicAccess";
import { PublicAccessBlockCard } from "./PublicAccessBlockCard";
import { usePermissions } from "./permissions";

export function PolicyTab({ bucket }: { bucket: string }) {
  const may = usePermissions(bucket);
  const setting = useSetting(policy, bucket);
  const remove = () =>
    confirmAction({
      title: "Delete the policy?",
      submit: "Delete policy",
      effect: "The document will be lost. What it allows and what it denies no longer apply.",
      onSubmit: () => replaceSetting(policy, bucket, setting.data, ""),
    });
  async function save(document: string, seen: string) {
    if (!document.trim()) throw new Error("The document is empty.");
    await replaceSetting(policy, bucket, seen, document);
  }
  return (
    <>
      <PublicAccess bucket={bucket} />
      <Card
        title="Bucket policy"
        summary="Who may do what in this bucket, in AWS’s policy language."
        actions={
          may("DeleteBucketPolicy") &&
          setting.data && (
            <Button variant="danger" onPress={remove}>
              Delete policy
            </Button>
          )
        }
      >
        <Loaded query={setting}>
          {(document) =>
            !may("PutBucketPolicy") ? (
              <Snippet label="policy" text={document || "No policy."} />
            ) : (
              <PolicyForm kind="bucket" bucket={bucket} initial={document} onSave={save} />
            )
          }
        </Loaded>
      </Card>
      <PublicAccessBlockCard bucket={bucket} />
      <div className="columns even">
        <OwnershipCard bucket={bucket} />
        <AclCard bucket={bucket} />
      </div>
    </>
  );
}
