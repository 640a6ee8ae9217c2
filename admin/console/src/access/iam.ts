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

/** IAM deletes only an identity that has nothing left. */
export async function deleteIdentity(identity: Identity) {
  const { kind } = identity;
  const own = nameParameter(identity);
  try {
    // Trying first keeps someone who may not delete it from stripping it.
    return await iam(`Delete${kind}`, own);
  } catch (error) {
    if (!hasStatus(error, 409)) throw error;
  }
  async function removeAll(list: string, remove: string, field: string) {
    for (const member of await iamList(list, own))
      await iam(remove, { ...own, [field]: text(member, field) || member.textContent });
  }
  // Keys and members go first: removing a policy that denies would widen their rights meanwhile.
  if (kind === "User") {
    await removeAll("ListAccessKeys", "DeleteAccessKey", "AccessKeyId");
    await removeAll("ListGroupsForUser", "RemoveUserFromGroup", "GroupName");
  }
  if (kind === "Group") {
    await removeAll("GetGroup", "RemoveUserFromGroup", "UserName");
    if ((await iamList("GetGroup", own)).length > 0)
      throw new Error("People are in this group through its links. Remove those first.");
  }
  await removeAll(`ListAttached${kind}Policies`, `Detach${kind}Policy`, "PolicyArn");
  await removeAll(`List${kind}Policies`, `Delete${kind}Policy`, "PolicyName");
  return iam(`Delete${kind}`, own);
}
