import { EncryptionCard } from "./EncryptionCard";
import { LockCard } from "./LockCard";
import { QuotaCard } from "./QuotaCard";
import { RemovalCard } from "./RemovalCard";
import { VersioningCard } from "./VersioningCard";

export function SettingsTab({ bucket }: { bucket: string }) {
  return (
    <>
      <div className="columns even">
        <VersioningCard bucket={bucket} />
        <LockCard bucket={bucket} />
        <EncryptionCard bucket={bucket} />
        <QuotaCard bucket={bucket} />
      </div>
      <RemovalCard bucket={bucket} />
    </>
  );
}
