import { admin, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { useSession } from "../session/session";
import { openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import { Badge } from "../ui/status";
import { useIdentities } from "./iam";

/** Disables or enables a user. IAM has no such call, so it is for the account's administrator. */
export function UserSwitch({ name }: { name: string }) {
  const { account } = useSession();
  const params = { path: { account } };
  const user = useIdentities()?.users.find((it) => it.name === name);
  if (!user) return null;
  const verb = user.is_disabled ? "Enable" : "Disable";
  const body = { change: user.is_disabled ? "enable-user" : "disable-user", name } as const;
  const toggle = () =>
    openAction({
      title: `${verb} ${name}?`,
      submit: `${verb} user`,
      effect: user.is_disabled
        ? "Its keys work again."
        : "Its keys, sessions and shared links stop working until you enable it.",
      command: ringfort(`user ${verb.toLowerCase()}`, [name], { account: account !== "root" && account }),
      onSubmit: () => unwrap(admin.POST("/admin/v1/identities/{account}", { params, body })),
    });
  return (
    <>
      {user.is_disabled && <Badge tone="warn">Disabled</Badge>}
      <Button onPress={toggle}>{verb} user</Button>
    </>
  );
}
