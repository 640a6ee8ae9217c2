import { Plus, User, Users, X } from "lucide-react";
import { text } from "../s3/xml";
import { Button, IconButton } from "../ui/Button";
import { confirmAction, FormDialog, openDialog } from "../ui/Dialog";
import { Field } from "../ui/fields";
import { Card, NameLink } from "../ui/layout";
import { Badge } from "../ui/status";
import { type Identity, iam, identityHref, type Kind, nameParameter, useIamList, useIdentities } from "./iam";
import { MemberList } from "./MemberList";

/** The groups of a user, or the users of a group. */
export function Membership({ identity }: { identity: Identity }) {
  const isUser = identity.kind === "User";
  const kind = isUser ? "Group" : "User";
  const members = useIamList(isUser ? "ListGroupsForUser" : "GetGroup", nameParameter(identity));
  const pair = (name: string) => ({ ...nameParameter(identity), ...nameParameter({ kind, name }) });
  const users = useIdentities()?.users;
  function isOnlyLinked(name: string) {
    const { UserName, GroupName = "" } = pair(name);
    const user = users?.find((it) => it.name === UserName);
    return user?.person?.linked_groups.includes(GroupName) && !user.groups.includes(GroupName);
  }
  const action = isUser ? "Add to group" : "Add user";
  const add = () =>
    openDialog(
      <FormDialog
        title={action}
        submit="Add"
        onSubmit={(values) => iam("AddUserToGroup", pair(values.text("name").trim()))}
      >
        <NameField kind={kind} />
      </FormDialog>,
    );
  const remove = (name: string) =>
    confirmAction({
      title: `Remove ${pair(name).UserName} from ${pair(name).GroupName}?`,
      submit: "Remove",
      effect: "The group’s policies no longer apply to the user.",
      onSubmit: () => iam("RemoveUserFromGroup", pair(name)),
    });
  return (
    <Card
      title={`${kind}s`}
      actions={
        <Button icon={Plus} onPress={add}>
          {action}
        </Button>
      }
    >
      <MemberList query={members}>
        {(member) => {
          const name = text(member, `${kind}Name`);
          return (
            <>
              <NameLink icon={isUser ? Users : User} name={name} to={identityHref(kind, name)} />
              {isOnlyLinked(name) ? (
                <Badge>Through a link</Badge>
              ) : (
                <IconButton icon={X} label={`Remove ${name}`} onPress={() => remove(name)} />
              )}
            </>
          );
        }}
      </MemberList>
    </Card>
  );
}

function NameField({ kind }: { kind: Kind }) {
  const names = useIamList(`List${kind}s`).data?.map((member) => text(member, `${kind}Name`));
  return <Field label={kind} name="name" isRequired autoFocus suggestions={names} />;
}
