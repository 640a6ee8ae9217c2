import { Globe, Plus } from "lucide-react";
import { splitList } from "../lib/format";
import { type CorsRule, changeRule, cors, useSetting } from "../s3/settings";
import { ActionMenu, Button } from "../ui/Button";
import { confirmAction, FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field } from "../ui/fields";
import { Card } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/Table";
import { usePermissions } from "./permissions";

export function CorsTab({ bucket }: { bucket: string }) {
  const mayEdit = usePermissions(bucket)("PutBucketCORS");
  const setting = useSetting(cors, bucket);
  const edit = (rule?: CorsRule) => openDialog(<EditRule bucket={bucket} rule={rule} />);
  const remove = (rule: CorsRule) =>
    confirmAction({
      title: "Delete this rule?",
      submit: "Delete rule",
      effect: `Pages on ${rule.AllowedOrigin.join(", ")} lose the access that it gives them.`,
      onSubmit: () => changeRule(cors, bucket, rule, undefined),
    });
  return (
    <Card
      title="Cross-origin requests"
      summary="Which websites may call this bucket from a browser. The first matching rule applies."
      actions={
        mayEdit &&
        setting.data && (
          <Button icon={Plus} onPress={() => edit()}>
            Add rule
          </Button>
        )
      }
    >
      <Loaded query={setting}>
        {(rules) =>
          rules.length === 0 ? (
            <Empty icon={Globe} title="No CORS rules">
              The console and S3 clients need none.
            </Empty>
          ) : (
            <Table
              label="CORS rules"
              rows={rules}
              rowKey={(rule) => String(rules.indexOf(rule))}
              columns={[
                { title: "Origins", cell: (rule) => <bdi>{rule.AllowedOrigin.join("\n")}</bdi> },
                { title: "Methods", cell: (rule) => rule.AllowedMethod.join(", ") },
                { title: "Allowed headers", isWideOnly: true, cell: (rule) => rule.AllowedHeader.join(", ") },
                { title: "Exposed headers", isWideOnly: true, cell: (rule) => rule.ExposeHeader.join(", ") },
                mayEdit && {
                  title: "Actions",
                  kind: "controls",
                  cell: (rule) => (
                    <ActionMenu
                      label={`Actions for ${rule.AllowedOrigin[0]}`}
                      actions={{ Edit: () => edit(rule), Delete: () => remove(rule) }}
                    />
                  ),
                },
              ]}
            />
          )
        }
      </Loaded>
    </Card>
  );
}

function EditRule({ bucket, rule }: { bucket: string; rule?: CorsRule }) {
  function save(values: FormValues) {
    if (!values.has("method")) throw new Error("Choose at least one method.");
    return changeRule(cors, bucket, rule, {
      ID: rule?.ID,
      AllowedOrigin: splitList(values.text("origins")),
      AllowedMethod: values.getAll("method").map(String),
      AllowedHeader: splitList(values.text("allowed")),
      ExposeHeader: splitList(values.text("exposed")),
      MaxAgeSeconds: values.text("age") || undefined,
    });
  }
  return (
    <FormDialog title="CORS rule" submit="Save" onSubmit={save}>
      <Field
        label="Origins"
        name="origins"
        isRequired
        autoFocus
        placeholder="https://app.example.com"
        hint="Separate several with commas. * matches any."
        defaultValue={rule?.AllowedOrigin.join(", ")}
      />
      <fieldset className="row spread">
        <legend>Methods</legend>
        {["GET", "HEAD", "PUT", "POST", "DELETE"].map((method) => (
          <Checkbox
            key={method}
            name="method"
            label={method}
            value={method}
            defaultChecked={(rule?.AllowedMethod ?? ["GET", "HEAD"]).includes(method)}
          />
        ))}
      </fieldset>
      <div className="fields">
        <Field label="Allowed headers" name="allowed" defaultValue={rule?.AllowedHeader.join(", ") ?? "*"} />
        <Field label="Exposed headers" name="exposed" defaultValue={rule?.ExposeHeader.join(", ") ?? "ETag"} />
        <Field label="Cache for (seconds)" name="age" type="number" min={0} defaultValue={rule?.MaxAgeSeconds} />
      </div>
    </FormDialog>
  );
}
