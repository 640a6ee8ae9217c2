import type { UseQueryResult } from "@tanstack/react-query";
import { Button } from "./Button";
import { FormDialog, openDialog } from "./Dialog";
import { Card, Facts } from "./layout";
import { PairsField } from "./PairsField";
import { Loaded } from "./states";

type Tags = [string, string][];

/** The tags of an object or a bucket. */
export function TagsCard({
  tags,
  max,
  mayEdit,
  onSave,
}: {
  tags: UseQueryResult<Tags>;
  max: number;
  mayEdit: boolean;
  onSave: (tags: Tags) => Promise<unknown>;
}) {
  const edit = () =>
    openDialog(
      <FormDialog title="Edit tags" submit="Save" done="Tags saved" onSubmit={(values) => onSave(values.pairs("tag"))}>
        <p className="muted">Up to {max} tags, of letters, digits, spaces and + - = . _ : / @</p>
        <PairsField noun="tag" initial={tags.data} />
      </FormDialog>,
    );
  return (
    <Card title="Tags" actions={mayEdit && tags.data && <Button onPress={edit}>Edit tags</Button>}>
      <Loaded query={tags}>
        {(pairs) =>
          pairs.length > 0 ? (
            <Facts facts={Object.fromEntries(pairs.map(([name, value]) => [name, value || " "]))} />
          ) : (
            <p className="muted">No tags.</p>
          )
        }
      </Loaded>
    </Card>
  );
}
