import { useQuery } from "@tanstack/react-query";
import { Trash2 } from "lucide-react";
import { hasStatus } from "../api/error";
import { href, navigate } from "../lib/route";
import { indent } from "../policy/indent";
import { PolicyEditor } from "../policy/PolicyEditor";
import { text } from "../s3/xml";
import { Button } from "../ui/Button";
import { confirmAction } from "../ui/Dialog";
import { Form } from "../ui/Form";
import { Card, Page } from "../ui/layout";
import { Snippet } from "../ui/Snippet";
import { Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { iam, iamList, identityHref, useIamList } from "./iam";
import { MemberList } from "./MemberList";

export const isBuiltIn = (arn: string) => arn.startsWith("arn:aws:iam::aws:");

export function PolicyPage({ arn }: { arn: string }) {
  const name = arn.slice(arn.lastIndexOf("/") + 1);
  const policy = useQuery({ queryKey: ["policy", arn], queryFn: () => getDocument(arn) });
  const holders = useIamList("ListEntitiesForPolicy", { PolicyArn: arn });
  const isAttached = Boolean(holders.data?.length);
  const remove = () =>
    confirmAction({
      title: `Delete ${name}?`,
      submit: "Delete policy",
      isDisabled: isAttached,
      effect: isAttached
        ? "Detach it from all users, groups and roles first."
        : "The document and its earlier versions will be lost.",
      onSubmit: () => deletePolicy(arn).then(() => navigate(href(["policies"]))),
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
                <Form
                  submit="Save policy"
                  done="Policy saved"
                  onSubmit={(values) => putDocument(arn, values.text("document"))}
                >
                  <PolicyEditor key={document} kind="identity" initial={document} />
                </Form>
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

/** Oldest first. */
async function unusedVersions(PolicyArn: string) {
  const versions = await iamList("ListPolicyVersions", { PolicyArn });
  return versions
    .filter((version) => text(version, "IsDefaultVersion") !== "true")
    .map((version) => text(version, "VersionId"))
    .sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
}

async function putDocument(PolicyArn: string, PolicyDocument: string) {
  const create = () => iam("CreatePolicyVersion", { PolicyArn, PolicyDocument, SetAsDefault: "true" });
  try {
    await create();
  } catch (error) {
    const unused = hasStatus(error, 409) ? await unusedVersions(PolicyArn) : [];
    if (unused.length < 4) throw error;
    await iam("DeletePolicyVersion", { PolicyArn, VersionId: unused[0] });
    await create();
  }
}

async function deletePolicy(PolicyArn: string) {
  for (const VersionId of await unusedVersions(PolicyArn)) await iam("DeletePolicyVersion", { PolicyArn, VersionId });
  await iam("DeletePolicy", { PolicyArn });
}
