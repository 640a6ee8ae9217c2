// A bucket's compression, and the store's default for new buckets.

import { admin, type Received, unwrap } from "../api/admin";
import { shown } from "../api/shown";
import { ringfort } from "../lib/command";
import { bytes } from "../lib/format";
import { useSession } from "../session/session";
import { type Action, openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import { Select } from "../ui/fields";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { useBucketInfo } from "./queries";

const NAMES: Record<string, string> = {
  off: "Off",
  on: "On, except for encrypted objects",
  "encrypted-too": "On, for encrypted objects too",
};

export function CompressionCard({ bucket }: { bucket: string }) {
  const info = useBucketInfo(bucket);
  const { can, is_account_admin, account } = useSession();
  const mayEdit = can("ManageAccounts") || (is_account_admin && info.data?.owner === account);
  const setting = info.data?.compression;
  return (
    <Card
      title="Compression"
      summary="New objects that shrink take less disk. Sizes and quotas count the plain bytes."
      actions={mayEdit && setting && <Button onPress={() => editCompression(bucket, setting)}>Edit</Button>}
    >
      <Loaded query={info}>
        {({ compression, usage, saved_bytes }) => (
          <div className="row">
            <Badge tone={compression === "off" ? "neutral" : "good"}>{NAMES[compression ?? "off"]}</Badge>
            {usage && saved_bytes ? `Saves ${bytes(saved_bytes)} of ${bytes(usage.bytes)}, before redundancy` : null}
          </div>
        )}
      </Loaded>
    </Card>
  );
}

const editCompression = (name: string, setting: string) =>
  choose(setting, {
    title: `Compression of ${name}`,
    replaces: shown<Received<"BucketInfo">>(["bucket", name], (it) => it.compression),
    effect: "Existing objects stay as they are, until `ringfort rewrite relocate --recompress` converts them.",
    command: (values) => ringfort("bucket compression", [name, values.text("compression")]),
    onSubmit(values) {
      const body = { compression: values.text("compression") };
      return unwrap(admin.PUT("/admin/v1/buckets/{name}/compression", { params: { path: { name } }, body }));
    },
  });

export const editDefaultCompression = (setting = "off") =>
  choose(setting, {
    title: "Compression of new buckets",
    effect: "Existing buckets keep their setting. A start that states another default replaces this one.",
    command: (values) => `echo 'default_compression: ${values.text("compression")}' | ringfort apply -`,
    onSubmit: (values) =>
      unwrap(admin.PUT("/admin/v1/default-compression", { body: { compression: values.text("compression") } })),
  });

function choose(setting: string, action: Omit<Action, "submit">) {
  const hint =
    "The stored size of an encrypted object can reveal something of its contents. SSE-C is never compressed.";
  const fields = (
    <Select label="Setting" name="compression" options={Object.entries(NAMES)} defaultValue={setting} hint={hint} />
  );
  openAction({ ...action, submit: "Save", fields });
}
