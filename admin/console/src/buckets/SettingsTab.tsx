import { bucketTags, useSetting } from "../s3/settings";
import { TagsCard } from "../ui/TagsCard";
import { EncryptionCard } from "./EncryptionCard";
import { LockCard } from "./LockCard";
import { QuotaCard } from "./QuotaCard";
import { RemovalCard } from "./RemovalCard";
import { VersioningCard } from "./VersioningCard";
import { WebsiteCard } from "./WebsiteCard";

export function SettingsTab({ bucket }: { bucket: string }) {
  const tags = useSetting(bucketTags, bucket);
  return (
    <>
      <div className="columns even">
        <VersioningCard bucket={bucket} />
        <LockCard bucket={bucket} />
        <EncryptionCard bucket={bucket} />
        <QuotaCard bucket={bucket} />
        <WebsiteCard bucket={bucket} />
        <TagsCard tags={tags} max={50} onSave={(tags) => bucketTags.put(bucket, tags)} />
      </div>
      <RemovalCard bucket={bucket} />
    </>
  );
}
