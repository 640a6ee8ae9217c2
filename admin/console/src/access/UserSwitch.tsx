import { admin, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { policyOf } from "../policy/documents";
import { useSession } from "../session/session";
import { openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import { Badge } from "../ui/status";
import { iam, putInline, useIamList } from "./iam";

/** The inline policy by which the server marks a user as disabled. */
const MARK = "minio-disabled";
const DENY_ALL = policyOf({ Effect: "Deny", Action: "*", Resource: "*" });

/** Disables or enables a user. Someone who administers the account by a policy sets the mark through IAM. */
export function UserSwitch({ name }: { name: string }) {
  const { account, is_account_admin } = useSession();
  const inline = useIamList("ListUserPolicies", { UserName: name }).data;
  if (!inline) return null;
  const isDisabled = inline.some((policy) => policy.textContent === MARK);
  const verb = isDisabled ? "Enable" : "Disable";
  function send() {
    const body = { change: isDisabled ? "enable-user" : "disable-user", name } as const;
    if (is_account_admin)
      return unwrap(admin.POST("/admin/v1/identities/{account}", { params: { path: { account } }, body }));
    if (isDisabled) return iam("DeleteUserPolicy", { UserName: name, PolicyName: MARK });
    return putInline({ kind: "User", name }, MARK, DENY_ALL);
  }
  const toggle = () =>
    openAction({
      title: `${verb} ${name}?`,
      submit: `${verb} user`,
      effect: isDisabled
        ? "Its keys work again."
        : "Its keys, sessions and shared links stop working until you enable it.",
      command: ringfort(`user ${verb.toLowerCase()}`, [name], { account: account !== "root" && account }),
      onSubmit: send,
    });
  return (
    <>
      {isDisabled && <Badge tone="warn">Disabled</Badge>}
      <Button onPress={toggle}>{verb} user</Button>
    </>
  );
}
