import { useState } from "react";
import { count } from "../lib/format";
import { replaceSetting, useSetting, type Website, website } from "../s3/settings";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Field, Select } from "../ui/fields";
import { Card, Facts } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Badge, Notice } from "../ui/status";
import { usePermissions } from "./permissions";

export function WebsiteCard({ bucket }: { bucket: string }) {
  const mayEdit = usePermissions(bucket)("PutBucketWebsite");
  const setting = useSetting(website, bucket);
  const edit = () => openDialog(<EditWebsite bucket={bucket} current={setting.data ?? null} />);
  return (
    <Card
      title="Website"
      summary="Serves public objects as pages."
      actions={mayEdit && setting.isSuccess && <Button onPress={edit}>{setting.data ? "Edit" : "Enable"}</Button>}
    >
      <Loaded query={setting}>
        {(site) =>
          site ? (
            <Facts
              facts={{
                "Index page": site.index,
                "Error page": site.error,
                "Redirects to": site.host && (site.protocol ? `${site.protocol}://${site.host}` : site.host),
                Routing: site.rules.length > 0 && count(site.rules.length, "rule"),
              }}
            />
          ) : (
            <div className="row">
              <Badge>Off</Badge>
            </div>
          )
        }
      </Loaded>
    </Card>
  );
}

function EditWebsite({ bucket, current }: { bucket: string; current: Website | null }) {
  const [mode, setMode] = useState(current?.host ? "redirect" : "pages");
  async function save(values: FormValues) {
    if (mode === "off") return replaceSetting(website, bucket, current, null);
    const rules = mode === "pages" ? (current?.rules ?? []) : [];
    const text = (name: string) => values.text(name).trim();
    return replaceSetting(website, bucket, current, {
      index: text("index"),
      error: text("error"),
      host: text("host"),
      protocol: text("protocol"),
      rules,
    });
  }
  const ruleCount = current?.rules.length ?? 0;
  return (
    <FormDialog title="Website" submit="Save" onSubmit={save}>
      <Select
        label="Visitors get"
        options={[
          ["pages", "This bucket’s objects"],
          ["redirect", "A redirect to another host"],
          ["off", "No website"],
        ]}
        value={mode}
        onChange={(event) => setMode(event.target.value)}
      />
      {mode === "pages" && (
        <div className="fields">
          <Field label="Index page" name="index" isRequired defaultValue={current?.index || "index.html"} />
          <Field label="Error page" name="error" defaultValue={current?.error} />
        </div>
      )}
      {mode === "redirect" && (
        <div className="fields">
          <Field label="Host" name="host" isRequired defaultValue={current?.host} />
          <Select
            label="Protocol"
            name="protocol"
            options={[["", "As requested"], "https", "http"]}
            defaultValue={current?.protocol}
          />
        </div>
      )}
      {mode !== "pages" && ruleCount > 0 && (
        <Notice tone="warn">This deletes {count(ruleCount, "routing rule")}.</Notice>
      )}
      {mode !== "off" && (
        <p className="muted">
          Gateways serve it if they run with <code>--website-listen</code>.
          {mode === "pages" && " Visitors are anonymous, so make the objects public under Policy."}
        </p>
      )}
    </FormDialog>
  );
}
