import { useMutation } from "@tanstack/react-query";
import { useEffect } from "react";
import { admin, unwrap } from "../api/admin";
import { Button } from "../ui/Button";
import { Failure, Loading } from "../ui/states";
import { signIn, useSignInMethods } from "./session";

async function leaveForProvider({ issuer, role }: { issuer: string; role?: string }, keepsTab: boolean) {
  sessionStorage.setItem("issuer", issuer);
  sessionStorage.setItem("view", location.hash);
  // Leaving the page would lose its unfinished work. A new tab starts with a copy of the session storage.
  const tab = keepsTab ? open() : window;
  if (!tab) throw new Error("The browser blocked the new tab. Allow pop-ups for this site, or sign in in another tab.");
  if (keepsTab) tab.opener = null;
  try {
    const { url } = await unwrap(
      admin.POST("/admin/v1/oidc", { body: { issuer, role, redirect_uri: location.origin + location.pathname } }),
    );
    tab.location.assign(url);
  } catch (error) {
    if (keepsTab) tab.close();
    throw error;
  }
}

async function returnFromProvider(reply: URLSearchParams) {
  history.replaceState(null, "", location.pathname + (sessionStorage.getItem("view") ?? ""));
  if (reply.get("error") === "invalid_scope") {
    throw new Error("The provider refused a scope. List those of this client in --oidc-scopes, such as openid,email.");
  }
  if (reply.has("error")) throw new Error(`The provider refused the sign-in: ${reply.get("error")}`);
  const iss = reply.get("iss");
  await signIn({ method: "oidc", code: reply.get("code") ?? "", state: reply.get("state") ?? "", iss });
}

export function SingleSignOn({ keepsTab }: { keepsTab: boolean }) {
  const methods = useSignInMethods();
  const start = useMutation({
    mutationFn: (choice: { issuer: string; role?: string }) => leaveForProvider(choice, keepsTab),
  });
  const finish = useMutation({ mutationFn: returnFromProvider });
  useEffect(() => {
    const reply = new URLSearchParams(location.search);
    if (reply.has("code") || reply.has("error")) finish.mutate(reply);
  }, [finish.mutate]);
  if (finish.isPending) return <Loading />;

  const roles: string[] | undefined = Object(finish.error?.cause).roles;
  const error = start.error ?? methods.error ?? (roles ? null : finish.error);
  return (
    <>
      {error && <Failure error={error} />}
      {roles && <p>You may use several roles. Choose one:</p>}
      {roles?.map((role) => (
        <Button key={role} onPress={() => start.mutate({ issuer: sessionStorage.getItem("issuer") ?? "", role })}>
          {role.replace("arn:aws:iam::", "")}
        </Button>
      ))}
      {!roles &&
        methods.data?.oidc_issuers.map((issuer) => (
          <Button key={issuer} isPending={start.isPending} onPress={() => start.mutate({ issuer })}>
            Continue with {issuer.replace(/^https?:\/\//, "")}
          </Button>
        ))}
    </>
  );
}
