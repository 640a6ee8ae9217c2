import { Trash2 } from "lucide-react";
import { duration } from "../lib/format";
import { navigate } from "../lib/route";
import { PolicyForm } from "../policy/PolicyForm";
import { text } from "../s3/xml";
import { Button } from "../ui/Button";
import { confirmAction } from "../ui/Dialog";
import { Card, Page } from "../ui/layout";
import { Loaded } from "../ui/states";
import { AttachedPolicies, InlinePolicies } from "./IdentityPolicies";
import { type Identity, iam, identityHref, nameParameter, useIam } from "./iam";
import { Membership } from "./Membership";
import { GroupLinks, PersonCard } from "./people";
import { UserKeys } from "./UserKeys";
import { UserSwitch } from "./UserSwitch";

const LOSSES = {
  User: "Its access keys, sessions and shared links stop working, and its inline policies will be lost. Its objects stay.",
  Group: "Its policies no longer apply to its users, and its inline policies will be lost. The users stay.",
  Role: "Its sessions end, and its trust policy and inline policies will be lost.",
};

export function IdentityPage({ identity }: { identity: Identity }) {
  const { kind, name } = identity;
  const details = useIam(`Get${kind}`, nameParameter(identity));
  const action = `Delete ${kind.toLowerCase()}`;
  const remove = () =>
    confirmAction({
      title: `Delete ${name}?`,
      submit: action,
      done: `${kind} deleted`,
      effect: LOSSES[kind],
      onSubmit: () =>
        iam(`Delete${kind}`, { ...nameParameter(identity), Force: "true" }).then(() => navigate(identityHref(kind))),
    });
  return (
    <Page
      title={name}
      parents={[[`${kind}s`, identityHref(kind)]]}
      summary={details.data && text(details.data, `${kind} > Arn`)}
      actions={
        details.data && (
          <>
            {kind === "User" && <UserSwitch name={name} />}
            <Button icon={Trash2} variant="danger" onPress={remove}>
              {action}
            </Button>
          </>
        )
      }
    >
      <Loaded query={details}>
        {(root) => (
          <>
            {kind === "User" && <PersonCard name={name} />}
            <div className="columns even">
              <AttachedPolicies identity={identity} />
              <InlinePolicies identity={identity} />
            </div>
            {kind === "User" && <UserKeys user={name} />}
            {kind === "Group" && <GroupLinks group={name} />}
            {kind === "Role" ? <Trust name={name} role={root} /> : <Membership identity={identity} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Trust({ name, role }: { name: string; role: Element }) {
  const document = decodeURIComponent(text(role, "AssumeRolePolicyDocument"));
  const save = (PolicyDocument: string, Replaces: string) =>
    iam("UpdateAssumeRolePolicy", { RoleName: name, PolicyDocument, Replaces });
  return (
    <Card
      title="Who may assume this role"
      summary={`A session lasts up to ${duration(Number(text(role, "MaxSessionDuration")))}.`}
    >
      <PolicyForm kind="trust" initial={document} onSave={save} />
    </Card>
  );
}
