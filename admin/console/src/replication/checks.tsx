import { admin, type Received, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { count, number } from "../lib/format";
import { pause, Remark, Subject, showResult } from "../services/parts";
import { openAction } from "../ui/Action";
import { Checkbox } from "../ui/fields";
import { FilteredTable } from "../ui/Table";
import { describeLink, destinationOf, type Link, linkState } from "./state";

export const checkCopies = (bucket: string) =>
  openAction({
    title: `Check the copies of ${bucket}`,
    submit: "Check",
    effect: "This waits until everything written so far is sent, and then checks that the destinations still have it.",
    command: ringfort("replication show", [bucket], { wait: true }),
    async onSubmit(_, progress) {
      const ask = (position?: Received<"FeedPosition">) =>
        unwrap(
          admin.POST("/admin/v1/replication/{bucket}/check", { params: { path: { bucket } }, body: { position } }),
        );
      let answer = await ask();
      while (!answer.is_checked) {
        const stuck = answer.links.find((link) => link.needs_action);
        progress(stuck ? `Waiting for ${describeLink(stuck)}` : "Waiting until everything is sent…");
        await pause();
        answer = await ask(answer.position);
      }
      showResult(
        "The result of the check",
        answer.links.map((link) => (
          <Remark key={destinationOf(link)} tone={linkState(link)[0]} text={describeLink(link)} />
        )),
      );
    },
  });

const DIFFERENCES = {
  missing: "The destination lacks a version",
  current: "Another version is current there",
  extra: "Note: the destination has more versions",
  order: "Note: older versions are in another order",
};

const SHOWN_MAX = 1000;

export function compare(link: Link, mayAccept: boolean) {
  const [bucket, target] = [link.bucket, destinationOf(link)];
  openAction({
    title: `Compare ${bucket} with ${target}`,
    submit: "Compare",
    effect: "This lists all versions on both sides. It compares no bodies, tags or locks.",
    fields: mayAccept && (
      <Checkbox
        label="Accept the differences"
        name="accept"
        hint="What was deleted or overwritten there stays so, and is no longer reported."
      />
    ),
    command: (values) => ringfort("replication compare", [bucket], { to: target, accept: values.has("accept") }),
    async onSubmit(values, progress) {
      const shown: Received<"Difference">[] = [];
      const found = { keys: 0, differences: 0, faults: 0, accepted: 0 };
      let after: string | null = null;
      do {
        const page: Received<"ComparePage"> = await unwrap(
          admin.POST("/admin/v1/replication/{bucket}/compare", {
            params: { path: { bucket } },
            body: { target, after, accept: values.has("accept") },
          }),
        );
        found.keys += page.keys;
        found.differences += page.differences.length;
        found.accepted += page.accepted.length;
        found.faults += page.differences.filter(
          ({ kind, key }) => (kind === "missing" || kind === "current") && !page.accepted.includes(key),
        ).length;
        shown.push(...page.differences.slice(0, SHOWN_MAX - shown.length));
        progress(`${count(found.keys, "key")} so far`);
        after = page.next;
      } while (after !== null);
      showResult(
        "The result of the comparison",
        <>
          <Remark
            tone={found.faults > 0 ? "bad" : "good"}
            text={`${count(found.keys, "key")} compared, ${number(found.faults)} missing or different${found.accepted > 0 ? `, ${number(found.accepted)} accepted` : ""}.`}
          />
          {!link.rules.includes("all objects") && <small>This covers only {link.rules.join(", and ")}.</small>}
          <FilteredTable
            label="Differences"
            rows={shown}
            rowKey={({ key }) => key}
            empty={null}
            columns={[{ title: "Key", cell: ({ key, kind }) => <Subject name={key} detail={DIFFERENCES[kind]} /> }]}
          />
          {found.differences > shown.length && (
            <small>The command lists all {number(found.differences)} differences.</small>
          )}
        </>,
      );
    },
  });
}
