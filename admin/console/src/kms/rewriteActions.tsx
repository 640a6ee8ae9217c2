import { admin, type Received, type Schemas, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { BucketField, given } from "../services/fields";
import { showWarnings } from "../services/parts";
import { openAction } from "../ui/Action";
import { Checkbox } from "../ui/fields";

async function start(body: Schemas["StartRewrite"]) {
  const { warnings } = await unwrap(admin.POST("/admin/v1/rewrites", { body }));
  showWarnings("The rewrite has started", warnings);
}

export const encryptExisting = (bucket?: string) =>
  openAction({
    title: "Encrypt existing objects",
    submit: "Start",
    done: "Encryption started",
    effect:
      "Every unencrypted version gets the bucket’s default encryption, or else SSE-S3, while clients go on working. Ids, dates, tags and locks stay. For new objects, set the default in the bucket’s Settings first.",
    fields: (
      <>
        <BucketField defaultValue={bucket} autoFocus={!bucket} />
        <Checkbox
          label="Also encrypt encrypted objects again"
          name="again"
          hint="They get fresh data keys, and move to the default unless it is weaker."
        />
      </>
    ),
    command: (values) =>
      ringfort("rewrite encrypt", [given(values, "bucket") ?? "BUCKET"], { reencrypt: values.has("again") }),
    onSubmit: (values) =>
      start({ action: values.has("again") ? "reencrypt" : "encrypt", bucket: given(values, "bucket") }),
  });

export const rewrap = () =>
  openAction({
    title: "Rewrap existing objects",
    submit: "Start",
    done: "Rewrapping started",
    effect:
      "Objects move to the current generation of their key, so that you can retire older ones. No data is copied.",
    fields: <BucketField isRequired={false} validate={undefined} hint="Empty means all buckets." />,
    command: (values) => ringfort("rewrite rewrap", [given(values, "bucket") ?? []].flat()),
    onSubmit: (values) => start({ action: "rewrap", bucket: given(values, "bucket") }),
  });

export const isOver = ({ state }: Received<"RewriteInfo">) => state === "done" || state === "failed";

export const cancelRewrite = (rewrite: Received<"RewriteInfo">) =>
  openAction({
    title: `${isOver(rewrite) ? "Forget" : "Stop"} the rewrite of ${rewrite.bucket}?`,
    submit: isOver(rewrite) ? "Forget" : "Stop",
    effect: "What it has rewritten stays so.",
    command: ringfort("rewrite cancel", [rewrite.bucket]),
    onSubmit: () => unwrap(admin.DELETE("/admin/v1/rewrites/{name}", { params: { path: { name: rewrite.bucket } } })),
  });
