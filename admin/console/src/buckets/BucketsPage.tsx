import { Database, Plus } from "lucide-react";
import { bytes, dateTime, number } from "../lib/format";
import { navigate } from "../lib/route";
import { folderHref } from "../objects/links";
import { s3 } from "../s3/request";
import { versioning } from "../s3/settings";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Checkbox, Field } from "../ui/fields";
import { NameLink, Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { FilteredTable } from "../ui/Table";
import { useBuckets } from "./queries";

export function BucketsPage() {
  const buckets = useBuckets();
  const hasUsage = buckets.data?.[0]?.usage !== undefined;
  return (
    <Page
      title="Buckets"
      actions={
        <>
          <Button onPress={() => openDialog(<OpenBucket />)}>Open by name</Button>
          <Button
            icon={Plus}
            variant="primary"
            onPress={() => openDialog(<CreateBucket taken={buckets.data?.map(({ name }) => name) ?? []} />)}
          >
            Create bucket
          </Button>
        </>
      }
    >
      <Loaded query={buckets}>
        {(rows) => (
          <FilteredTable
            label="Buckets"
            rows={rows}
            rowKey={({ name }) => name}
            empty={
              <Empty icon={Database} title="No buckets yet">
                A bucket holds objects, and the rules for them. Create one to start.
              </Empty>
            }
            columns={[
              { title: "Name", cell: ({ name }) => <NameLink icon={Database} name={name} to={folderHref(name)} /> },
              rows.some(({ owner }) => owner !== rows[0]?.owner) && {
                title: "Account",
                isWideOnly: true,
                cell: ({ owner }) => owner,
              },
              hasUsage && {
                title: "Objects",
                kind: "number",
                isWideOnly: true,
                cell: ({ usage }) => usage && number(usage.objects),
              },
              hasUsage && {
                title: "Size",
                kind: "number",
                cell: ({ usage, quota }) => (
                  <>
                    {usage ? bytes(usage.bytes) : "Counting"}
                    {typeof quota?.bytes === "number" && <span className="muted"> of {bytes(quota.bytes)}</span>}
                  </>
                ),
              },
              {
                title: "Created",
                kind: "number",
                isWideOnly: true,
                cell: ({ created_ms }) => <span className="muted">{dateTime(created_ms)}</span>,
              },
            ]}
          />
        )}
      </Loaded>
    </Page>
  );
}

function CreateBucket({ taken }: { taken: string[] }) {
  async function create(values: FormValues) {
    const bucket = values.text("name").trim();
    // S3 reports success for a bucket that one already owns.
    if (taken.includes(bucket)) throw new Error("A bucket of this name exists.");
    await s3(
      "PUT",
      "CreateBucket",
      { bucket },
      { headers: values.has("lock") ? { "x-amz-bucket-object-lock-enabled": "true" } : {} },
    );
    if (values.has("versioning")) await versioning.put(bucket, "Enabled");
    navigate(folderHref(bucket));
  }
  return (
    <FormDialog title="Create a bucket" submit="Create" onSubmit={create}>
      <Field
        label="Name"
        name="name"
        autoFocus
        hint="3 to 63 lower-case letters, digits, hyphens and dots."
        validate={(name) =>
          /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/.test(name.trim()) ? null : "This is not a valid bucket name."
        }
      />
      <Checkbox name="versioning" label="Keep versions" hint="You can restore what was overwritten or deleted." />
      <Checkbox
        name="lock"
        label="Object lock"
        hint="Allows retention and legal holds. Turns versioning on for good."
      />
    </FormDialog>
  );
}

function OpenBucket() {
  async function open(values: FormValues) {
    const [bucket = "", ...folders] = values
      .text("name")
      .trim()
      .replace(/^s3:\/\/|\/$/g, "")
      .split("/");
    navigate(folderHref(bucket, folders.map((name) => `${name}/`).join("")));
  }
  return (
    <FormDialog title="Open a bucket" submit="Open" onSubmit={open}>
      <Field
        label="Bucket or folder"
        name="name"
        isRequired
        autoFocus
        placeholder="homes/alice"
        hint="For what you may use, but do not see in the list."
      />
    </FormDialog>
  );
}
