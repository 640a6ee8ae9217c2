import { admin, type Received, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { count, number } from "../lib/format";
import { type State, StateBadge, Subject } from "../services/parts";
import { useSession } from "../session/session";
import { Button } from "../ui/Button";
import { Card } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Bar } from "../ui/status";
import { FilteredTable } from "../ui/Table";
import { cancelRewrite, encryptExisting, isOver, rewrap } from "./rewriteActions";

type Rewrite = Received<"RewriteInfo">;

const KINDS = {
  encrypt: "Encrypt",
  reencrypt: "Encrypt again",
  rewrap: "Rewrap",
  relocate: "Convert",
  recompress: "Recompress",
};

export function Rewrites() {
  const list = useLive("rewrites", () => unwrap(admin.GET("/admin/v1/rewrites")));
  const mayManage = useSession().can("ManageKms");
  return (
    <Card
      title="Existing objects"
      summary="A new default or generation applies to new objects. A rewrite changes the stored ones."
      actions={
        mayManage && (
          <>
            <Button onPress={() => encryptExisting()}>Encrypt a bucket</Button>
            <Button onPress={rewrap}>Rewrap</Button>
          </>
        )
      }
    >
      <Loaded query={list}>
        {({ rewrites }) => (
          <FilteredTable
            label="Rewrites"
            rows={rewrites}
            rowKey={({ bucket }) => bucket}
            empty={<p className="muted">No rewrites.</p>}
            columns={[
              {
                title: "Bucket",
                cell: (it) => <Subject name={it.bucket} detail={KINDS[it.action]} error={it.last_error} />,
              },
              { title: "State", cell: (it) => <StateBadge state={stateOf(it)} /> },
              { title: "Progress", cell: progress },
            ]}
            rowName={(it) => `the rewrite of ${it.bucket}`}
            menu={mayManage && ((it) => ({ [isOver(it) ? "Forget" : "Stop"]: () => cancelRewrite(it) }))}
          />
        )}
      </Loaded>
    </Card>
  );
}

function stateOf({ state, failed }: Rewrite): State {
  if (state === "done") return failed > 0 ? ["warn", "Done, with versions skipped"] : ["good", "Done"];
  if (state === "failed") return ["bad", "Failed"];
  return state === "running" ? ["accent", "Running"] : ["neutral", "Waiting"];
}

function progress(rewrite: Rewrite) {
  const { bucket, scanned, versions_total, rewritten, failed } = rewrite;
  return (
    <div className="stack tight">
      {versions_total !== null && !isOver(rewrite) && (
        <Bar label={`Progress in ${bucket}`} value={scanned} total={versions_total} />
      )}
      <small>
        {count(scanned, "version")} scanned, {number(rewritten)} rewritten{failed > 0 && `, ${number(failed)} failed`}
      </small>
    </div>
  );
}
