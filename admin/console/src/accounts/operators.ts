// Operators are users of one account. As with `ringfort operator`, one inline policy holds their rights.

import { admin, type Received, type Schemas, unwrap } from "../api/admin";
import { hasStatus } from "../api/error";

export const OPERATORS = "ringfort:operators";
export const ALL_RIGHTS = "admin:*";
export const READ_ONLY = "admin:Read*";
const POLICY = "operator";

export type Operator = Received<"IdentityInfo">;

const params = { path: { account: OPERATORS } };

export const listOperators = () => unwrap(admin.GET("/admin/v1/identities/{account}", { params }));

export const changeOperators = (body: Schemas["IdentityChange"]) =>
  unwrap(admin.POST("/admin/v1/identities/{account}", { params, body }));

/** Creates the users of one dialog. Its retry goes on with a user that it has created, or may have and that is still bare. */
export function resumableCreation() {
  const attempts = new Map<string, "created" | "unanswered">();
  const isBare = (it: Operator) => describeRights(it) === "None" && it.access_keys.length === 0;
  return async (name: string) => {
    if (attempts.get(name) === "created") return;
    await changeOperators({ change: "create-user", name }).catch(async (error) => {
      if (!hasStatus(error, 400, 403, 409)) attempts.set(name, "unanswered");
      const users = hasStatus(error, 409) && attempts.has(name) ? (await listOperators()).users : [];
      if (!users.some((it) => it.name === name && isBare(it))) throw error;
    });
    attempts.set(name, "created");
  };
}

export function setRights(user: string, Action: string[]) {
  const document = JSON.stringify({ Version: "2012-10-17", Statement: { Effect: "Allow", Action, Resource: "*" } });
  return changeOperators({ change: "set-user-policy", user, name: POLICY, document });
}

/** The rights in a policy that `setRights` wrote, or nothing for any other. */
export function grantedBy({ name, document }: Operator["inline"][number]): string[] | undefined {
  const { Effect, Action, Condition } = Object(JSON.parse(document).Statement);
  return name === POLICY && Effect === "Allow" && !Condition && Array.isArray(Action) ? Action : undefined;
}

export function describeRights({ inline, attached, groups }: Operator): string {
  const names: Record<string, string> = { [ALL_RIGHTS]: "Everything", [READ_ONLY]: "Read only" };
  const words = [
    ...inline.flatMap(
      (it) => grantedBy(it)?.map((right) => names[right] ?? right.replace("admin:", "")) ?? `policy ${it.name}`,
    ),
    ...attached.map((name) => `policy ${name}`),
    ...groups.map((name) => `group ${name}`),
  ];
  return words.join(", ") || "None";
}
