// A bucket's list of rules. Each change concerns one rule, and keeps what others have done to the rest.

import { Plus } from "lucide-react";
import type { ComponentType, ReactNode } from "react";
import { changeRule, type Setting, useSetting } from "../s3/settings";
import { Button } from "../ui/Button";
import { confirmAction, openDialog } from "../ui/Dialog";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { type Column, Table } from "../ui/Table";
import { usePermissions } from "./permissions";

interface Props<T> {
  bucket: string;
  setting: Setting<T[]> & { permission: string };
  title: string;
  summary: string;
  label: string;
  empty: ReactNode;
  columns: (Column<T> | false)[];
  Editor: ComponentType<{ bucket: string; rule?: T }>;
  nameOf: (rule: T) => string | undefined;
  /** What deleting the rule does. */
  lossOf: (rule: T) => string;
}

export function RulesCard<T>({ bucket, setting, label, empty, columns, Editor, nameOf, lossOf, ...card }: Props<T>) {
  const mayEdit = usePermissions(bucket)(`Put${setting.permission}`);
  const query = useSetting(setting, bucket);
  const edit = (rule?: T) => openDialog(<Editor bucket={bucket} rule={rule} />);
  const remove = (rule: T) =>
    confirmAction({
      title: "Delete this rule?",
      submit: "Delete rule",
      effect: lossOf(rule),
      onSubmit: () => changeRule(setting, bucket, rule, undefined),
    });
  const menu = mayEdit && ((rule: T) => ({ Edit: () => edit(rule), Delete: () => remove(rule) }));
  const table = (rules: T[]) => (
    <Table
      label={label}
      rows={rules}
      rowKey={(it) => String(rules.indexOf(it))}
      columns={columns}
      rowName={(it) => `${nameOf(it)}`}
      menu={menu}
    />
  );
  const add = (
    <Button icon={Plus} onPress={() => edit()}>
      Add rule
    </Button>
  );
  return (
    <Card {...card} actions={mayEdit && query.data && add}>
      <Loaded query={query}>{(rules) => (rules.length === 0 ? empty : table(rules))}</Loaded>
    </Card>
  );
}
