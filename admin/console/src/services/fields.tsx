// The fields that remotes, tiers, targets, sites and imports share, each with its part of the request and of the command.

import { useQuery } from "@tanstack/react-query";
import { type ComponentProps, type ReactNode, useId } from "react";
import { admin, unwrap } from "../api/admin";
import type { Flags } from "../lib/command";
import { exactBytes, parseBytes, splitList } from "../lib/format";
import { useSession } from "../session/session";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field } from "../ui/fields";

/** What was typed, without the spaces that pasting adds. Nothing, if it is empty. */
export const given = (values: FormValues, name: string) => values.text(name).trim() || undefined;

export function givenBytes(values: FormValues, name: string) {
  const text = given(values, name);
  return text === undefined ? undefined : parseBytes(text);
}

/** A size as the command line reads it, which takes no fractions. */
export function shownBytes(values: FormValues, name: string) {
  try {
    const size = givenBytes(values, name);
    return size === undefined ? undefined : exactBytes(size).replace(/ B$| /, "");
  } catch {
    return "SIZE";
  }
}

export function givenFile(values: FormValues, name: string) {
  const file = values.get(name);
  return file instanceof File && file.name ? file : undefined;
}

/** An address for a command. The server refuses a login in it, but the command must not show one meanwhile. */
export const shownUrl = (values: FormValues, name = "url") =>
  given(values, name)?.replace(/^(\w+:\/\/)?.*@/, "$1") ?? "URL";

export function MoreOptions({ children }: { children: ReactNode }) {
  return (
    <details>
      <summary>More options</summary>
      <div className="stack">{children}</div>
    </details>
  );
}

/** A name that becomes part of a request's path, where a browser would resolve dots. */
export function NameField(props: Partial<ComponentProps<typeof Field>>) {
  const validate = (text: string) => (/^\s*\.{0,2}\s*$/.test(text) ? "Enter a name." : null);
  return <Field label="Name" name="name" isRequired validate={validate} {...props} />;
}

export function BucketField(props: Partial<ComponentProps<typeof Field>>) {
  const { can, is_account_admin } = useSession();
  const { data } = useQuery({
    queryKey: ["bucket-names"],
    enabled: is_account_admin || can("ReadAccounts"),
    queryFn: async () => (await unwrap(admin.GET("/admin/v1/buckets"))).buckets.map(({ name }) => name),
  });
  return <NameField label="Bucket" name="bucket" suggestions={data ?? []} {...props} />;
}

export function FileField({ label, hint, ...props }: { label: string; hint?: string } & ComponentProps<"input">) {
  const id = useId();
  return (
    <div className="field">
      <label htmlFor={id}>{label}</label>
      <input id={id} type="file" aria-describedby={hint && `${id}-hint`} {...props} />
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

export const SecretField = (props: ComponentProps<typeof Field>) => (
  <Field type="password" autoComplete="new-password" {...props} />
);

export const AuthorityField = () => (
  <FileField label="Certificate authority" name="ca" hint="A PEM file, if the certificate is from a private one." />
);

export const BandwidthField = ({ initial }: { initial?: string }) => (
  <Field
    label="Bandwidth limit"
    name="bandwidth"
    defaultValue={initial}
    hint="Per second and gateway, such as 50 MiB. Empty means none."
  />
);

interface Store {
  endpoint?: string;
  access_key?: string;
}

/** Where another S3 store is, and a key for it. */
export function StoreFields({ initial, example, keyHint }: { initial?: Store; example: string; keyHint?: string }) {
  return (
    <>
      <Field
        label="Address"
        name="url"
        isRequired
        placeholder={example}
        defaultValue={initial?.endpoint}
        hint="Its S3 endpoint, as the gateways reach it."
      />
      <div className="stack tight">
        <div className="fields">
          <Field label="Access key" name="access_key" isRequired defaultValue={initial?.access_key} />
          <SecretField label="Secret key" name="secret_key" isRequired />
        </div>
        {keyHint && <small>{keyHint}</small>}
      </div>
    </>
  );
}

export const RegionField = ({ initial }: { initial?: string | null }) => (
  <Field label="Region" name="region" defaultValue={initial ?? ""} hint="Empty means what the store says." />
);

export const storeOf = async (values: FormValues) => ({
  endpoint: values.text("url").trim(),
  access_key: values.text("access_key").trim(),
  secret_key: values.text("secret_key"),
  region: given(values, "region"),
  ca_pem: await givenFile(values, "ca")?.text(),
});

export const storeFlags = (values: FormValues, side: "remote" | "source"): Flags => ({
  [`${side}-access-key`]: given(values, "access_key") ?? "KEY",
  [`${side}-secret-key-file`]: "SECRET_FILE",
  [`${side}-region`]: given(values, "region"),
  [`${side}-ca-file`]: givenFile(values, "ca")?.name,
});

/** Who may use something. `null` is every account. */
export function AccountsFields({ initial = ["root"], values }: { initial?: string[] | null; values: FormValues }) {
  return (
    <>
      <Field
        label="Accounts that may use it"
        name="accounts"
        isRequired
        isDisabled={values.has("all_accounts")}
        defaultValue={(initial ?? ["root"]).join(", ")}
      />
      <Checkbox label="Let every account use it" name="all_accounts" defaultChecked={initial === null} />
    </>
  );
}

export const accountsOf = (values: FormValues) =>
  values.has("all_accounts") ? null : splitList(values.text("accounts"));

export function accountFlags(values: FormValues, isReplacing: boolean): Flags {
  const accounts = accountsOf(values);
  const isDefault = !isReplacing && accounts?.join() === "root";
  return { account: !isDefault && accounts, "all-accounts": accounts === null, replace: isReplacing };
}

export const describeAccounts = (accounts: string[] | null) => (accounts ? accounts.join(", ") || "None" : "All");
