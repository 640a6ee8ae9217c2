import { Plus } from "lucide-react";
import { admin, type Received, unwrap } from "../api/admin";
import { shown } from "../api/shown";
import { ringfort } from "../lib/command";
import { bytes, exactBytes } from "../lib/format";
import {
  AccountsFields,
  AuthorityField,
  accountFlags,
  accountsOf,
  BandwidthField,
  describeAccounts,
  given,
  givenBytes,
  MoreOptions,
  NameField,
  RegionField,
  StoreFields,
  shownBytes,
  shownUrl,
  storeFlags,
  storeOf,
} from "../services/fields";
import { Subject } from "../services/parts";
import { useSession } from "../session/session";
import { openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import type { FormValues } from "../ui/Form";
import { Checkbox } from "../ui/fields";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Table } from "../ui/Table";
import { SITE_REMOTE, useRemotes } from "./state";

export type Remote = Received<"RemoteInfo">;

export function Remotes() {
  const list = useRemotes();
  const mayManage = useSession().can("ManageReplication");
  return (
    <Card
      title="Remotes"
      summary="The S3 stores to which buckets can be replicated."
      actions={
        mayManage && (
          <Button icon={Plus} onPress={() => defineRemote()}>
            Create remote
          </Button>
        )
      }
    >
      <Loaded query={list}>
        {({ remotes }) =>
          remotes.length > 0 && (
            <Table
              label="Remotes"
              rows={remotes}
              rowKey={({ name }) => name}
              columns={[
                {
                  title: "Remote",
                  cell: (it) => <Subject name={it.name} detail={it.endpoint} error={it.definition_error} />,
                },
                { title: "Accounts", isWideOnly: true, cell: ({ accounts }) => describeAccounts(accounts) },
                {
                  title: "Limit",
                  kind: "number",
                  isWideOnly: true,
                  cell: ({ bandwidth }) => (bandwidth ? `${bytes(bandwidth)}/s` : "None"),
                },
              ]}
              menu={
                mayManage &&
                ((it) => ({
                  Test: () => testRemote(it),
                  Replace: it.name !== SITE_REMOTE && (() => defineRemote(it)),
                  Delete: it.name !== SITE_REMOTE && (() => deleteRemote(it)),
                }))
              }
            />
          )
        }
      </Loaded>
    </Card>
  );
}

export function defineRemote(old?: Remote, next?: (remote: Remote) => void) {
  const nameOf = (values: FormValues) => old?.name ?? given(values, "name") ?? "NAME";
  const creating = next ? "First, name the other store" : "Create a remote";
  openAction({
    title: old ? `Replace ${old.name}` : creating,
    submit: old ? "Replace" : "Create",
    replaces:
      old && shown<{ remotes: Remote[] }>(["remotes"], ({ remotes }) => remotes.find((it) => it.name === old.name)),
    done: "Remote saved",
    effect: `The key is tested, and stored encrypted. The accounts that may use the remote can write wherever that key can.${old ? " Give a private certificate authority again." : ""}`,
    fields: (values) => (
      <>
        {!old && <NameField autoFocus placeholder="dr" />}
        <StoreFields
          initial={old}
          example="https://s3.dr.example:9000"
          keyHint="At another Ringfort, use an admin key."
        />
        <MoreOptions>
          <BandwidthField initial={old?.bandwidth ? exactBytes(old.bandwidth) : ""} />
          <RegionField initial={old?.region} />
          <AuthorityField />
          <AccountsFields initial={old?.accounts} values={values} />
          <Checkbox
            label="Let rules delete versions there for good"
            name="version_deletes"
            defaultChecked={old?.allows_version_deletes}
          />
        </MoreOptions>
      </>
    ),
    command: (values) =>
      ringfort("remote create", [nameOf(values), shownUrl(values)], {
        ...storeFlags(values, "remote"),
        bandwidth: shownBytes(values, "bandwidth"),
        "allow-version-deletes": values.has("version_deletes"),
        ...accountFlags(values, old !== undefined),
      }),
    async onSubmit(values) {
      const definition = {
        ...(await storeOf(values)),
        bandwidth: givenBytes(values, "bandwidth"),
        allows_version_deletes: values.has("version_deletes"),
      };
      const body = { definition, accounts: accountsOf(values), replace: old !== undefined };
      const remote = await unwrap(
        admin.PUT("/admin/v1/remotes/{name}", { params: { path: { name: nameOf(values) } }, body }),
      );
      next?.(remote);
    },
  });
}

const testRemote = ({ name }: Remote) =>
  openAction({
    title: `Test ${name}`,
    submit: "Test",
    done: `${name} answers, and accepts its key`,
    effect: "The server checks that the remote answers, and accepts its key.",
    command: ringfort("remote test", [name]),
    onSubmit: () => unwrap(admin.POST("/admin/v1/remotes/{name}/test", { params: { path: { name } } })),
  });

const deleteRemote = ({ name }: Remote) =>
  openAction({
    title: `Delete ${name}?`,
    submit: "Delete remote",
    done: "Remote deleted",
    isDestructive: true,
    effect:
      "Its address and key are forgotten, and its data stays. This is refused while a bucket is replicated there.",
    command: ringfort("remote delete", [name]),
    onSubmit: () => unwrap(admin.DELETE("/admin/v1/remotes/{name}", { params: { path: { name } } })),
  });
