import { useQuery } from "@tanstack/react-query";
import { KeyRound, Plus } from "lucide-react";
import { describeRateLimit, editRateLimit } from "../accounts/limits";
import { admin, type Received, type Schemas, unwrap } from "../api/admin";
import { dateTime, splitList } from "../lib/format";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Field, Select } from "../ui/fields";
import { Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { FilteredTable } from "../ui/Table";
import { KeyMenu, NewKey } from "./keyDialogs";
import { UserKeys } from "./UserKeys";

type Key = Received<"KeyInfo">;

const ROLES = { "read-only": "Read only", "read-write": "Read and write", admin: "Administrator" };

export function KeysPage() {
  const { can, is_account_admin } = useSession();
  const mayChange = is_account_admin || can("ManageAccounts");
  return (
    <Page
      title="Access keys"
      summary="What programs and people sign in with."
      actions={
        mayChange && (
          <Button icon={Plus} variant="primary" onPress={() => openDialog(<CreateKey />)}>
            Create key
          </Button>
        )
      }
    >
      {is_account_admin || can("ReadAccounts") ? <KeyTable mayChange={mayChange} /> : <UserKeys />}
    </Page>
  );
}

function KeyTable({ mayChange }: { mayChange: boolean }) {
  const mayLimit = useSession().can("SetLimits");
  const list = useQuery({ queryKey: ["keys"], queryFn: () => unwrap(admin.GET("/admin/v1/keys")) });
  return (
    <Loaded query={list}>
      {({ keys }) => (
        <FilteredTable
          label="Keys"
          rows={keys}
          rowKey={(key) => `${key.access_key} ${key.user ?? key.name} ${key.owner}`}
          empty={
            <Empty icon={KeyRound} title="No access keys">
              Create one for each program.
            </Empty>
          }
          columns={[
            {
              title: "Key",
              cell: (key) => (
                <>
                  <strong>
                    <bdi>{key.user ?? key.name}</bdi>
                  </strong>
                  <div>
                    <code className="muted">
                      <bdi>{key.access_key}</bdi>
                    </code>
                  </div>
                </>
              ),
            },
            { title: "Account", isWideOnly: true, cell: ({ owner }) => owner },
            { title: "Permissions", isWideOnly: true, cell: permissions },
            {
              title: "Expires",
              isWideOnly: true,
              cell: ({ expires_ms }) => <span className="muted">{expires_ms ? dateTime(expires_ms) : "Never"}</span>,
            },
            keys.some((key) => describeRateLimit(key.rate_limit)) && {
              title: "Rate limit",
              isWideOnly: true,
              cell: (key) => describeRateLimit(key.rate_limit),
            },
            { title: "Last used", isWideOnly: true, cell: lastUse },
            { title: "State", cell: state },
            mayChange && { title: "Actions", kind: "controls", cell: (key) => menu(key, mayLimit) },
          ]}
        />
      )}
    </Loaded>
  );
}

function permissions({ role, buckets, policy, is_operator }: Key) {
  if (is_operator) return "Administrator, and operator of the cluster";
  return `${role === "by-policy" ? "Those of its user" : ROLES[role]}${buckets ? ` in ${buckets.join(", ")}` : ""}${policy ? ", limited by a policy" : ""}`;
}

function lastUse({ last_used_ms, unused_since_ms }: Key) {
  if (last_used_ms) return dateTime(last_used_ms);
  return unused_since_ms ? `No record since ${dateTime(unused_since_ms)}` : "Unknown";
}

function state({ expires_ms, is_inactive, is_user_disabled }: Key) {
  if (is_user_disabled) return <Badge tone="warn">User disabled</Badge>;
  if (expires_ms && expires_ms < Date.now()) return <Badge tone="warn">Expired</Badge>;
  return is_inactive ? <Badge>Disabled</Badge> : <Badge tone="good">Enabled</Badge>;
}

function menu({ access_key: id, is_inactive, rate_limit }: Key, mayLimit: boolean) {
  const params = { path: { id } };
  return (
    <KeyMenu
      id={id}
      isActive={!is_inactive}
      mayRotate
      onLimit={mayLimit && (() => editRateLimit("key", id, rate_limit))}
      onToggle={() => unwrap(admin.PUT("/admin/v1/keys/{id}", { params, body: { is_active: is_inactive } }))}
      onDelete={() => unwrap(admin.DELETE("/admin/v1/keys/{id}", { params }))}
    />
  );
}

function CreateKey() {
  const { can, account, is_account_admin } = useSession();
  async function create(values: FormValues) {
    const buckets = splitList(values.text("buckets"));
    const days = Number(values.text("days"));
    const body = {
      name: values.text("name").trim(),
      role: values.text("role") as Schemas["KeyRole"],
      owner: values.text("account").trim() || account,
      buckets: buckets.length > 0 ? buckets : undefined,
      own_buckets_only: true,
      expires_ms: days ? Date.now() + days * 86_400_000 : undefined,
    };
    const key = await unwrap(admin.POST("/admin/v1/keys", { body }));
    openDialog(<NewKey id={key.access_key} secret={key.secret_key} />);
  }
  return (
    <FormDialog title="Create an access key" submit="Create" onSubmit={create}>
      <Field label="Name" name="name" isRequired autoFocus placeholder="nightly-backup" />
      <div className="fields">
        <Select label="Permissions" name="role" options={Object.entries(ROLES)} hint="For finer ones, create a user." />
        <Field label="Expires in (days)" name="days" type="number" min={1} placeholder="Never" />
      </div>
      {can("ManageAccounts") && (
        <div className="fields">
          <Field label="Account" name="account" isRequired defaultValue={is_account_admin ? account : "root"} />
          <Field
            label="Only these buckets"
            name="buckets"
            placeholder="All of the account"
            hint="Separate several with commas."
          />
        </div>
      )}
    </FormDialog>
  );
}
