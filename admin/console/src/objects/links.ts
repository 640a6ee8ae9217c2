import { href } from "../lib/route";
import type { ObjectRef } from "../s3/request";
import type { Crumb } from "../ui/layout";

export const folderHref = (bucket: string, prefix = "", deleted?: string) =>
  href(["buckets", bucket], { prefix, deleted });

export const objectHref = ({ bucket, key, version }: ObjectRef) =>
  href(["buckets", bucket, "object"], { key, version });

export const parentFolder = (key: string) => key.slice(0, key.lastIndexOf("/") + 1);

/** The bucket, and each folder that leads to a key. */
export function folderCrumbs(bucket: string, key: string, link = (prefix: string) => folderHref(bucket, prefix)) {
  const names = key.split("/").slice(0, -1);
  const folders = names.map((name, at): Crumb => [name || "(no name)", link(`${names.slice(0, at + 1).join("/")}/`)]);
  return [[bucket, link("")] as Crumb, ...folders];
}
