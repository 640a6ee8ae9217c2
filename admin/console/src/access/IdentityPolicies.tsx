import { useQuery } from "@tanstack/react-query";
import { Plus, ScrollText, X } from "lucide-react";
import { useId } from "react";
import { href } from "../lib/route";
import { EXAMPLE_POLICY, policyOf } from "../policy/documents";
import { PolicyEditor } from "../policy/PolicyEditor";
import { text } from "../s3/xml";
import { ActionMenu, Button, IconButton } from "../ui/Button";
import { confirmAction, FormDialog, openDialog } from "../ui/Dialog";
import { Field, type Option, Select } from "../ui/fields";
import { Card, NameLink } from "../ui/layout";
import { Loaded } from "../ui/states";
import { type Identity, iam, nameParameter, putInline, useIamList } from "./iam";
import { MemberList } from "./MemberList";

export function AttachedPolicies({ identity }: { identity: Identity }) {
  const own = nameParameter(identity);
  const attached = useIamList(`ListAttached${identity.kind}Policies`, own);
  const detach = (name: string, PolicyArn: string) =>
    confirmAction({
      title: `Detach ${name}?`,
      submit: "Detach",
      effect: `What it allows and denies no longer applies to ${identity.name}.`,
      onSubmit: () => iam(`Detach${identity.kind}Policy`, { ...own, PolicyArn }),
    });
  return (
    <Card
      title="Attached policies"
      actions={
        <Button icon={Plus} onPress={() => openDialog(<Attach identity={identity} />)}>
          Attach
        </Button>
      }
    >
      <MemberList query={attached}>
        {(policy) => {
          const [name, arn] = [text(policy, "PolicyName"), text(policy, "PolicyArn")];
          return (
            <>
              <NameLink icon={ScrollText} name={name} to={href(["policies", arn])} />
              <IconButton icon={X} label={`Detach ${name}`} onPress={() => detach(name, arn)} />
            </>
          );
        }}
      </MemberList>
    </Card>
  );
}

function Attach({ identity }: { identity: Identity }) {
  const policies = useIamList("ListPolicies");
  return (
    <FormDialog
      title="Attach a policy"
      submit="Attach"
      isDisabled={!policies.data}
      onSubmit={(values) =>
        iam(`Attach${identity.kind}Policy`, { ...nameParameter(identity), PolicyArn: values.text("arn") })
      }
    >
      <Loaded query={policies}>
        {(members) => (
          <Select
            label="Policy"
            name="arn"
            required
            options={[
              ["", "Choose…"],
              ...members.map((policy): Option => [text(policy, "Arn"), text(policy, "PolicyName")]),
            ]}
          />
        )}
      </Loaded>
    </FormDialog>
  );
}

const OWN_KEYS = policyOf({
  Effect: "Allow",
  Action: ["iam:CreateAccessKey", "iam:DeleteAccessKey", "iam:ListAccessKeys"],
  Resource: `arn:aws:iam::*:user/\${aws:username}`,
});

export function InlinePolicies({ identity }: { identity: Identity }) {
  const own = nameParameter(identity);
  const inline = useIamList(`List${identity.kind}Policies`, own);
  const add = (name = "", document = EXAMPLE_POLICY) =>
    openDialog(
      <FormDialog
        title="Add an inline policy"
        submit="Save"
        onSubmit={(values) => putInline(identity, values.text("name"), values.text("document"), "")}
      >
        <Field label="Name" name="name" defaultValue={name} isRequired autoFocus />
        <PolicyEditor kind="identity" initial={document} />
      </FormDialog>,
    );
  const remove = (PolicyName: string) =>
    confirmAction({
      title: `Delete ${PolicyName}?`,
      submit: "Delete policy",
      effect: `The document will be lost, and no longer applies to ${identity.name}.`,
      onSubmit: () => iam(`Delete${identity.kind}Policy`, { ...own, PolicyName }),
    });
  return (
    <Card
      title="Inline policies"
      actions={
        <>
          {identity.kind !== "Role" && <Button onPress={() => add("own-keys", OWN_KEYS)}>Allow own keys</Button>}
          <Button icon={Plus} onPress={() => add()}>
            Add
          </Button>
        </>
      }
    >
      <MemberList query={inline}>
        {({ textContent: name }) => (
          <>
            <bdi>{name}</bdi>
            <ActionMenu
              label={`Actions for ${name}`}
              actions={{
                Edit: () => openDialog(<EditInline identity={identity} name={name} />),
                Delete: () => remove(name),
              }}
            />
          </>
        )}
      </MemberList>
    </Card>
  );
}

function EditInline({ identity, name }: { identity: Identity; name: string }) {
  // A reload must not change the document that the edit began with.
  const policy = useQuery({
    queryKey: ["inline-policy", useId()],
    queryFn: () => iam(`Get${identity.kind}Policy`, { ...nameParameter(identity), PolicyName: name }),
    staleTime: "static",
  });
  const document = decodeURIComponent(text(policy.data ?? null, "PolicyDocument"));
  return (
    <FormDialog
      title={name}
      submit="Save"
      isDisabled={!policy.data}
      onSubmit={(values) => putInline(identity, name, values.text("document"), document)}
    >
      <Loaded query={policy}>{() => <PolicyEditor kind="identity" initial={document} />}</Loaded>
    </FormDialog>
  );
}
