// The KMS keys, for forms that name one.

import { useQuery } from "@tanstack/react-query";
import { admin, type Received, unwrap } from "../api/admin";
import { useSession } from "../session/session";

const listKeys = async () => (await unwrap(admin.GET("/admin/v1/kms/keys"))).keys;

/** Nothing, for those who may not see the keys. */
export function useKeyList(isNeeded: boolean) {
  const enabled = useSession().can("ReadCluster") && isNeeded;
  return useQuery({ queryKey: ["kms-keys"], queryFn: listKeys, enabled }).data;
}

/** Aliases and ARNs are left to the server. */
export const isMissing = (keys: Received<"KmsKeyStatus">[], id: string) =>
  /^[^/]+$/.test(id) && !keys.some(({ name }) => name === id);

/** Fails if the key is missing or retired. */
export async function ensureKey(name: string, mayCreate: boolean) {
  const keys = await listKeys();
  if (keys.some((key) => key.name === name && key.is_current && key.is_retired))
    throw new Error(`The key “${name}” is retired, so every upload would fail.`);
  if (!isMissing(keys, name)) return;
  if (!mayCreate) throw new Error(`The key “${name}” does not exist, so every upload would fail.`);
  await unwrap(admin.POST("/admin/v1/kms/keys", { body: { name } }));
}
