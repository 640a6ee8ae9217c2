import { useQuery } from "@tanstack/react-query";
import { Building2, Plus } from "lucide-react";
import { NewKey } from "../access/keyDialogs";
import { admin, type Received, unwrap } from "../api/admin";
import { largestFirst } from "../buckets/queries";
import { ringfort } from "../lib/command";
import { bytes, number } from "../lib/format";
import { href, queryString } from "../lib/route";
import { useSession } from "../session/session";
import { openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import { openDialog } from "../ui/Dialog";
import { Field } from "../ui/fields";
import { Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Bar, fillTone } from "../ui/status";
import { FilteredTable } from "../ui/Table";
import { describeQuota, describeRateLimit, editQuota, editRateLimit } from "./limits";
import { OPERATORS } from "./operators";

type Account = Received<"AccountInfo">;

const create = () =>
  openAction({
    title: "Create an account",
    submit: "Create",
    effect: "It gets an administrator’s key, with which it manages its own buckets, users and keys.",
    fields: <Field label="Name" name="name" isRequired autoFocus placeholder="acme" />,
    command: (values) => ringfort("account create", [values.text("name").trim() || "NAME"]),
    async onSubmit(values) {
      const owner = values.text("name").trim();
      const body = { name: "admin", role: "admin", owner, new_account: true } as const;
      const key = await unwrap(admin.POST("/admin/v1/keys", { body }));
      openDialog(<NewKey id={key.access_key} secret={key.secret_key} />);
    },
  });

export function AccountsPage() {
  const { can, kind } = useSession();
  const list = useQuery({ queryKey: ["accounts"], queryFn: () => unwrap(admin.GET("/admin/v1/accounts")) });
  const actions = ({ name, quota, rate_limit }: Account) => ({
    "Set quota": can("SetLimits") && (() => editQuota("account", name, quota)),
    "Set rate limit": can("SetLimits") && (() => editRateLimit("account", name, rate_limit)),
    "Switch to it": kind === "token" && (() => location.assign(queryString({ account: name }) + href(["buckets"]))),
  });
  return (
    <Page
      title="Accounts"
      summary="Each tenant has its own buckets, users and keys, within the limits that you set."
      actions={
        can("ManageAccounts") && (
          <Button icon={Plus} variant="primary" onPress={create}>
            Create account
          </Button>
        )
      }
    >
      <Loaded query={list}>
        {({ accounts }) => (
          <FilteredTable
            label="Accounts"
            rows={accounts.filter(({ name, buckets }) => name !== OPERATORS || buckets > 0).sort(largestFirst)}
            rowKey={({ name }) => name}
            empty={
              <Empty icon={Building2} title="No accounts">
                An account begins with its first key.
              </Empty>
            }
            columns={[
              {
                title: "Account",
                cell: ({ name }) => (
                  <strong>
                    <bdi>{name}</bdi>
                  </strong>
                ),
              },
              { title: "Stored", cell: stored },
              {
                title: "Rate limit",
                cell: (it) => describeRateLimit(it.rate_limit) || <span className="muted">None</span>,
              },
              { title: "Buckets", kind: "number", isWideOnly: true, cell: ({ buckets }) => number(buckets) },
              {
                title: "Objects",
                kind: "number",
                isWideOnly: true,
                cell: ({ usage }) => usage && number(usage.objects),
              },
            ]}
            menu={actions}
          />
        )}
      </Loaded>
    </Page>
  );
}

function stored({ name, usage, quota }: Account) {
  const limit = describeQuota(quota);
  return (
    <div className="stack tight">
      {usage && quota.bytes !== null && (
        <Bar
          label={`Quota of ${name} used`}
          value={usage.bytes}
          total={quota.bytes}
          tone={fillTone(usage.bytes, quota.bytes)}
        />
      )}
      <span>
        {usage ? bytes(usage.bytes) : "Counting"} {limit && <span className="muted">of {limit}</span>}
      </span>
    </div>
  );
}
