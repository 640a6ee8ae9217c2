import { useRoute } from "../lib/route";
import { ObjectPage } from "../objects/ObjectPage";
import { NOT_FOUND } from "../shell/Routes";
import { BucketPage } from "./BucketPage";
import { BucketsPage } from "./BucketsPage";

export function BucketRoutes() {
  const { path, query } = useRoute();
  const [, name, tab] = path;
  if (!name) return <BucketsPage />;
  // A browser would resolve these, and send the request to another route.
  if (name === "." || name === "..") return NOT_FOUND;
  if (tab === "object" && query.key)
    return <ObjectPage key={query.key} object={{ bucket: name, key: query.key, version: query.version }} />;
  return <BucketPage bucket={name} tab={tab} />;
}
