import { objectLock, useSetting, versioning } from "../s3/settings";
import { Button } from "../ui/Button";
import { confirmAction } from "../ui/Dialog";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Badge } from "../ui/status";
import { usePermissions } from "./permissions";

export function VersioningCard({ bucket }: { bucket: string }) {
  const mayEdit = usePermissions(bucket)("PutBucketVersioning");
  const setting = useSetting(versioning, bucket);
  const hasLock = useSetting(objectLock, bucket).data;
  const isOn = setting.data === "Enabled";
  const verb = isOn ? "Suspend" : "Enable";
  const toggle = () =>
    confirmAction({
      title: `${verb} versioning?`,
      submit: verb,
      isDestructive: isOn,
      effect: isOn
        ? "Existing versions stay. What is written from now on is lost when it is overwritten or deleted."
        : "Older versions take up space until you or a lifecycle rule delete them.",
      onSubmit: () => versioning.put(bucket, isOn ? "Suspended" : "Enabled"),
    });
  return (
    <Card
      title="Versioning"
      summary="Keeps what is overwritten or deleted."
      actions={mayEdit && setting.isSuccess && !hasLock && <Button onPress={toggle}>{verb}</Button>}
    >
      <Loaded query={setting}>
        {(status) => (
          <div className="row">
            <Badge tone={isOn ? "good" : "neutral"}>{status || "Off"}</Badge>
            {hasLock && "Object lock keeps it on."}
          </div>
        )}
      </Loaded>
    </Card>
  );
}
