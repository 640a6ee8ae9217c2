import { useQuery } from "@tanstack/react-query";
import { requireUnchanged } from "../api/shown";
import { usePermissions } from "../buckets/permissions";
import { getTags, putTags } from "../s3/object";
import type { ObjectRef } from "../s3/request";
import { ifSameDocument } from "../s3/settings";
import { TagsCard } from "../ui/TagsCard";

export function Tags({ object }: { object: ObjectRef }) {
  const may = usePermissions(object.bucket, object.key);
  const tags = useQuery({ queryKey: ["tags", object], queryFn: () => getTags(object) });
  return (
    <TagsCard
      tags={tags}
      max={10}
      mayEdit={may(object.version ? "PutObjectVersionTagging" : "PutObjectTagging")}
      onSave={async (next) => {
        const condition = await ifSameDocument("GetObjectTagging", object, "tagging");
        requireUnchanged(tags.data, await getTags(object));
        await putTags(object, next, condition);
      }}
    />
  );
}
