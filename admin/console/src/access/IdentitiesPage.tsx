import { IdCard, Plus, User, Users } from "lucide-react";
import { useRef, useState } from "react";
import { getPermissions } from "../buckets/permissions";
import { dateTime } from "../lib/format";
import { oneBucketPolicy, policyOf } from "../policy/documents";
import { PolicyEditor } from "../policy/PolicyEditor";
import { text } from "../s3/xml";
import { BucketField } from "../services/fields";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field, Select } from "../ui/fields";
import { NameLink, Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { FilteredTable } from "../ui/Table";
import { iam, identityHref, type Kind, nameParameter, putInline, useIamList, useIdentities } from "./iam";
import { PersonBadge } from "./people";
import { createUserKey } from "./UserKeys";

const KINDS = {
  User: { icon: User, summary: "People and programs, each with their own keys and policies." },
  Group: { icon: Users, summary: "A group gives its policies to all its users." },
  Role: { icon: IdCard, summary: "Temporary access, for single sign-on and for other accounts." },
};

export function IdentitiesPage({ kind }: { kind: Kind }) {
  const list = useIamList(`List${kind}s`);
  const { icon, summary } = KINDS[kind];
  const noun = kind.toLowerCase();
  const nameOf = (member: Element) => text(member, `${kind}Name`);
  const { users = [], groups = [] } = useIdentities() ?? {};
  const people = new Map(users.filter((it) => it.person).map((it) => [it.name, it.person]));
  const links = new Map(groups.filter((it) => it.links.length > 0).map((it) => [it.name, it.links.join("; ")]));
  return (
    <Page
      title={`${kind}s`}
      summary={summary}
      actions={
        <Button icon={Plus} variant="primary" onPress={() => openDialog(<CreateIdentity kind={kind} />)}>
          Create {noun}
        </Button>
      }
    >
      <Loaded query={list}>
        {(rows) => (
          <FilteredTable
            label={`${kind}s`}
            rows={rows}
            rowKey={(row) => `${nameOf(row)} ${(kind === "User" && people.get(nameOf(row))?.login) || ""}`}
            empty={
              <Empty icon={icon} title={`No ${noun}s yet`}>
                Create a {noun}, and choose what it may do.
              </Empty>
            }
            columns={[
              {
                title: "Name",
                cell: (row) => <NameLink icon={icon} name={nameOf(row)} to={identityHref(kind, nameOf(row))} />,
              },
              kind === "User" &&
                people.size > 0 && { title: "Person", cell: (row) => <PersonBadge person={people.get(nameOf(row))} /> },
              kind === "Group" &&
                links.size > 0 && {
                  title: "Links",
                  isWideOnly: true,
                  cell: (row) => <bdi>{links.get(nameOf(row))}</bdi>,
                },
              {
                title: "ARN",
                isWideOnly: true,
                cell: (row) => (
                  <code className="muted">
                    <bdi>{text(row, "Arn")}</bdi>
                  </code>
                ),
              },
              {
                title: "Created",
                kind: "number",
                isWideOnly: true,
                cell: (row) => <span className="muted">{dateTime(text(row, "CreateDate"))}</span>,
              },
            ]}
          />
        )}
      </Loaded>
    </Page>
  );
}

/** A wildcard in the name would grant more than one bucket. */
const checkBucket = (text: string) => (/^[\w.-]+$/.test(text.trim()) ? null : "Enter the name of one bucket.");

function CreateIdentity({ kind }: { kind: Kind }) {
  const { account } = useSession();
  const [policy, setPolicy] = useState("");
  const isOneBucket = policy === "read-one" || policy === "write-one";
  // If a later step fails, the next attempt continues with the identity that exists.
  const created = useRef<string>(null);
  async function create(values: FormValues) {
    const [name, bucket] = [values.text("name").trim(), values.text("bucket").trim()];
    const own = nameParameter({ kind, name });
    // This fails for a bucket that does not exist.
    if (isOneBucket) await getPermissions(bucket);
    if (created.current !== name)
      await iam(`Create${kind}`, { ...own, AssumeRolePolicyDocument: values.text("document") || undefined });
    created.current = name;
    if (isOneBucket) await putInline({ kind, name }, "one-bucket", oneBucketPolicy(bucket, policy === "write-one"));
    else if (policy) await iam(`Attach${kind}Policy`, { ...own, PolicyArn: `arn:aws:iam::aws:policy/${policy}` });
    if (values.has("key")) await createUserKey(name);
  }
  return (
    <FormDialog title={`Create a ${kind.toLowerCase()}`} submit="Create" onSubmit={create}>
      <Field label="Name" name="name" isRequired autoFocus hint="Letters, digits and + = , . @ _ -" />
      <Select
        label="Permissions"
        value={policy}
        onChange={(event) => setPolicy(event.target.value)}
        hint="You can add finer policies afterwards."
        options={[
          ["", "None yet"],
          ["read-one", "Read one bucket"],
          ["write-one", "Read and write one bucket"],
          ["AmazonS3ReadOnlyAccess", "Read all buckets"],
          ["AmazonS3FullAccess", "Full access to all buckets"],
          ["AdministratorAccess", "Administer this account"],
        ]}
      />
      {isOneBucket && <BucketField validate={checkBucket} />}
      {kind === "User" && (
        <Checkbox name="key" label="Create an access key" hint="The user needs one to sign in." defaultChecked />
      )}
      {kind === "Role" && (
        <PolicyEditor
          kind="trust"
          initial={policyOf({
            Effect: "Allow",
            Principal: { AWS: `arn:aws:iam::${account}:root` },
            Action: "sts:AssumeRole",
          })}
        />
      )}
    </FormDialog>
  );
}
