import { Plug } from "lucide-react";
import { admin, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { bytes, dateTime } from "../lib/format";
import { href, useRoute } from "../lib/route";
import { StateBadge, Subject } from "../services/parts";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { Card, Page } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Table } from "../ui/Table";
import { connect } from "./connect";
import { ImportPage } from "./ImportPage";
import { Steps } from "./Steps";
import { type Import, stateOf } from "./state";

export function ImportRoutes() {
  const [, name] = useRoute().path;
  return name ? <ImportPage name={name} /> : <ImportsPage />;
}

function ImportsPage() {
  const list = useLive("imports", () => unwrap(admin.GET("/admin/v1/imports")));
  const session = useSession();
  return (
    <Page
      title="Moving in from MinIO"
      summary="Or from another S3 store. It is only read, and stays in use until you switch."
    >
      <Loaded query={list}>
        {({ imports }) => (
          <>
            {imports.length > 0 && <ImportTable imports={imports} />}
            <Card
              title={imports.length > 0 ? "Another import" : "Four steps"}
              summary="Buckets come with their versions and settings. From MinIO, users and policies come too, and keep their keys."
              actions={
                session.can("Import") && (
                  <Button variant="primary" icon={Plug} onPress={() => connect(session, freeName(imports))}>
                    Connect to a store
                  </Button>
                )
              }
            >
              <Steps current={0} />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}

function freeName(imports: Import[]) {
  let name = "default";
  for (let serial = 2; imports.some((job) => job.name === name); serial++) name = `import-${serial}`;
  return name;
}

function ImportTable({ imports }: { imports: Import[] }) {
  return (
    <Table
      label="Imports"
      rows={imports}
      rowKey={({ name }) => name}
      columns={[
        {
          title: "Import",
          cell: ({ name, source, error }) => (
            <Subject name={<a href={href(["imports", name])}>{name}</a>} detail={source} error={error} />
          ),
        },
        { title: "State", cell: (job) => <StateBadge state={stateOf(job)} /> },
        { title: "Size", kind: "number", isWideOnly: true, cell: ({ total }) => bytes(total.bytes) },
        { title: "Started", isWideOnly: true, cell: ({ started_ms }) => dateTime(started_ms) },
      ]}
    />
  );
}
