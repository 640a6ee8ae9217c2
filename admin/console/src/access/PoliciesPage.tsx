import { Plus, ScrollText } from "lucide-react";
import { href } from "../lib/route";
import { EXAMPLE_POLICY } from "../policy/documents";
import { PolicyEditor } from "../policy/PolicyEditor";
import { text } from "../s3/xml";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import { Field } from "../ui/fields";
import { NameLink, Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { FilteredTable } from "../ui/Table";
import { iam, useIamList } from "./iam";
import { isBuiltIn } from "./PolicyPage";

export function PoliciesPage() {
  const policies = useIamList("ListPolicies");
  const create = () =>
    openDialog(
      <FormDialog
        title="Create a policy"
        submit="Create"
        onSubmit={(values) =>
          iam("CreatePolicy", { PolicyName: values.text("name").trim(), PolicyDocument: values.text("document") })
        }
      >
        <Field label="Name" name="name" isRequired autoFocus />
        <PolicyEditor kind="identity" initial={EXAMPLE_POLICY} />
      </FormDialog>,
    );
  return (
    <Page
      title="Policies"
      summary="Permissions that you can attach to users, groups and roles."
      actions={
        <Button icon={Plus} variant="primary" onPress={create}>
          Create policy
        </Button>
      }
    >
      <Loaded query={policies}>
        {(rows) => (
          <FilteredTable
            label="Policies"
            rows={rows}
            rowKey={(row) => text(row, "Arn")}
            empty={
              <Empty icon={ScrollText} title="No policies yet">
                Create one, then attach it.
              </Empty>
            }
            columns={[
              {
                title: "Name",
                cell: (row) => (
                  <NameLink
                    icon={ScrollText}
                    name={text(row, "PolicyName")}
                    to={href(["policies", text(row, "Arn")])}
                  />
                ),
              },
              {
                title: "Kind",
                isWideOnly: true,
                cell: (row) =>
                  isBuiltIn(text(row, "Arn")) ? <Badge>Built in</Badge> : <Badge tone="accent">Custom</Badge>,
              },
              { title: "Attached", kind: "number", cell: (row) => text(row, "AttachmentCount") },
            ]}
          />
        )}
      </Loaded>
    </Page>
  );
}
