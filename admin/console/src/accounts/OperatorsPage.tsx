import { useQuery } from "@tanstack/react-query";
import { Plus, UserCog } from "lucide-react";
import { useState } from "react";
import { KeyPair } from "../access/keyDialogs";
import { admin, unwrap } from "../api/admin";
import { shown } from "../api/shown";
import { ringfort } from "../lib/command";
import { RIGHTS, useSession } from "../session/session";
import { openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import { InfoDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field, Select } from "../ui/fields";
import { Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { FilteredTable } from "../ui/Table";
import {
  ALL_RIGHTS,
  changeOperators,
  describeRights,
  grantedBy,
  listOperators,
  OPERATORS,
  type Operator,
  READ_ONLY,
  resumableCreation,
  setRights,
} from "./operators";

export function OperatorsPage() {
  const { can } = useSession();
  const mayChange = can("ManageAccounts") && can("ManageOperators");
  const list = useQuery({ queryKey: ["operators"], queryFn: listOperators });
  const keys = useQuery({ queryKey: ["keys"], queryFn: () => unwrap(admin.GET("/admin/v1/keys")) });
  const first = keys.data?.keys.find((key) => key.is_operator);
  return (
    <Page
      title="Operators"
      summary="The people who run the cluster, each with a key and rights of their own."
      actions={
        mayChange && (
          <Button icon={Plus} variant="primary" onPress={create}>
            Create operator
          </Button>
        )
      }
    >
      <Loaded query={list}>
        {({ users }) => (
          <FilteredTable
            label="Operators"
            rows={users}
            rowKey={({ name }) => name}
            empty={
              <Empty icon={UserCog} title="No operators yet">
                Create one for each person, so that nobody shares a secret and the audit log names them.
              </Empty>
            }
            columns={[
              {
                title: "Operator",
                cell: ({ name, is_disabled }) => (
                  <div className="row">
                    <strong>{name}</strong>
                    {is_disabled && <Badge>Disabled</Badge>}
                  </div>
                ),
              },
              { title: "Rights", cell: describeRights },
              {
                title: "Access keys",
                isWideOnly: true,
                cell: (it) => <code className="muted">{it.access_keys.join(", ")}</code>,
              },
            ]}
            menu={mayChange && menu}
          />
        )}
      </Loaded>
      <p className="muted">
        The admin token has every right
        {first && (
          <>
            , and so has the access key <code>{first.access_key}</code>
          </>
        )}
        .
      </p>
    </Page>
  );
}

function RightsFields({ initial }: { initial: string[] }) {
  const preset = [ALL_RIGHTS, READ_ONLY].find((it) => it === initial.join());
  const [choice, setChoice] = useState(preset ?? "");
  return (
    <>
      <Select
        label="Rights"
        name="preset"
        value={choice}
        onChange={(event) => setChoice(event.target.value)}
        options={[
          [READ_ONLY, "Read only: changes nothing, sees no secret"],
          [ALL_RIGHTS, "Everything"],
          ["", "Only some"],
        ]}
      />
      {!choice && (
        <div className="stack tight">
          {Object.entries(RIGHTS).map(([right, label]) => (
            <Checkbox
              key={right}
              name="right"
              value={`admin:${right}`}
              label={label}
              defaultChecked={initial.includes(`admin:${right}`)}
            />
          ))}
          <small>† With this right, they can obtain all others.</small>
        </div>
      )}
    </>
  );
}

function chosenRights(values: FormValues) {
  const rights = values.text("preset") ? [values.text("preset")] : values.getAll("right").map(String);
  if (rights.length === 0) throw new Error("Choose at least one right.");
  return rights;
}

const command = (verb: string, name: string, values: FormValues) =>
  ringfort(`operator ${verb}`, [name], {
    "read-only": values.text("preset") === READ_ONLY,
    right: !values.text("preset") && (values.getAll("right").join().replaceAll("admin:", "") || "RIGHT"),
  });

async function createKey(user: string) {
  const key = await unwrap(
    admin.POST("/admin/v1/keys", { body: { name: "", role: "by-policy", owner: OPERATORS, user } }),
  );
  openDialog(
    <InfoDialog title={`The key of ${user}`}>
      <KeyPair id={key.access_key} secret={key.secret_key} />
      <p>
        They sign in here with it. Commands take <code>ACCESS_KEY:SECRET_KEY</code> as the admin token.
      </p>
    </InfoDialog>,
  );
}

function create() {
  const createUser = resumableCreation();
  openAction({
    title: "Create an operator",
    submit: "Create",
    fields: (
      <>
        <Field label="Name" name="name" isRequired autoFocus />
        <RightsFields initial={[READ_ONLY]} />
      </>
    ),
    command: (values) => command("create", values.text("name").trim() || "NAME", values),
    async onSubmit(values) {
      const [name, rights] = [values.text("name").trim(), chosenRights(values)];
      await createUser(name);
      await setRights(name, rights);
      await createKey(name);
    },
  });
}

function menu({ name, inline, access_keys, is_disabled }: Operator) {
  const verb = is_disabled ? "Enable" : "Disable";
  return {
    "Change rights": () =>
      openAction({
        title: `Rights of ${name}`,
        submit: "Save",
        replaces: shown<{ users: Operator[] }>(["operators"], ({ users }) => users.find((it) => it.name === name)),
        effect: "This applies at once, also to their open sessions.",
        fields: <RightsFields initial={inline.flatMap((it) => grantedBy(it) ?? [])} />,
        command: (values) => command("set", name, values),
        onSubmit: async (values) => setRights(name, chosenRights(values)),
      }),
    "Create a key":
      access_keys.length === 0 &&
      (() =>
        openAction({
          title: `Create a key for ${name}?`,
          submit: "Create",
          command: ringfort("key create", [], { user: name, account: OPERATORS }),
          onSubmit: () => createKey(name),
        })),
    [verb]: () =>
      openAction({
        title: `${verb} ${name}?`,
        submit: verb,
        effect: is_disabled ? "Their keys work again." : "Their keys and sessions stop working until you enable them.",
        command: ringfort(`operator ${verb.toLowerCase()}`, [name]),
        onSubmit: () => changeOperators({ change: is_disabled ? "enable-user" : "disable-user", name }),
      }),
    Delete: () =>
      openAction({
        title: `Delete ${name}?`,
        submit: "Delete operator",
        isDestructive: true,
        effect: "Their keys and sessions stop working for good.",
        command: ringfort("operator delete", [name]),
        onSubmit: () => changeOperators({ change: "delete-user", name }),
      }),
  };
}
