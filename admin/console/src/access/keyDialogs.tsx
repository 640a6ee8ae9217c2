import { s3Endpoint, useSession } from "../session/session";
import { ActionMenu } from "../ui/Button";
import { confirmAction, InfoDialog } from "../ui/Dialog";
import { Snippet } from "../ui/Snippet";
import { Notice } from "../ui/status";
import { ClientSetup } from "./ConnectPage";

export function NewKey({ id, secret }: { id: string; secret: string }) {
  const session = useSession();
  return (
    <InfoDialog title="Your new access key">
      <Notice tone="warn">Copy the secret key now. You cannot see it again.</Notice>
      <div className="stack tight">
        <h3>Access key ID</h3>
        <Snippet label="access key ID" text={id} />
        <h3>Secret key</h3>
        <Snippet label="secret key" text={secret} />
      </div>
      <ClientSetup endpoint={s3Endpoint(session)} region={session.region} id={id} secret={secret} />
    </InfoDialog>
  );
}

export function KeyMenu({
  id,
  isActive,
  onToggle,
  onDelete,
  onLimit = false,
}: {
  id: string;
  isActive: boolean;
  onToggle: false | (() => Promise<unknown>);
  onDelete: () => Promise<unknown>;
  onLimit?: false | (() => void);
}) {
  const warning = useSession().access_key === id ? "You are signed in with this key. " : "";
  const users = `${warning}Programs, sessions and shared links that use it`;
  const verb = isActive ? "Disable" : "Enable";
  return (
    <ActionMenu
      label={`Actions for ${id}`}
      actions={{
        "Set rate limit": onLimit,
        [verb]:
          onToggle &&
          (() =>
            confirmAction({
              title: `${verb} ${id}?`,
              submit: verb,
              isDestructive: isActive,
              effect: `${users} ${isActive ? "stop working until it is enabled" : "work again"}.`,
              onSubmit: onToggle,
            })),
        Delete: () =>
          confirmAction({
            title: `Delete ${id}?`,
            submit: "Delete key",
            effect: `${users} stop working for good.`,
            onSubmit: onDelete,
          }),
      }}
    />
  );
}
