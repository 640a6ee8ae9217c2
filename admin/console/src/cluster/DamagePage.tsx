import { ShieldCheck } from "lucide-react";
import { useState } from "react";
import { admin, type Received, type Schemas, unwrap } from "../api/admin";
import { pages } from "../api/pages";
import { inConsoleTerms } from "../lib/advice";
import { ringfort } from "../lib/command";
import { capitalize, count, dateTime } from "../lib/format";
import { given } from "../services/fields";
import { useSession } from "../session/session";
import type { Task } from "../tasks/Task";
import { startTask } from "../tasks/TaskViews";
import { openAction } from "../ui/Action";
import { Button } from "../ui/Button";
import { Checkbox, Field } from "../ui/fields";
import { Page } from "../ui/layout";
import { MorePages, usePages } from "../ui/MorePages";
import { Empty, Loaded } from "../ui/states";
import { Badge, Prose } from "../ui/status";
import { FilteredTable } from "../ui/Table";

type Version = Received<"DamagedVersion">;

const CAUSES: Record<Schemas["DamageCause"], string> = {
  body_lost: "Lost",
  tiered_body_lost: "Lost in its tier",
  key_missing: "Key missing",
  wrong_parity: "Wrong parity",
  suspected: "Suspected",
};

export function DamagePage() {
  const { can } = useSession();
  const [is_accepted, setAccepted] = useState(false);
  const query = usePages(
    ["damage", is_accepted],
    (cursor) => unwrap(admin.POST("/admin/v1/damage/list", { body: { is_accepted, cursor } })),
    ({ versions }) => versions.length > 0,
  );
  const versions = query.data?.pages.flatMap((page) => page.versions) ?? [];
  const mayAccept = can("Recover") && !is_accepted;
  return (
    <Page
      title="Damaged objects"
      summary="Versions that a read or a check has found unreadable, and what would bring them back."
      actions={
        <>
          {versions.length > 0 && <Button onPress={() => checkAgain(is_accepted)}>Check again</Button>}
          <Button onPress={verify}>Verify objects</Button>
        </>
      }
    >
      <Checkbox label="Show accepted losses instead" checked={is_accepted} onChange={() => setAccepted(!is_accepted)} />
      <Loaded query={query}>
        {() => (
          <>
            <FilteredTable
              label="Damaged versions"
              rows={versions}
              rowKey={({ bucket, key, version_id, since_ms }) => `${bucket}/${key} ${version_id || since_ms}`}
              empty={
                !query.hasNextPage && (
                  <Empty icon={ShieldCheck} title={is_accepted ? "No accepted losses" : "No damage is known"}>
                    The overview says when all objects were last verified.
                  </Empty>
                )
              }
              columns={[
                { title: "Version", cell: describe },
                {
                  title: "Cause",
                  cell: ({ cause }) => <Badge tone={is_accepted ? "neutral" : "bad"}>{CAUSES[cause]}</Badge>,
                },
                {
                  title: "Found",
                  kind: "number",
                  isWideOnly: true,
                  cell: (it) => <span className="muted">{dateTime(it.since_ms)}</span>,
                },
              ]}
              rowName={(it) => it.key}
              menu={mayAccept && ((it) => ({ "Accept the loss": it.bucket !== "" && (() => accept(it)) }))}
            />
            <MorePages query={query} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function describe({ bucket, key, version_id, reason, remedy }: Version) {
  return (
    <div className="subject">
      <strong>
        <bdi>{bucket ? `${bucket}/${key}` : key}</bdi>
      </strong>
      <small>
        <bdi>{[version_id && `Version ${version_id}`, reason].filter(Boolean).join(": ")}</bdi>
      </small>
      <p>
        <Prose text={capitalize(inConsoleTerms(remedy))} />
      </p>
    </div>
  );
}

const checkAgain = (is_accepted: boolean) =>
  openAction({
    title: "Read them again?",
    submit: "Check",
    done: "Checked",
    effect: "Versions that are repaired or deleted leave the list.",
    command: ringfort("damage check", [], { accepted: is_accepted }),
    async onSubmit(_, progress) {
      let checked = 0;
      for await (const page of pages((cursor) =>
        unwrap(admin.POST("/admin/v1/damage/check", { body: { is_accepted, cursor } })),
      )) {
        checked += page.ended + page.versions.length;
        progress(`${count(checked, "version")} checked.`);
      }
    },
  });

const accept = ({ bucket, key, version_id, subject, remedy }: Version) =>
  openAction({
    title: `Accept the loss of “${key}”?`,
    submit: "Accept",
    isDestructive: true,
    effect: [".catalog", "metadata"].includes(subject)
      ? `This cannot be undone. ${inConsoleTerms(remedy)}`
      : "This deletes nothing, and reads of this version still fail. It is no longer reported as a problem.",
    command: ringfort("damage accept", [], { bucket, key, "version-id": version_id }),
    async onSubmit(_, progress) {
      for await (const { next } of pages((cursor) =>
        unwrap(admin.POST("/admin/v1/damage/accept", { body: { bucket, key, version_id, cursor } })),
      ))
        if (next !== null) progress("Searching.");
    },
  });

const verify = () =>
  openAction({
    title: "Verify objects",
    submit: "Start",
    effect: "This reads every version, which loads the disks. Keep this tab open until it ends.",
    fields: <Field label="Only this bucket" name="bucket" placeholder="All buckets" />,
    command: (values) => ringfort("verify", [], { objects: true, bucket: given(values, "bucket") }),
    async onSubmit(values) {
      const bucket = given(values, "bucket");
      async function run(task: Task) {
        for await (const page of pages((cursor) =>
          task.send(() => unwrap(admin.POST("/admin/v1/verify", { body: { bucket, cursor } }))),
        )) {
          task.advance({ objects: page.versions, bytes: page.bytes_read });
          for (const it of [...page.unreadable, ...page.wrong_parity]) task.fail(`${it.bucket}/${it.key}`, it.reason);
          for (const it of page.unchecked) task.fail(`${it.bucket}/…`, `Not checked: ${it.reason}`);
          task.signal.throwIfAborted();
        }
      }
      startTask({ verbs: ["Verifying", "Verified"], subject: bucket ?? "all objects", run });
    },
  });
