import { notifications } from "../s3/notifications";
import { encryption, objectLock, useIsPublic, useIsReplicated, useSetting, versioning, website } from "../s3/settings";
import { Badge } from "../ui/status";

/** What is special about a bucket, as far as the user may read its settings. */
export function Traits({ bucket }: { bucket: string }) {
  const traits = {
    Versioned: useSetting(versioning, bucket).data === "Enabled",
    "Object lock": useSetting(objectLock, bucket).data,
    "Encrypts uploads": useSetting(encryption, bucket).data?.algorithm,
    Replicates: useIsReplicated(bucket).data,
    "Sends events": useSetting(notifications, bucket).data?.length,
    Website: useSetting(website, bucket).data,
    Public: useIsPublic(bucket).data,
  };
  return Object.entries(traits)
    .filter(([, applies]) => applies)
    .map(([name]) => (
      <Badge key={name} tone={name === "Public" ? "warn" : "accent"}>
        {name}
      </Badge>
    ));
}
