// What uploads ask for, by bucket. It lasts until the page is loaded again.

import { count } from "../lib/format";
import { createStore } from "../lib/store";
import { type Tags, taggingHeader } from "../s3/object";
import type { HeaderMap } from "../s3/request";

/** Empty values leave the choice to the bucket. */
export interface Options {
  encryption: string;
  kmsKey: string;
  storageClass: string;
  tags: Tags;
  metadata: [string, string][];
}

export const NO_OPTIONS: Options = { encryption: "", kmsKey: "", storageClass: "", tags: [], metadata: [] };

const chosen = createStore(new Map<string, Options>());

export const optionsOf = (bucket: string) => chosen.get().get(bucket) ?? NO_OPTIONS;
export const useOptions = (bucket: string) => chosen.useValue().get(bucket) ?? NO_OPTIONS;
export const clearOptions = () => chosen.set(new Map());

export function setOptions(bucket: string, options: Options) {
  const names = options.metadata.map(([name]) => name.toLowerCase());
  if (!names.every((name) => /^[\w.-]+$/.test(name)))
    throw new Error("Names of metadata can have letters, digits and - _ .");
  if (new Set(names).size < names.length) throw new Error("Two pieces of metadata have the same name.");
  if (![options.kmsKey, ...options.metadata.flat()].every((text) => /^[ -~]*$/.test(text)))
    throw new Error("Metadata and names of keys travel in headers, which allow only ASCII. Tags allow any letter.");
  chosen.set(new Map(chosen.get()).set(bucket, options));
}

export const encryptionHeaders = ({ encryption, kmsKey }: Options): HeaderMap => ({
  ...(encryption && { "x-amz-server-side-encryption": encryption }),
  ...(kmsKey && { "x-amz-server-side-encryption-aws-kms-key-id": kmsKey }),
});

export const headersOf = (options: Options): HeaderMap => ({
  ...encryptionHeaders(options),
  ...(options.storageClass && { "x-amz-storage-class": options.storageClass }),
  ...taggingHeader(options.tags),
  ...Object.fromEntries(options.metadata.map(([name, value]) => [`x-amz-meta-${name.toLowerCase()}`, value])),
});

/** Empty if nothing is chosen. */
export const describeOptions = ({ encryption, kmsKey, storageClass, tags, metadata }: Options) =>
  [
    encryption && (encryption === "AES256" ? "SSE-S3" : `SSE-KMS${kmsKey && ` with the key ${kmsKey}`}`),
    storageClass && `the class ${storageClass}`,
    tags.length > 0 && count(tags.length, "tag"),
    metadata.length > 0 && "metadata",
  ]
    .filter(Boolean)
    .join(", ");
