import { admin, unwrap } from "../api/admin";
import { ringfort } from "../lib/command";
import { splitList } from "../lib/format";
import { given } from "../services/fields";
import { useSession } from "../session/session";
import { ActionDialog } from "../ui/Action";
import { InfoDialog, openDialog } from "../ui/Dialog";
import type { FormValues } from "../ui/Form";
import { Field } from "../ui/fields";
import { Snippet } from "../ui/Snippet";
import type { Node } from "./health";

/** A node that joins with the name of one that is out takes its place. */
export function AddNode({ control, taken, replaced }: { control: string[]; taken?: Node[]; replaced?: Node }) {
  const { s3_port } = useSession();
  async function showCommand(values: FormValues) {
    const { token } = await unwrap(admin.POST("/admin/v1/tokens", { body: { role: "node", valid_for_s: 3600 } }));
    const flags = Object.fromEntries(
      ["data", "name", "zone", "listen", "s3-listen"].map((it) => [it, given(values, it)]),
    );
    openDialog(
      <InfoDialog title="Run this on the new machine">
        <Snippet
          label="command"
          text={ringfort("node", [], { ...flags, disk: splitList(values.text("disks")), join: token })}
        />
        <p>
          The token works once, within an hour.{" "}
          {replaced
            ? `The node then takes the place of ${replaced.name}, and its data is rebuilt.`
            : "The node then appears here as unused. Choose “Use” to see the plan and give it data."}
        </p>
      </InfoDialog>,
    );
  }
  const disks = replaced?.disks.filter((disk) => disk.weight_bytes > 0).length ?? 0;
  return (
    <ActionDialog
      title={replaced ? `Replace ${replaced.name}` : "Add a node"}
      submit="Create join command"
      effect={`Install Ringfort on the new machine, and synchronise its clock. ${replaced ? "Do not run `ringfort server` there: that creates a second store." : "No data moves until you have seen the plan."}`}
      command={ringfort("cluster token", [], { role: "node" })}
      onSubmit={showCommand}
      fields={
        <>
          <div className="fields">
            <Field
              label="Name"
              name="name"
              isRequired
              autoFocus={!replaced}
              isReadOnly={Boolean(replaced)}
              placeholder="n4"
              validate={(name) => (taken?.some((it) => it.name === name.trim()) ? "This name is taken." : null)}
              defaultValue={replaced?.name}
            />
            {!replaced && <Field label="Zone" name="zone" placeholder="Optional" hint="Its rack or site." />}
          </div>
          <div className="fields">
            <Field
              label="Address"
              name="listen"
              isRequired
              placeholder="10.0.0.4:9010"
              validate={(address) => (/^\S+:\d+$/.test(address.trim()) ? null : "Enter a host and a port.")}
              hint="Where the other nodes reach it."
              defaultValue={replaced?.address}
            />
            <Field
              label="S3 port"
              name="s3-listen"
              placeholder="None"
              hint="Such as :9000, if it serves clients."
              defaultValue={replaced && s3_port ? `:${s3_port}` : ""}
            />
          </div>
          <div className="fields">
            <Field label="Data folder" name="data" isRequired defaultValue="/srv/ringfort" />
            <Field
              label="Disks"
              name="disks"
              isRequired={disks > 1}
              placeholder="The data folder"
              hint={disks > 1 ? `The old node had ${disks}.` : "Folders, separated by commas."}
            />
          </div>
          <small>Only the control set admits nodes, so do this in the console of {control.join(" or ")}.</small>
        </>
      }
    />
  );
}
