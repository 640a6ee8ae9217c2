import { useQuery } from "@tanstack/react-query";
import { admin, unwrap } from "../api/admin";
import { Remark } from "../services/parts";
import { s3Endpoint, signIn, useSession } from "../session/session";
import { ActionMenu } from "../ui/Button";
import { confirmAction, InfoDialog, openDialog } from "../ui/Dialog";
import { Secret, Snippet } from "../ui/Snippet";
import { ClientSetup } from "./ConnectPage";

type Key = { id: string; secret: string };

export const KeyPair = ({ id, secret }: Key) => (
  <div className="stack tight">
    <h3>Access key ID</h3>
    <Snippet label="access key ID" text={id} />
    <Secret title="Secret key" text={secret} />
  </div>
);

export function NewKey({ id, secret, warnings = [] }: Key & { warnings?: string[] }) {
  const session = useSession();
  const headers = { authorization: `Bearer ${id}:${secret}` };
  // Not `unwrap`: the refusal of a disabled key would end this session. Its lines then name no bucket.
  const places = useQuery({
    queryKey: ["places", id],
    queryFn: () => admin.GET("/admin/v1/session/places", { headers }),
  });
  const connection = { endpoint: s3Endpoint(session), region: session.region, id, secret };
  return (
    <InfoDialog title="Your new access key">
      <KeyPair id={id} secret={secret} />
      {warnings.map((text) => (
        <Remark key={text} tone="warn" text={text} />
      ))}
      {!places.isPending && <ClientSetup {...connection} place={places.data?.data?.places[0]} />}
    </InfoDialog>
  );
}

const rotate = (id: string, isSignedInWith: boolean) =>
  confirmAction({
    title: `Rotate ${id}?`,
    submit: "Rotate",
    effect: "The key gets a new secret. Programs, sessions and shared links that use the old one stop working at once.",
    async onSubmit() {
      const { secret_key, warnings } = await unwrap(
        admin.POST("/admin/v1/keys/{id}/secret", { params: { path: { id } }, body: {} }),
      );
      try {
        // The end of this session would close the dialog.
        if (isSignedInWith) await signIn({ method: "key", access_key: id, secret_key });
      } finally {
        openDialog(<NewKey id={id} secret={secret_key} warnings={warnings} />);
      }
    },
  });

export function KeyMenu({
  id,
  isActive,
  onToggle,
  onDelete,
  onLimit = false,
  mayRotate = false,
}: {
  id: string;
  isActive: boolean;
  onToggle: false | (() => Promise<unknown>);
  onDelete: () => Promise<unknown>;
  onLimit?: false | (() => void);
  mayRotate?: boolean;
}) {
  const isOwn = useSession().access_key === id;
  const warning = isOwn ? "You are signed in with this key. " : "";
  const users = `${warning}Programs, sessions and shared links that use it`;
  const verb = isActive ? "Disable" : "Enable";
  return (
    <ActionMenu
      label={`Actions for ${id}`}
      actions={{
        "Set rate limit": onLimit,
        Rotate: mayRotate && (() => rotate(id, isOwn)),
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
