import { bucketTags, replaceSetting, useSetting } from "../s3/settings";
import { TagsCard } from "../ui/TagsCard";
import { CompressionCard } from "./CompressionCard";
import { EncryptionCard } from "./EncryptionCard";
import { LockCard } from "./LockCard";
import { usePermissions } from "./permissions";
import { QuotaCard, RateLimitCard } from "./QuotaCard";
import { RemovalCard } from "./RemovalCard";
import { VersioningCard } from "./VersioningCard";
import { WebsiteCard } from "./WebsiteCard";

export function SettingsTab({ bucket }: { bucket: string }) {
  const may = usePermissions(bucket);
  const tags = useSetting(bucketTags, bucket);
  return (
    <>
      <div className="columns even">
        {may("GetBucketVersioning") && <VersioningCard bucket={bucket} />}
        {may("GetBucketObjectLockConfiguration") && <LockCard bucket={bucket} />}
        {may("GetEncryptionConfiguration") && <EncryptionCard bucket={bucket} />}
        {may("GetBucketWebsite") && <WebsiteCard bucket={bucket} />}
        <QuotaCard bucket={bucket} />
        <RateLimitCard bucket={bucket} />
        <CompressionCard bucket={bucket} />
        {may("GetBucketTagging") && (
          <TagsCard
            tags={tags}
            max={50}
            mayEdit={may("PutBucketTagging")}
            onSave={(next) => replaceSetting(bucketTags, bucket, tags.data, next)}
          />
        )}
      </div>
      <RemovalCard bucket={bucket} />
    </>
  );
}
