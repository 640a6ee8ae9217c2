import { useQuery } from "@tanstack/react-query";
import { getTags, putTags } from "../s3/object";
import type { ObjectRef } from "../s3/request";
import { TagsCard } from "../ui/TagsCard";

export function Tags({ object }: { object: ObjectRef }) {
  const tags = useQuery({ queryKey: ["tags", object], queryFn: () => getTags(object) });
  return <TagsCard tags={tags} max={10} onSave={(tags) => putTags(object, tags)} />;
}
