import { Plus } from "lucide-react";
import { dateTime } from "../lib/format";
import { text } from "../s3/xml";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { confirmAction, openDialog } from "../ui/Dialog";
import { Card } from "../ui/layout";
import { Badge } from "../ui/status";
import { iam, useIamList, useIdentities } from "./iam";
import { KeyMenu, NewKey } from "./keyDialogs";
import { MemberList } from "./MemberList";
import { describePause } from "./people";

export async function createUserKey(UserName?: string) {
  const key = await iam("CreateAccessKey", { UserName });
  openDialog(<NewKey id={text(key, "AccessKeyId")} secret={text(key, "SecretAccessKey")} />);
}

/** The keys of a user, or else one's own. */
export function UserKeys({ user }: { user?: string }) {
  const keys = useIamList("ListAccessKeys", { UserName: user });
  const { person } = useSession();
  const barred = useIdentities()?.users.find((it) => it.name === user)?.is_disabled ? "User disabled" : null;
  const self = user ? null : person;
  const create = () =>
    confirmAction({
      title: "Create an access key",
      submit: "Create",
      isDestructive: false,
      effect: `The key can do all that ${user ?? "you"} may do.`,
      onSubmit: () => createUserKey(user),
    });
  return (
    <Card
      title={user ? "Access keys" : "Your keys"}
      summary={self && describePause(self)}
      actions={
        keys.data && (
          <Button icon={Plus} onPress={create}>
            Create key
          </Button>
        )
      }
    >
      <MemberList query={keys}>
        {(key) => {
          const own = { UserName: user, AccessKeyId: text(key, "AccessKeyId") };
          const isActive = text(key, "Status") === "Active";
          return (
            <>
              <div className="row">
                <code>{own.AccessKeyId}</code>
                <Badge tone={isActive && !barred ? "good" : "neutral"}>
                  {isActive ? (barred ?? "Enabled") : "Disabled"}
                </Badge>
                <small>Created {dateTime(text(key, "CreateDate"))}</small>
              </div>
              <KeyMenu
                id={own.AccessKeyId}
                isActive={isActive}
                onToggle={!self && (() => iam("UpdateAccessKey", { ...own, Status: isActive ? "Inactive" : "Active" }))}
                onDelete={() => iam("DeleteAccessKey", own)}
              />
            </>
          );
        }}
      </MemberList>
    </Card>
  );
}
