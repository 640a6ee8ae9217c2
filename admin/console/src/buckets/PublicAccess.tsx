import { useQuery } from "@tanstack/react-query";
import { hasStatus } from "../api/error";
import { pretty, statementsOf, withPublicRead, withStatements } from "../policy/documents";
import { validatePolicy } from "../policy/PolicyEditor";
import { honoursPublicAcls, policy, publicAccessBlock, useIsPublic } from "../s3/settings";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field, TypeToConfirm } from "../ui/fields";
import { Card } from "../ui/layout";
import { Snippet } from "../ui/Snippet";
import { Loaded } from "../ui/states";
import { Notice } from "../ui/status";
import { usePermissions } from "./permissions";

/** Someone who may not read the settings cannot rule it out. */
function useMayHavePublicAcls(bucket: string) {
  return useQuery({
    queryKey: ["public-acls", bucket],
    queryFn: () => honoursPublicAcls(bucket).catch((error) => hasStatus(error, 403) || Promise.reject(error)),
  });
}

export function PublicAccess({ bucket }: { bucket: string }) {
  const mayEdit = usePermissions(bucket)("PutBucketPolicy");
  const status = useIsPublic(bucket);
  const acls = useMayHavePublicAcls(bucket);
  const makePrivate = mayEdit && (
    <Button onPress={() => openDialog(<MakePrivate bucket={bucket} />)}>Make private</Button>
  );
  const makePublic = mayEdit && (
    <Button variant="danger" onPress={() => openDialog(<MakePublic bucket={bucket} />)}>
      Make public
    </Button>
  );
  function card(isPublic: boolean, mayHavePublicAcls: boolean) {
    if (isPublic)
      return (
        <Card
          title="This bucket is public"
          summary="Its policy or ACL gives access to anyone who can reach the server."
          actions={makePrivate}
        />
      );
    if (mayHavePublicAcls)
      return (
        <Card
          title="Single objects may be public"
          summary="The bucket gives no access to everyone, but an object’s own ACL can."
          actions={
            <>
              {makePrivate}
              {makePublic}
            </>
          }
        />
      );
    return (
      <Card
        title="This bucket is private"
        summary="Neither its policy nor an ACL gives access to everyone."
        actions={makePublic}
      />
    );
  }
  return (
    <Loaded query={status}>
      {(isPublic) => <Loaded query={acls}>{(mayHavePublicAcls) => card(isPublic, mayHavePublicAcls)}</Loaded>}
    </Loaded>
  );
}

function MakePublic({ bucket }: { bucket: string }) {
  return (
    <FormDialog
      title={`Make ${bucket} public?`}
      submit="Make public"
      isDestructive
      onSubmit={async (values) =>
        policy.put(bucket, withPublicRead(await policy.get(bucket), bucket, values.text("prefix")))
      }
    >
      <Notice tone="warn">
        Anyone who can reach the server can then download these objects without signing in, including those that you add
        later. This does not let them list or change anything.
      </Notice>
      <Field label="Only keys that start with" name="prefix" placeholder="All objects" />
      <TypeToConfirm word={bucket} />
    </FormDialog>
  );
}

/** Asks the server which statements are public. One that is limited to a network is not, for example. */
async function splitPolicy(bucket: string) {
  const document = await policy.get(bucket);
  const statements = statementsOf(document);
  const checks = await Promise.all(
    statements.map((statement) =>
      validatePolicy({ kind: "bucket", bucket, document: withStatements(document, [statement]) }),
    ),
  );
  const removed = statements.filter((_, index) => checks[index]?.is_public);
  const kept = statements.filter((statement) => !removed.includes(statement));
  return { removed, rest: withStatements(document, kept) };
}

function MakePrivate({ bucket }: { bucket: string }) {
  const split = useQuery({ queryKey: ["public-statements", bucket], gcTime: 0, queryFn: () => splitPolicy(bucket) });
  const acls = useMayHavePublicAcls(bucket);
  async function save(values: FormValues) {
    const { removed, rest } = await splitPolicy(bucket);
    if (removed.length > 0) await policy.put(bucket, rest);
    if (values.has("acls"))
      await publicAccessBlock.put(bucket, [...(await publicAccessBlock.get(bucket)), "IgnorePublicAcls"]);
    else if (removed.length === 0)
      throw new Error(
        "No statement of the policy is public. To remove a public ACL, run `aws s3api put-bucket-acl --acl private`.",
      );
  }
  return (
    <FormDialog title={`Make ${bucket} private?`} submit="Make private" isDisabled={!split.data} onSubmit={save}>
      <Loaded query={split}>
        {({ removed }) =>
          removed.length > 0 && (
            <>
              <p>Public links stop working. The policy loses these statements:</p>
              <Snippet label="statements" text={pretty(removed)} />
            </>
          )
        }
      </Loaded>
      {acls.data && (
        <Checkbox
          name="acls"
          defaultChecked
          label="Ignore public ACLs"
          hint="Otherwise, objects whose own ACL is public stay public. This changes the bucket’s public access block."
        />
      )}
    </FormDialog>
  );
}
