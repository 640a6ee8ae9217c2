import { useQuery } from "@tanstack/react-query";
import { pretty, statementsOf, withPublicRead, withStatements } from "../policy/documents";
import { PolicyEditor, validatePolicy } from "../policy/PolicyEditor";
import { policy, useIsPublic, useSetting } from "../s3/settings";
import { Button } from "../ui/Button";
import { confirmAction, FormDialog, openDialog } from "../ui/Dialog";
import { Form } from "../ui/Form";
import { Field, TypeToConfirm } from "../ui/fields";
import { Card } from "../ui/layout";
import { Snippet } from "../ui/Snippet";
import { Loaded } from "../ui/states";
import { Notice } from "../ui/status";

export function PolicyTab({ bucket }: { bucket: string }) {
  const setting = useSetting(policy, bucket);
  const status = useIsPublic(bucket);
  const remove = () =>
    confirmAction({
      title: "Delete the policy?",
      submit: "Delete policy",
      effect: "The document will be lost. What it allows and what it denies no longer apply.",
      onSubmit: () => policy.put(bucket, ""),
    });
  async function save(document: string) {
    if (!document.trim()) throw new Error("The document is empty.");
    await policy.put(bucket, document);
  }
  return (
    <>
      <Loaded query={status}>
        {(isPublic) =>
          isPublic ? (
            <Card
              title="This bucket is public"
              summary="Its policy or ACL gives access to anyone who can reach the server."
              actions={<Button onPress={() => openDialog(<MakePrivate bucket={bucket} />)}>Make private</Button>}
            />
          ) : (
            <Card
              title="This bucket is private"
              summary="Neither its policy nor its ACL gives access to everyone."
              actions={
                <Button variant="danger" onPress={() => openDialog(<MakePublic bucket={bucket} />)}>
                  Make public
                </Button>
              }
            />
          )
        }
      </Loaded>
      <Card
        title="Bucket policy"
        summary="Who may do what in this bucket, in AWS’s policy language."
        actions={
          setting.data && (
            <Button variant="danger" onPress={remove}>
              Delete policy
            </Button>
          )
        }
      >
        <Loaded query={setting}>
          {(document) => (
            <Form submit="Save policy" done="Policy saved" onSubmit={(values) => save(values.text("document"))}>
              <PolicyEditor key={document} kind="bucket" bucket={bucket} initial={document} />
            </Form>
          )}
        </Loaded>
      </Card>
    </>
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
  if (removed.length === 0)
    throw new Error(
      "No statement of the policy is public. To remove a public ACL, run `aws s3api put-bucket-acl --acl private`.",
    );
  return {
    removed,
    rest: withStatements(
      document,
      statements.filter((statement) => !removed.includes(statement)),
    ),
  };
}

function MakePrivate({ bucket }: { bucket: string }) {
  const split = useQuery({ queryKey: ["public-statements", bucket], gcTime: 0, queryFn: () => splitPolicy(bucket) });
  return (
    <FormDialog
      title={`Make ${bucket} private?`}
      submit="Make private"
      isDisabled={!split.data}
      onSubmit={async () => policy.put(bucket, (await splitPolicy(bucket)).rest)}
    >
      <Loaded query={split}>
        {({ removed }) => (
          <>
            <p>Public links stop working. The policy loses these statements:</p>
            <Snippet label="statements" text={pretty(removed)} />
          </>
        )}
      </Loaded>
    </FormDialog>
  );
}
