import { type ReactNode, useState } from "react";
import { Select, TypeToConfirm } from "../ui/fields";
import { Notice } from "../ui/status";

/** The field `mode`. Its children, the period, appear once a mode is chosen. */
export function RetentionMode({
  label,
  initial = "",
  children,
}: {
  label: string;
  initial?: string;
  children: ReactNode;
}) {
  const [mode, setMode] = useState(initial);
  return (
    <>
      <Select
        label={label}
        name="mode"
        value={mode}
        onChange={(event) => setMode(event.target.value)}
        options={[
          ["", "None"],
          ["GOVERNANCE", "Governance: administrators can lift it"],
          ["COMPLIANCE", "Compliance: nobody can lift it"],
        ]}
      />
      {mode && children}
      {mode === "COMPLIANCE" && (
        <>
          <Notice tone="warn">
            Until the retention ends, nobody can shorten it or delete the version, not even an administrator.
          </Notice>
          <TypeToConfirm word="compliance" />
        </>
      )}
    </>
  );
}
