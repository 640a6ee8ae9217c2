import { useQuery } from "@tanstack/react-query";
import { Plus, X } from "lucide-react";
import { useState } from "react";
import { admin, unwrap } from "../api/admin";
import { TRANSITION_CLASSES, type Transition } from "../s3/lifecycle";
import { useSession } from "../session/session";
import { Button, IconButton } from "../ui/Button";
import type { FormValues } from "../ui/Form";
import { Field, type Option, Select } from "../ui/fields";

/** By the element that says when. */
const KINDS = { Days: "Objects, by age", NoncurrentDays: "Older versions", Date: "Objects, on a date" };
type Kind = keyof typeof KINDS;

const BLANK: Transition = { Days: "", Date: "", NoncurrentDays: "", NewerNoncurrentVersions: "", StorageClass: "" };

export const readTransitions = (values: FormValues): Transition[] =>
  values.getAll("transition").map((id) => {
    const [kind, when] = [values.text(`kind-${id}`), values.text(`when-${id}`)];
    return {
      ...BLANK,
      [kind]: kind === "Date" ? `${when}T00:00:00Z` : when,
      NewerNoncurrentVersions: values.text(`kept-${id}`),
      StorageClass: values.text(`class-${id}`),
    };
  });

export function TransitionsField({ initial = [] }: { initial?: Transition[] }) {
  const [rows, setRows] = useState(initial.map((transition, id) => ({ id, transition })));
  // Only operators may list the tiers. Others choose among the same classes, without the mark.
  const tiers = useQuery({
    queryKey: ["tier-names"],
    enabled: useSession().can("ReadCluster") && rows.length > 0,
    queryFn: async () => (await unwrap(admin.GET("/admin/v1/tiers"))).tiers.map(({ name }) => name),
  }).data;
  const classes = TRANSITION_CLASSES.map((name): Option => [name, tiers?.includes(name) ? `${name} (tier)` : name]);
  const add = () => setRows([...rows, { id: (rows.at(-1)?.id ?? 0) + 1, transition: BLANK }]);
  return (
    <fieldset className="stack tight">
      <legend>Move to a tier or another storage class</legend>
      {rows.map((row, index) => (
        <fieldset key={row.id} className="row nowrap" aria-label={`Transition ${index + 1}`}>
          <TransitionFields {...row} classes={classes} />
          <IconButton
            icon={X}
            label={`Remove transition ${index + 1}`}
            onPress={() => setRows(rows.filter((other) => other !== row))}
          />
        </fieldset>
      ))}
      {rows.length > 0 && (
        <small className="muted">
          By default, objects under 128 KiB move only if the rule filters by size. A class that no operator has defined
          is stored like STANDARD.
        </small>
      )}
      <div>
        <Button icon={Plus} onPress={add}>
          Add transition
        </Button>
      </div>
    </fieldset>
  );
}

function TransitionFields({ id, transition, classes }: { id: number; transition: Transition; classes: Option[] }) {
  const [kind, setKind] = useState((Object.keys(KINDS) as Kind[]).find((name) => transition[name]) ?? "Days");
  const when = { name: `when-${id}`, isRequired: true };
  return (
    <div className="fields roomy grow">
      <input type="hidden" name="transition" value={id} />
      <Select
        label="Move"
        name={`kind-${id}`}
        options={Object.entries(KINDS)}
        value={kind}
        onChange={(event) => setKind(event.target.value as Kind)}
      />
      <Select
        label="To storage class"
        name={`class-${id}`}
        required
        options={[["", "Choose…"], ...classes]}
        defaultValue={transition.StorageClass}
      />
      {kind === "Date" ? (
        <Field key="date" label="From (UTC)" type="date" {...when} defaultValue={transition.Date.slice(0, 10)} />
      ) : (
        <Field key="days" label="After days" type="number" min={0} {...when} defaultValue={transition[kind]} />
      )}
      {kind === "NoncurrentDays" && (
        <Field
          label="Except the newest"
          name={`kept-${id}`}
          type="number"
          min={1}
          defaultValue={transition.NewerNoncurrentVersions}
        />
      )}
    </div>
  );
}
