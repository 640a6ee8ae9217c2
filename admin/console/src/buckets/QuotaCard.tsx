import { admin, unwrap } from "../api/admin";
import { bytes, exactBytes, number, parseBytes } from "../lib/format";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Field } from "../ui/fields";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Bar, fillTone } from "../ui/status";
import { useBucketInfo } from "./queries";

export function QuotaCard({ bucket }: { bucket: string }) {
  const info = useBucketInfo(bucket);
  const mayEdit = useSession().can("SetLimits");
  const quota = info.data?.quota;
  function save(values: FormValues) {
    const [size, objects] = [values.text("size").trim(), values.text("objects")];
    const body = { bytes: size ? parseBytes(size) : null, objects: objects ? Number(objects) : null };
    return unwrap(admin.PUT("/admin/v1/buckets/{name}/quota", { params: { path: { name: bucket } }, body }));
  }
  const edit = () =>
    openDialog(
      <FormDialog title="Quota" submit="Save" onSubmit={save}>
        <p>Writes beyond the quota are refused. Nothing is deleted.</p>
        <div className="fields">
          <Field
            label="Size"
            name="size"
            placeholder="No limit"
            hint="Such as 500 GiB."
            defaultValue={typeof quota?.bytes === "number" ? exactBytes(quota.bytes) : ""}
          />
          <Field
            label="Objects"
            name="objects"
            placeholder="No limit"
            type="number"
            min={0}
            defaultValue={quota?.objects?.toString()}
          />
        </div>
      </FormDialog>,
    );
  return (
    <Card
      title="Usage and quota"
      summary={`Versions and unfinished uploads count.${mayEdit ? "" : " Operators set quotas."}`}
      actions={mayEdit && quota && <Button onPress={edit}>Edit</Button>}
    >
      <Loaded query={info}>
        {({ usage, quota }) => (
          <div className="fields">
            <Usage label="Size" used={usage?.bytes} limit={quota.bytes} format={bytes} />
            <Usage label="Objects" used={usage?.objects} limit={quota.objects} format={number} />
          </div>
        )}
      </Loaded>
    </Card>
  );
}

function Usage({
  label,
  used,
  limit,
  format,
}: {
  label: string;
  used?: number;
  limit: number | null;
  format: (value: number) => string;
}) {
  return (
    <div className="stack tight">
      <small>{label}</small>
      <p>
        <strong>{used === undefined ? "Counting" : format(used)}</strong>{" "}
        <span className="muted">{limit === null ? "· no limit" : `of ${format(limit)}`}</span>
      </p>
      {limit !== null && used !== undefined && (
        <Bar label={`${label} used`} value={used} total={limit} tone={fillTone(used, limit)} />
      )}
    </div>
  );
}
