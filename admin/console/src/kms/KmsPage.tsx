import { Download, LockKeyhole, Plus } from "lucide-react";
import { admin, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { dateTime } from "../lib/format";
import { Remark, type State, StateBadge, Subject } from "../services/parts";
import { useSession } from "../session/session";
import { ActionMenu, Button } from "../ui/Button";
import { Page } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { FilteredTable } from "../ui/Table";
import { createKey, exportKeys, type Generation, importKeys, MASTER, retire, rotate, SOURCES } from "./keyActions";
import { Rewrites } from "./Rewrites";
import { countUsage } from "./usage";

/** Each request asks every node, and perhaps Vault. */
const POLL_MS = 30_000;

const needsExport = (key: Generation) => key.source === "built-in" && !key.is_exported && !key.is_retired && !key.error;

export function KmsPage() {
  const list = useLive("kms", () => unwrap(admin.GET("/admin/v1/kms/keys")), POLL_MS);
  const mayManage = useSession().can("ManageKms");
  return (
    <Page
      title="Encryption keys"
      summary="The KMS keys that encrypt objects on disk. Losing a key loses its objects."
      actions={
        mayManage && (
          <>
            <Button variant="primary" icon={Plus} onPress={createKey}>
              Create key
            </Button>
            <ActionMenu
              label="Actions for all keys"
              actions={{
                "Count what needs each key": countUsage,
                "Export keys": exportKeys,
                "Import keys": importKeys,
              }}
            />
          </>
        )
      }
    >
      <Loaded query={list}>
        {({ keys }) => (
          <>
            {keys.some(needsExport) && (
              <Remark tone="warn" text="Some keys exist only on the cluster’s disks. Metadata backups contain no keys.">
                {mayManage && (
                  <Button icon={Download} onPress={exportKeys}>
                    Export keys
                  </Button>
                )}
              </Remark>
            )}
            <KeyTable keys={keys} mayManage={mayManage} />
          </>
        )}
      </Loaded>
      <Rewrites />
    </Page>
  );
}

function KeyTable({ keys, mayManage }: { keys: Generation[]; mayManage: boolean }) {
  return (
    <FilteredTable
      label="Keys"
      rows={keys.toSorted((a, b) => a.name.localeCompare(b.name) || b.generation - a.generation)}
      rowKey={({ name, fingerprint }) => `${name} ${fingerprint}`}
      empty={
        <Empty icon={LockKeyhole} title="No keys">
          The cluster creates its master key when it first needs one.
        </Empty>
      }
      columns={[
        {
          title: "Key",
          cell: ({ name, generation, error, is_retired }) => (
            <Subject
              name={name}
              detail={`Generation ${generation}${name === MASTER ? ", for SSE-S3 and credentials" : ""}`}
              error={is_retired ? null : error}
            />
          ),
        },
        { title: "State", cell: (key) => <StateBadge state={stateOf(key)} /> },
        { title: "Kept in", isWideOnly: true, cell: ({ source }) => SOURCES[source] },
        { title: "Fingerprint", isWideOnly: true, cell: ({ fingerprint }) => <code>{fingerprint}</code> },
        { title: "Created", isWideOnly: true, cell: ({ created_ms }) => <time>{dateTime(created_ms)}</time> },
      ]}
      rowName={(key) => `${key.name}, generation ${key.generation}`}
      menu={
        mayManage &&
        ((key) => ({
          Rotate: key.is_current && (() => rotate(key)),
          Retire: !key.is_retired && !(key.is_current && key.name === MASTER) && (() => retire(key)),
        }))
      }
    />
  );
}

function stateOf(key: Generation): State {
  if (key.is_retired) return ["neutral", "Retired"];
  if (key.error) return ["bad", "Unavailable"];
  if (needsExport(key)) return ["warn", `${key.is_current ? "Current" : "Older"}, not exported`];
  return key.is_current ? ["good", "Current"] : ["neutral", "Older"];
}
