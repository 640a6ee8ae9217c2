import { useMutation, useQuery } from "@tanstack/react-query";
import { useEffect } from "react";
import { admin, unwrap } from "../api/admin";
import { Button } from "../ui/Button";
import { Failure, Loading } from "../ui/states";
import { signIn } from "./session";

async function leaveForProvider({ issuer, role }: { issuer: string; role?: string }) {
  const { url } = await unwrap(
    admin.POST("/admin/v1/oidc", { body: { issuer, role, redirect_uri: location.origin + location.pathname } }),
  );
  sessionStorage.setItem("issuer", issuer);
  sessionStorage.setItem("view", location.hash);
  location.assign(url);
}

async function returnFromProvider(reply: URLSearchParams) {
  history.replaceState(null, "", location.pathname + (sessionStorage.getItem("view") ?? ""));
  if (reply.has("error")) throw new Error(`The provider refused the sign-in: ${reply.get("error")}`);
  const iss = reply.get("iss");
  await signIn({ method: "oidc", code: reply.get("code") ?? "", state: reply.get("state") ?? "", iss });
}

export function SingleSignOn() {
  const methods = useQuery({ queryKey: ["sign-in"], queryFn: () => unwrap(admin.GET("/admin/v1/sign-in")) });
  const start = useMutation({ mutationFn: leaveForProvider });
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
