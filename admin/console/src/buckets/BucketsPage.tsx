import { Database, Lock, Plus } from "lucide-react";
import { useState } from "react";
import { hasStatus } from "../api/error";
import { bytes, dateTime, number } from "../lib/format";
import { navigate } from "../lib/route";
import { folderHref } from "../objects/links";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Field } from "../ui/fields";
import { NameLink, Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { FilteredTable } from "../ui/Table";
import { CreateBucket } from "./CreateBucket";
import { FirstSteps } from "./FirstSteps";
import { usePlaces } from "./permissions";
import { largestFirst, useBuckets } from "./queries";
import { Traits } from "./Traits";

export function BucketsPage() {
  const buckets = useBuckets();
  const places = usePlaces();
  const [isBySize, setBySize] = useState(false);
  const mayCreate = useSession().is_account_admin || (places.data?.may_create_buckets ?? places.isError);
  // A bucket can be in the list although only some of its folders may be opened.
  const folders = (places.data?.places ?? []).filter((place, _, all) => !all.includes(`${place.split("/")[0]}/`));
  const hasUsage = buckets.data?.[0]?.usage !== undefined;
  return (
    <Page
      title="Buckets"
      actions={
        <>
          <Button onPress={() => openDialog(<OpenBucket />)}>Open by name</Button>
          {mayCreate && (
            <Button
              icon={Plus}
              variant="primary"
              onPress={() => openDialog(<CreateBucket taken={buckets.data?.map(({ name }) => name) ?? []} />)}
            >
              Create bucket
            </Button>
          )}
        </>
      }
    >
      {hasStatus(buckets.error, 403) ? (
        <Loaded query={places}>{({ places }) => <Places places={places} />}</Loaded>
      ) : (
        <Loaded query={buckets}>
          {(rows) => (
            <FilteredTable
              label="Buckets"
              rows={isBySize ? rows.toSorted(largestFirst) : rows}
              rowKey={({ name }) => name}
              empty={
                mayCreate ? (
                  <FirstSteps />
                ) : (
                  <Empty icon={Database} title="No buckets yet">
                    You may not create one. Ask the account’s administrator.
                  </Empty>
                )
              }
              columns={[
                {
                  title: "Name",
                  cell: ({ name, traits }) => (
                    <div className="row">
                      <NameLink icon={Database} name={name} to={folderHref(name)} />
                      <Traits traits={traits} />
                    </div>
                  ),
                },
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
                  sort: { direction: isBySize ? "descending" : undefined, onPress: () => setBySize(!isBySize) },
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
      )}
      {buckets.data && folders.length > 0 && <Places label="Folders" places={folders} />}
    </Page>
  );
}

/** For those who may not list all buckets: what their own policies name. */
function Places({ label = "Buckets", places }: { label?: string; places: string[] }) {
  const rows = places.map((place) => {
    const slash = place.indexOf("/");
    return { name: place.replace(/\/$/, ""), to: folderHref(place.slice(0, slash), place.slice(slash + 1)) };
  });
  return (
    <FilteredTable
      label={label}
      rows={rows}
      rowKey={({ name }) => name}
      empty={
        <Empty icon={Lock} title="You may not list the buckets">
          If someone has shared a bucket or a folder with you, choose “Open by name”.
        </Empty>
      }
      columns={[{ title: "Shared with you", cell: (row) => <NameLink icon={Database} {...row} /> }]}
    />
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
