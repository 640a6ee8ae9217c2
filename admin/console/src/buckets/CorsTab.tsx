import { Globe } from "lucide-react";
import { splitList } from "../lib/format";
import { type CorsRule, changeRule, cors } from "../s3/settings";
import { FormDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field } from "../ui/fields";
import { Empty } from "../ui/states";
import { RulesCard } from "./RulesCard";

export const CorsTab = ({ bucket }: { bucket: string }) => (
  <RulesCard
    bucket={bucket}
    setting={cors}
    title="Cross-origin requests"
    summary="Which websites may call this bucket from a browser. The first matching rule applies."
    label="CORS rules"
    empty={
      <Empty icon={Globe} title="No CORS rules">
        The console and S3 clients need none.
      </Empty>
    }
    columns={[
      { title: "Origins", cell: (rule) => <bdi>{rule.AllowedOrigin.join("\n")}</bdi> },
      { title: "Methods", cell: (rule) => rule.AllowedMethod.join(", ") },
      { title: "Allowed headers", isWideOnly: true, cell: (rule) => rule.AllowedHeader.join(", ") },
      { title: "Exposed headers", isWideOnly: true, cell: (rule) => rule.ExposeHeader.join(", ") },
    ]}
    Editor={EditRule}
    nameOf={(rule) => rule.AllowedOrigin[0]}
    lossOf={(rule) => `Pages on ${rule.AllowedOrigin.join(", ")} lose the access that it gives them.`}
  />
);

function EditRule({ bucket, rule }: { bucket: string; rule?: CorsRule }) {
  function save(values: FormValues) {
    if (!values.has("method")) throw new Error("Choose at least one method.");
    return changeRule(cors, bucket, rule, {
      ID: rule?.ID,
      // A browser sends its origin without a final slash, so one with a slash would never match.
      AllowedOrigin: splitList(values.text("origins")).map((origin) => origin.replace(/\/$/, "")),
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
