import { useQuery } from "@tanstack/react-query";
import { getTags, putTags } from "../s3/object";
import type { ObjectRef } from "../s3/request";
import { Button } from "../ui/Button";
import { FormDialog, openDialog } from "../ui/Dialog";
import { Card, Facts } from "../ui/layout";
import { PairsField } from "../ui/PairsField";
import { Loaded } from "../ui/states";

export function Tags({ object }: { object: ObjectRef }) {
  const tags = useQuery({ queryKey: ["tags", object], queryFn: () => getTags(object) });
  const edit = () =>
    openDialog(
      <FormDialog
        title="Edit tags"
        submit="Save"
        done="Tags saved"
        onSubmit={(values) => putTags(object, values.pairs("tag"))}
      >
        <p className="muted">Up to 10 tags, of letters, digits, spaces and + - = . _ : / @</p>
        <PairsField noun="tag" initial={tags.data} />
      </FormDialog>,
    );
  return (
    <Card title="Tags" actions={tags.data && <Button onPress={edit}>Edit tags</Button>}>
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
