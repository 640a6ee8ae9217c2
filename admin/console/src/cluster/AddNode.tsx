import { admin, unwrap } from "../api/admin";
import { shell } from "../lib/shell";
import { FormDialog, InfoDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Field } from "../ui/fields";
import { Snippet } from "../ui/Snippet";

async function showCommand(values: FormValues) {
  const { token } = await unwrap(admin.POST("/admin/v1/tokens", { body: { role: "node", valid_for_s: 3600 } }));
  const flags = ["data", "name", "zone", "listen"]
    .filter((name) => values.text(name).trim())
    .map((name) => `--${name} ${shell(values.text(name).trim())}`);
  openDialog(
    <InfoDialog title="Run this on the new machine">
      <Snippet label="command" text={`ringfort node ${flags.join(" ")} --join ${shell(token)}`} />
      <p>
        The token works once, within an hour. The node then appears here as unused. Choose “Use” to see the plan and
        give it data.
      </p>
    </InfoDialog>,
  );
}

export function AddNode({ control }: { control: string[] }) {
  return (
    <FormDialog title="Add a node" submit="Create join command" onSubmit={showCommand}>
      <p>Install Ringfort on the new machine, and synchronise its clock. No data moves until you have seen the plan.</p>
      <div className="fields">
        <Field label="Name" name="name" isRequired autoFocus placeholder="n4" />
        <Field label="Zone" name="zone" placeholder="Optional" hint="Its rack or site." />
      </div>
      <div className="fields">
        <Field
          label="Address"
          name="listen"
          isRequired
          placeholder="10.0.0.4:9010"
          hint="Where the other nodes reach it."
        />
        <Field label="Data folder" name="data" isRequired defaultValue="/srv/ringfort" />
      </div>
      <small>Only the control set admits nodes, so do this in the console of {control.join(" or ")}.</small>
    </FormDialog>
  );
}
