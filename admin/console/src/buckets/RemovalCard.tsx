import { count } from "../lib/format";
import { href, navigate } from "../lib/route";
import { deleteAllVersions } from "../s3/delete";
import { abortAllUploads } from "../s3/multipart";
import { s3 } from "../s3/request";
import { useSnapshots } from "../snapshots/point";
import type { Task } from "../tasks/Task";
import { startTask } from "../tasks/TaskViews";
import { Button } from "../ui/Button";
import { confirmAction, FormDialog, openDialog } from "../ui/Dialog";
import { TypeToConfirm } from "../ui/fields";
import { Card } from "../ui/layout";
import { Notice } from "../ui/status";
import { usePermissions } from "./permissions";
import { describeUsage, useBucketInfo } from "./queries";

export function RemovalCard({ bucket }: { bucket: string }) {
  const may = usePermissions(bucket);
  const remove = () =>
    confirmAction({
      title: `Delete ${bucket}?`,
      submit: "Delete bucket",
      done: "Bucket deleted",
      effect: "Its policy, settings and unfinished uploads will be lost, and any account can take its name.",
      onSubmit: () => s3("DELETE", "DeleteBucket", { bucket }).then(() => navigate(href(["buckets"]))),
    });
  const mayEmpty = may("ListBucketVersions") && may("DeleteObjectVersion");
  if (!mayEmpty && !may("DeleteBucket")) return null;
  return (
    <Card
      title="Empty or delete"
      summary="Only an empty bucket can be deleted."
      actions={
        <>
          {mayEmpty && (
            <Button variant="danger" onPress={() => openDialog(<EmptyBucket bucket={bucket} />)}>
              Empty bucket
            </Button>
          )}
          {may("DeleteBucket") && (
            <Button variant="danger" onPress={remove}>
              Delete bucket
            </Button>
          )}
        </>
      }
    />
  );
}

function EmptyBucket({ bucket }: { bucket: string }) {
  const usage = useBucketInfo(bucket).data?.usage;
  const snapshots = useSnapshots(bucket).data?.snapshots.length ?? 0;
  async function run(task: Task) {
    await deleteAllVersions(task, bucket);
    await abortAllUploads(bucket, task);
  }
  return (
    <FormDialog
      title={`Empty ${bucket}?`}
      submit="Empty bucket"
      isDestructive
      onSubmit={async () => startTask({ verbs: ["Emptying", "Deleted"], subject: bucket, run })}
    >
      <Notice tone="bad">
        All objects, older versions and unfinished uploads will be lost for good
        {usage && `: about ${describeUsage(usage)}`}. Versions that a snapshot, a lock or a policy protects stay, hidden
        behind a delete marker.
      </Notice>
      {snapshots > 0 && (
        <Notice tone="warn">
          This bucket has {count(snapshots, "snapshot")}. To free all of its space, delete its snapshots first.
        </Notice>
      )}
      <TypeToConfirm word={bucket} />
    </FormDialog>
  );
}
