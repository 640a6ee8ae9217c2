import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { admin, type Received, unwrap } from "../api/admin";
import { pages } from "../api/pages";
import { ringfort } from "../lib/command";
import { bytes, count, splitList, sum } from "../lib/format";
import { href } from "../lib/route";
import { Remark, showWarnings } from "../services/parts";
import { useSession } from "../session/session";
import { ActionDialog } from "../ui/Action";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Field, Select } from "../ui/fields";
import { Card, Page } from "../ui/layout";
import { Loaded } from "../ui/states";
import { Notice } from "../ui/status";
import { CapacityTable } from "./Capacity";
import type { Status } from "./health";
import { Moves } from "./Moves";
import { showPlan } from "./PlanDialog";
import { useStatus } from "./queries";

const CLASSES = [
  "STANDARD",
  "STANDARD_IA",
  "ONEZONE_IA",
  "INTELLIGENT_TIERING",
  "REDUCED_REDUNDANCY",
  "GLACIER_IR",
  "GLACIER",
  "DEEP_ARCHIVE",
];
const CODES = [
  [2, 1],
  [4, 2],
  [8, 3],
  [12, 4],
] as const;
const PREVIEW_PAGES_MAX = 20;

export function RedundancyPage() {
  const query = useStatus();
  const { can } = useSession();
  const mayChange = can("ChangeLayout");
  return (
    <Page
      title="Redundancy"
      summary="How many failures your data survives, and how much disk that takes. Every change shows its plan first."
    >
      <Loaded query={query}>
        {(status) => (
          <>
            <Moves status={status} />
            <CapacityTable capacity={status.capacity} />
            <div className="columns even">
              <Card
                title={count(status.replicas, "replica")}
                summary="Of every name and small object, and of larger ones unless they have a code."
                actions={mayChange && <Button onPress={() => changeReplicas(status)}>Change replicas</Button>}
              />
              <Card
                title={
                  status.capacity.bodies[0]?.code ? `Erasure code ${status.capacity.bodies[0].code}` : "No erasure code"
                }
                summary="A code K+M survives M lost disks. 4+2 takes half the space of three replicas."
                actions={
                  mayChange && <Button onPress={() => openDialog(<ChangeClass status={status} />)}>Change code</Button>
                }
              />
              <Card
                title="Existing objects"
                summary="They keep their earlier form until you convert them. Encryption keys lists each conversion, and the old space returns with garbage collection."
                actions={can("ManageKms") && <Button onPress={() => openDialog(<Convert />)}>Convert</Button>}
              />
              <Level features={status.features} mayChange={mayChange} />
            </div>
          </>
        )}
      </Loaded>
    </Page>
  );
}

function changeReplicas({ replicas }: Status) {
  async function plan(values: FormValues) {
    const wanted = Number(values.text("count"));
    showPlan(`Keep ${count(wanted, "replica")}?`, { replicas: { count: wanted } }, "Clients keep working meanwhile.");
  }
  openDialog(
    <FormDialog title="Number of replicas" submit="Show plan" onSubmit={plan}>
      <Select
        label="Replicas"
        name="count"
        defaultValue={replicas}
        options={[
          ["1", "1: a lost disk loses data"],
          ["3", "3: one disk or node can fail"],
          ["5", "5: two can fail"],
        ]}
      />
    </FormDialog>,
  );
}

function ChangeClass({ status }: { status: Status }) {
  const [name, setName] = useState("STANDARD");
  const [scheme, setScheme] = useState("code");
  const isStandard = name === "STANDARD";
  const current = status.capacity.bodies.find((it) => it.class === name && it.is_current);
  const disks = status.nodes.flatMap((node) => node.disks).filter((it) => it.standing === "in" && it.weight_bytes > 0);
  const fitting = CODES.filter(([data, parity]) => data + parity <= disks.length).map((code) => code.join("+"));
  async function plan(values: FormValues) {
    const rule = {
      name,
      zones: scheme ? splitList(values.text("zones")) : [],
      code: scheme === "code" ? values.text("code").replace(/\s/g, "") : scheme === "none" ? "none" : undefined,
      replicas: Number(scheme) || undefined,
    };
    showPlan(
      `Change how ${name} is stored?`,
      { class: rule },
      "New objects get this form. Convert the existing ones afterwards.",
    );
  }
  return (
    <FormDialog title="Erasure code" submit="Show plan" onSubmit={plan}>
      <div className="fields">
        <Select
          label="Storage class"
          options={CLASSES}
          value={name}
          onChange={(event) => {
            setName(event.target.value);
            setScheme("code");
          }}
        />
        <Select
          label="Stored as"
          value={scheme}
          onChange={(event) => setScheme(event.target.value)}
          options={
            isStandard
              ? [
                  ["code", "An erasure code"],
                  ["none", "Replicas"],
                ]
              : [
                  ["code", "An erasure code"],
                  ["1", "1 replica"],
                  ["3", "3 replicas"],
                  ["5", "5 replicas"],
                  ["", "STANDARD is"],
                ]
          }
        />
      </div>
      {scheme === "code" && (
        <Field
          key={name}
          label="Code"
          name="code"
          isRequired
          suggestions={fitting}
          defaultValue={current?.code ?? fitting.slice(0, 2).at(-1)}
          hint={`Data and parity fragments, such as 4+2. Each needs a disk of its own, and the cluster has ${count(disks.length, "disk")}.`}
        />
      )}
      {!isStandard && scheme && (
        <Field
          key={`zones ${name}`}
          label="Only in these zones"
          name="zones"
          placeholder="All zones"
          defaultValue={current?.zones.join(", ")}
        />
      )}
    </FormDialog>
  );
}

function Convert() {
  const preview = useQuery({
    queryKey: ["relocation"],
    gcTime: 0,
    async queryFn() {
      const read: Received<"RelocationPage">[] = [];
      for await (const page of pages((cursor) =>
        unwrap(admin.POST("/admin/v1/relocation-preview", { body: { cursor } })),
      ))
        if (read.push(page) >= PREVIEW_PAGES_MAX) break;
      return { groups: read.flatMap((page) => page.groups), isComplete: read.at(-1)?.next === null };
    },
  });
  const isDone = preview.data?.isComplete && preview.data.groups.length === 0;
  async function start() {
    const { warnings } = await unwrap(admin.POST("/admin/v1/rewrites", { body: { action: "relocate" } }));
    showWarnings("The conversion has started", warnings);
  }
  return (
    <ActionDialog
      title="Convert existing objects?"
      submit="Convert"
      done="Conversion started: see Jobs"
      isDisabled={!preview.data || isDone}
      effect="Ids, dates, tags and locks stay, and clients keep working. The old copies’ space returns later, so leave room for both."
      command={ringfort("rewrite relocate")}
      onSubmit={start}
      fields={
        <Loaded query={preview}>
          {({ groups, isComplete }) => {
            const total = (field: "versions" | "disk_bytes_before" | "disk_bytes_after") =>
              sum(groups.map((it) => it[field]));
            return (
              <Notice tone="info">
                {isDone
                  ? "Every object is stored as its class says."
                  : `This converts ${isComplete ? "" : "at least "}${count(total("versions"), "version")}. They take ${bytes(total("disk_bytes_before"))} on the disks now, and ${bytes(total("disk_bytes_after"))} afterwards.`}
              </Notice>
            );
          }}
        </Loaded>
      }
    />
  );
}

function Level({
  features: { level, newest, obstacles },
  mayChange,
}: {
  features: Status["features"];
  mayChange: boolean;
}) {
  const raise = () =>
    showPlan(
      `Raise the feature level to ${newest}?`,
      { level: { to: newest } },
      "This turns on what the upgrade has brought.",
    );
  if (level >= newest)
    return (
      <Card
        title="A copy elsewhere"
        summary={
          <>
            None of this survives the loss of the whole cluster. <a href={href(["replication"])}>Replication</a> does.
          </>
        }
      />
    );
  return (
    <Card
      title={`Feature level ${level}`}
      summary={`Some features of this release wait for level ${newest}.`}
      actions={mayChange && obstacles.length === 0 && <Button onPress={raise}>Raise level</Button>}
    >
      {obstacles.map((text) => (
        <Remark key={text} tone="info" text={text} />
      ))}
    </Card>
  );
}
