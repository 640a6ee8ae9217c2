import { Plus, X } from "lucide-react";
import { useState } from "react";
import { Button, IconButton } from "./Button";

/** A list of names with values, such as tags. `FormValues.pairs` reads it by its noun. */
export function PairsField({ noun, initial = [] }: { noun: string; initial?: [string, string][] }) {
  const [rows, setRows] = useState(initial.map(([name, value], id) => ({ id, name, value })));
  const add = () => setRows([...rows, { id: (rows.at(-1)?.id ?? 0) + 1, name: "", value: "" }]);
  return (
    <div className="stack tight">
      {rows.map((row, index) => (
        <div key={row.id} className="row nowrap">
          <input
            className="input"
            name={`${noun}-name`}
            required
            placeholder="Name"
            aria-label={`Name of ${noun} ${index + 1}`}
            defaultValue={row.name}
          />
          <input
            className="input"
            name={`${noun}-value`}
            placeholder="Value"
            aria-label={`Value of ${noun} ${index + 1}`}
            defaultValue={row.value}
          />
          <IconButton
            icon={X}
            label={`Remove ${noun} ${index + 1}`}
            onPress={() => setRows(rows.filter((other) => other !== row))}
          />
        </div>
      ))}
      <div>
        <Button icon={Plus} onPress={add}>
          Add {noun}
        </Button>
      </div>
    </div>
  );
}
