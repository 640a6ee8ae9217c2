// AWS's IAM API, which follows each person's own policies.

import { useQuery } from "@tanstack/react-query";
import { admin, BASE_URL, unwrap } from "../api/admin";
import { hasStatus } from "../api/error";
import { send, xmlOf } from "../api/transport";
import { href, type Query, queryString } from "../lib/route";
import { all, text } from "../s3/xml";
import { chosenAccount, useSession } from "../session/session";

export type Kind = "User" | "Group" | "Role";

export interface Identity {
  kind: Kind;
  name: string;
}

export const nameParameter = ({ kind, name }: Identity) => ({ [`${kind}Name`]: name });

export const identityHref = (kind: Kind, ...name: string[]) => href([`${kind.toLowerCase()}s`, ...name]);

export async function iam(Action: string, parameters: Query = {}): Promise<Element> {
  const url = `${BASE_URL}admin/v1/iam${queryString({ "x-account": chosenAccount() })}`;
  const body = queryString({ Action, Version: "2010-05-08", ...parameters }).slice(1);
  return xmlOf(await send("POST", url, { body, headers: { "content-type": "application/x-www-form-urlencoded" } }));
}

/** Writes an inline policy over the document that the page has seen; an empty one means that it must be new. */
export const putInline = (identity: Identity, PolicyName: string, PolicyDocument: string, Replaces?: string) =>
  iam(`Put${identity.kind}Policy`, { ...nameParameter(identity), PolicyName, PolicyDocument, Replaces });

/** The members of all pages of a list. */
export async function iamList(action: string, parameters: Query = {}): Promise<Element[]> {
  const members: Element[] = [];
  let Marker: string | undefined;
  do {
    const page = await iam(action, { ...parameters, MaxItems: "1000", Marker });
    members.push(...all(page, "member:not(member member)"));
    Marker = text(page, "Marker");
  } while (Marker);
  return members;
}

export const useIam = (action: string, parameters: Query) =>
  useQuery({ queryKey: ["iam", action, parameters], queryFn: () => iam(action, parameters) });

export const useIamList = (action: string, parameters?: Query) =>
  useQuery({ queryKey: ["iam-list", action, parameters], queryFn: () => iamList(action, parameters) });

/** What IAM cannot tell about the account's users and groups. Only the account's administrator gets it. */
export function useIdentities() {
  const { account, is_account_admin } = useSession();
  return useQuery({
    queryKey: ["identities", account],
    queryFn: () => unwrap(admin.GET("/admin/v1/identities/{account}", { params: { path: { account } } })),
    enabled: is_account_admin,
  }).data;
}

/** Finds out, once for each session, whether to offer a list. */
export function useMayList(what: `${Kind}s` | "Policies" | "AccessKeys"): boolean {
  const { is_account_admin, kind, arn } = useSession();
  const isAdmin = is_account_admin || kind === "token";
  const probe = useQuery({
    queryKey: ["may-list", arn, what],
    queryFn: () =>
      iam(`List${what}`, { MaxItems: "1" }).then(
        () => true,
        (error) => !hasStatus(error, 403),
      ),
    staleTime: "static",
    enabled: !isAdmin,
  });
  return isAdmin || probe.data === true;
}
