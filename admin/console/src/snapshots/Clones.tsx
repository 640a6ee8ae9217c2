import { admin, type Received, unwrap } from "../api/admin";
import { useLive } from "../cluster/queries";
import { ringfort } from "../lib/command";
import { bytes, count, number } from "../lib/format";
import { Remark } from "../services/parts";
import { useSession } from "../session/session";
import { openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import { Select } from "../ui/fields";
import { Card } from "../ui/layout";
import { Failure } from "../ui/states";
import { Bar } from "../ui/status";

type Clone = Received<"CloneInfo">;

const resume = ({ source, snapshot, bucket, prefix }: Clone) =>
  openAction({
    title: `Resume the clone ${bucket}?`,
    submit: "Resume",
    effect: "It tries the missing objects again.",
    command: ringfort("bucket clone", [source, bucket], { snapshot, prefix }),
    onSubmit: () => unwrap(admin.POST("/admin/v1/clones", { body: { source, snapshot, bucket, prefix } })),
  });

const cancel = ({ bucket: name }: Clone) =>
  openAction({
    title: `Give up the clone ${name}?`,
    submit: "Give up",
    isDestructive: true,
    fields: (
      <Select
        label="The new bucket"
        name="fate"
        options={[
          ["keep", "Opens with what it has"],
          ["delete", "Is deleted with its contents"],
        ]}
      />
    ),
    command: (values) => ringfort("bucket clones cancel", [name], { [values.text("fate") || "keep"]: true }),
    onSubmit: (values) =>
      unwrap(
        admin.POST("/admin/v1/clones/{name}/cancel", {
          params: { path: { name } },
          body: { keeps_bucket: values.text("fate") === "keep" },
        }),
      ),
  });

/** The clones that are not finished: all of them, or the one that fills `bucket`. */
export function Clones({ bucket }: { bucket?: string }) {
  const list = useLive("clones", () => unwrap(admin.GET("/admin/v1/clones")));
  const { can } = useSession();
  if (list.error) return <Failure error={list.error} />;
  return list.data?.clones
    .filter((clone) => !bucket || clone.bucket === bucket)
    .map((clone) => (
      <Card
        key={clone.bucket}
        title={`Cloning ${clone.source} into ${clone.bucket}`}
        summary={`${number(clone.objects)} of ${clone.objects_total === null ? "its objects" : count(clone.objects_total, "object")} so far (${bytes(clone.bytes)}), from the snapshot ${clone.snapshot}.`}
        actions={
          can("ManageAccounts") && (
            <>
              {clone.state === "incomplete" && can("InspectObjects") && (
                <Button onPress={() => resume(clone)}>Resume</Button>
              )}
              <Button variant="danger" onPress={() => cancel(clone)}>
                Give up
              </Button>
            </>
          )
        }
      >
        {clone.objects_total !== null && (
          <Bar label="Objects cloned" value={clone.objects} total={clone.objects_total} />
        )}
        {clone.error && <Remark tone={clone.state === "incomplete" ? "bad" : "warn"} text={clone.error} />}
      </Card>
    ));
}
