import { useQuery } from "@tanstack/react-query";
import { Trash2 } from "lucide-react";
import { href, navigate } from "../lib/route";
import { indent } from "../policy/indent";
import { PolicyForm } from "../policy/PolicyForm";
import { text } from "../s3/xml";
import { Button } from "../ui/Button";
import { confirmAction } from "../ui/Dialog";
import { Card, Page } from "../ui/layout";
import { Snippet } from "../ui/Snippet";
import { Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { iam, identityHref, useIamList } from "./iam";
import { MemberList } from "./MemberList";

export const isBuiltIn = (arn: string) => arn.startsWith("arn:aws:iam::aws:");

export function PolicyPage({ arn }: { arn: string }) {
  const name = arn.slice(arn.lastIndexOf("/") + 1);
  const policy = useQuery({ queryKey: ["policy", arn], queryFn: () => getDocument(arn) });
  const holders = useIamList("ListEntitiesForPolicy", { PolicyArn: arn });
  const isAttached = Boolean(holders.data?.length);
  const save = (PolicyDocument: string, Replaces: string) =>
    iam("CreatePolicyVersion", { PolicyArn: arn, PolicyDocument, Replaces, SetAsDefault: "true", Force: "true" });
  const remove = () =>
    confirmAction({
      title: `Delete ${name}?`,
      submit: "Delete policy",
      isDisabled: isAttached,
      effect: isAttached
        ? "Detach it from all users, groups and roles first."
        : "The document and its earlier versions will be lost.",
      onSubmit: () => iam("DeletePolicy", { PolicyArn: arn, Force: "true" }).then(() => navigate(href(["policies"]))),
    });
  return (
    <Page
      title={name}
      summary={arn}
      parents={[["Policies", href(["policies"])]]}
      actions={
        policy.data &&
        !isBuiltIn(arn) && (
          <Button icon={Trash2} variant="danger" onPress={remove}>
            Delete policy
          </Button>
        )
      }
    >
      <Loaded query={policy}>
        {(document) => (
          <>
            <Card
              title="Permissions"
              summary={
                isBuiltIn(arn)
                  ? "Built-in policies cannot be changed."
                  : "Saving adds a version. The last five are kept."
              }
            >
              {isBuiltIn(arn) ? (
                <Snippet label="policy" text={indent(document)} />
              ) : (
                <PolicyForm kind="identity" initial={document} onSave={save} />
              )}
            </Card>
            <Card title="Attached to">
              <MemberList query={holders}>{holder}</MemberList>
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}

function holder(member: Element) {
  const kind = (["Group", "Role"] as const).find((kind) => text(member, `${kind}Name`)) ?? "User";
  const name = text(member, `${kind}Name`);
  return (
    <>
      <a href={identityHref(kind, name)}>{name}</a>
      <Badge>{kind}</Badge>
    </>
  );
}

async function getDocument(PolicyArn: string) {
  const VersionId = text(await iam("GetPolicy", { PolicyArn }), "DefaultVersionId");
  return decodeURIComponent(text(await iam("GetPolicyVersion", { PolicyArn, VersionId }), "Document"));
}
