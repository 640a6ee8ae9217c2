// Switching between two sites. Without a bucket, each action applies to all.

import { admin, type Received, unwrap } from "../api/admin";
import { inConsoleTerms } from "../lib/advice";
import { type Flags, ringfort } from "../lib/command";
import { count, dateTime, number } from "../lib/format";
import { given } from "../services/fields";
import { pause, Remark, showResult } from "../services/parts";
import { openAction } from "../ui/Action";
import { Field, Select } from "../ui/fields";
import { type Role, SITE_REMOTE, useRemotes, useReplicated } from "./state";

const selection = (bucket?: string, peer?: string) => ({ bucket, all: !bucket, peer });
const command = (verb: string, bucket: string | undefined, flags: Flags) =>
  ringfort(`replication ${verb}`, bucket ? [bucket] : [], { all: !bucket, ...flags });

function expectSome({ roles }: Received<"BucketRoleList">) {
  if (roles.length === 0) throw new Error("This applies to no bucket.");
}

/** Whether a change was meant for a paired site as a whole, and the site has that role now. A pair needs no buckets to switch. */
async function hasSwitchedSite({ all, peer }: ReturnType<typeof selection>, role: "leading" | "following") {
  if (!all || (peer && peer !== SITE_REMOTE)) return false;
  const { site } = await unwrap(admin.GET("/admin/v1/site"));
  return site?.role === role;
}

export function completeness({ complete_before_ms, is_partial }: Pick<Role, "complete_before_ms" | "is_partial">) {
  if (complete_before_ms === null) return "It is not known which writes have arrived.";
  return `Everything written before ${dateTime(complete_before_ms)} is here${is_partial ? ", except what the rules leave out" : ""}.`;
}

function PeerField({ label, isRequired, hint }: { label: string; isRequired?: boolean; hint: string }) {
  const suggestions = useRemotes().data?.remotes.map(({ name }) => name) ?? [];
  return <Field label={label} name="peer" isRequired={isRequired} suggestions={suggestions} hint={hint} />;
}

export const standBy = (bucket?: string) =>
  openAction({
    title: `Let ${bucket ?? "all copies"} stand by?`,
    submit: "Stand by",
    effect: "Clients can then only read here, and the leader may hand over to this site.",
    fields: (
      <PeerField
        label="The leader’s remote"
        isRequired
        hint="The way back: create it under Remotes first. Write REMOTE/BUCKET if the bucket has another name there."
      />
    ),
    command: (values) => command("standby", bucket, { of: given(values, "peer") ?? "REMOTE" }),
    onSubmit: (values) =>
      unwrap(admin.POST("/admin/v1/failover/standby", { body: selection(bucket, given(values, "peer")) })).then(
        expectSome,
      ),
  });

export const handOver = (bucket?: string, destinations?: string[]) =>
  openAction({
    title: `Hand over ${bucket ?? "all buckets"}?`,
    submit: "Hand over",
    confirm: bucket ?? "all",
    effect:
      "The planned switch is a preview. Once the copy has caught up, this site refuses writes, sends the rest, and hands over. No write is lost, but clients must use the other site from then on. To switch back, hand over there. At a store that is no Ringfort, replication ends.",
    fields: destinations ? (
      <Select label="To" name="peer" options={destinations} />
    ) : (
      <PeerField label="To the remote" hint="Empty means the one that each bucket is replicated to." />
    ),
    command: (values) => command("failover", bucket, { to: given(values, "peer") }),
    async onSubmit(values, progress) {
      const body = selection(bucket, given(values, "peer"));
      const ask = () => unwrap(admin.POST("/admin/v1/failover/handover", { body }));
      let answer = await ask();
      while (answer.outcome === "waiting") {
        await pause();
        progress(answer.why ?? "The copy is catching up…");
        answer = await ask();
      }
      // Another try could stop the writers again, so that is the operator's choice.
      if (answer.outcome === "blocked") throw new Error(inConsoleTerms(answer.why ?? "The switch is held up."));
      const warnings = answer.warnings?.map((text) => <Remark key={text} tone="warn" text={text} />);
      if (answer.roles.length === 0 && (await hasSwitchedSite(body, "following"))) {
        showResult(
          "The other site leads",
          <>
            <p>{inConsoleTerms(answer.why ?? "There was no bucket to switch.")}</p>
            {warnings}
          </>,
        );
        return;
      }
      expectSome(answer);
      const { roles, staying, paused_ms } = answer;
      const peers = new Set(roles.map(({ peer }) => (bucket ? peer : peer?.split("/")[0])));
      showResult(
        "The other site accepts writes",
        <>
          <p>
            {bucket ?? count(roles.length, "bucket")} {roles.length === 1 ? "is" : "are"} read-only here. Point the
            clients at {[...peers].join(", ")}.
            {paused_ms !== null && ` Writes were stopped for ${number(paused_ms / 1000)} s.`}
          </p>
          {warnings}
          {staying.length > 0 && (
            <Remark tone="warn" text={`Not switched, because they are not replicated there: ${staying.join(", ")}.`} />
          )}
        </>,
      );
    },
  });

export const promote = (role?: Role) =>
  openAction({
    title: `Take over ${role?.bucket ?? "all buckets"}?`,
    submit: "Take over",
    done: "This site accepts writes. Point the clients here",
    confirm: role?.bucket ?? "all",
    effect:
      "This site becomes the leader without asking the other, so its latest writes may be missing here. The other site turns read-only once it hears of this; its return is a preview. If it still works, hand over there instead: that loses nothing.",
    fields: (
      <>
        <WhatIsHere bucket={role?.bucket} />
        {!role?.peer && (
          <PeerField label="The old leader’s remote" hint="Optional. Changes are replicated there once it returns." />
        )}
      </>
    ),
    command: (values) => command("promote", role?.bucket, { to: given(values, "peer") }),
    async onSubmit(values) {
      const body = selection(role?.bucket, given(values, "peer"));
      const answer = await unwrap(admin.POST("/admin/v1/failover/promote", { body }));
      if (answer.roles.length === 0 && (await hasSwitchedSite(body, "leading"))) return;
      expectSome(answer);
    },
  });

/** Of several buckets, the one that is furthest behind counts. */
function WhatIsHere({ bucket }: { bucket?: string }) {
  const roles = (useReplicated().data ?? [])
    .flatMap(({ role }) => role ?? [])
    .filter((it) => (bucket ? it.bucket === bucket : it.role !== "primary" && it.role !== "retired"));
  const times = roles.flatMap(({ complete_before_ms }) => complete_before_ms ?? []);
  const isKnown = roles.length > 0 && times.length === roles.length;
  const text = completeness({
    complete_before_ms: isKnown ? Math.min(...times) : null,
    is_partial: roles.some((it) => it.is_partial),
  });
  return <Remark tone={isKnown ? "info" : "warn"} text={text} />;
}

export const clearRole = (bucket: string) =>
  openAction({
    title: `Remove the role of ${bucket}?`,
    submit: "Remove role",
    isDestructive: true,
    effect:
      "The bucket then accepts both writes and replicas, so nothing keeps clients from writing at both sites. Do this at the leader first, then at the follower.",
    command: command("role", bucket, { clear: true }),
    onSubmit: () => unwrap(admin.POST("/admin/v1/failover/clear", { body: selection(bucket) })),
  });
