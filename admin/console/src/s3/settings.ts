// A bucket's settings, each a subresource of S3 with a plain value.

import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";
import { useQuery } from "@tanstack/react-query";
import { cache } from "../api/cache";
import { hasStatus } from "../api/error";
import { requireUnchanged } from "../api/shown";
import { getPermissions } from "../buckets/permissions";
import { readTags, tagElements } from "./object";
import { type HeaderMap, s3, s3Xml, type Target } from "./request";
import { all, text, texts, treeOf, type XmlTree } from "./xml";

export interface Setting<T> {
  name: string;
  get(bucket: string): Promise<T>;
  /** Overwrites whatever is stored. A form uses `replaceSetting` or `changeSetting` instead. */
  put(bucket: string, value: T, condition?: HeaderMap): Promise<unknown>;
}

export function useSetting<T>(setting: Setting<T>, bucket: string) {
  return useQuery({ queryKey: ["setting", bucket, setting.name], queryFn: () => setting.get(bucket) });
}

/** The header with which the server refuses a write if any setting of the bucket changes from now on, apart from its tags. */
export const ifSameGeneration = async (bucket: string) => ({
  "x-ringfort-if-generation": (await getPermissions(bucket)).generation,
});

/** The same for a subresource that raises no generation: tags, and an object's ACL and retention. */
export async function ifSameDocument(permission: string, target: Target, name: string) {
  const stored = await s3("GET", permission, target, { query: { [name]: "" } }).catch(nullIfUnset);
  return { "x-ringfort-replaces": bytesToHex(sha256(utf8ToBytes(stored?.body ?? ""))) };
}

/** Computes a setting from the stored one. The server refuses the write if the bucket changes in between. */
export async function changeSetting<T>(setting: Setting<T>, bucket: string, change: (stored: T) => T) {
  const isTags = setting.name === bucketTags.name;
  const condition = await (isTags
    ? ifSameDocument("GetBucketTagging", { bucket }, "tagging")
    : ifSameGeneration(bucket));
  await setting.put(bucket, change(await setting.get(bucket)), condition);
  // The next form must start from the new value.
  await cache.refetchQueries({ queryKey: ["setting", bucket, setting.name] });
}

/** Replaces a setting, unless it differs from what the page has shown. */
export const replaceSetting = <T>(setting: Setting<T>, bucket: string, seen: T | undefined, next: T) =>
  changeSetting(setting, bucket, (stored) => {
    requireUnchanged(seen, stored);
    return next;
  });

function nullIfUnset(error: unknown): null {
  if (hasStatus(error, 404) && error.code !== "NoSuchBucket") return null;
  throw error;
}

/**
 * `null` stands for "not set" in both directions. `permission` is the name after `s3:Get` and `s3:Put`. `header` holds a part of
 * the setting outside its document, which a write keeps.
 */
export function xmlSetting<T>(
  name: string,
  permission: string,
  read: (root: Element | null) => T,
  write: (value: T) => XmlTree | null,
  header?: string,
): Setting<T> & { permission: string } {
  const query = { [name]: "" };
  return {
    name,
    permission,
    get: async (bucket) => read(await s3Xml("GET", `Get${permission}`, { bucket }, { query }).catch(nullIfUnset)),
    async put(bucket, value, condition) {
      const xml = write(value) ?? undefined;
      const stored =
        xml && header ? await s3("GET", `Get${permission}`, { bucket }, { query }).catch(nullIfUnset) : null;
      const kept = header && stored?.headers[header];
      const headers = header && kept ? { ...condition, [header]: kept } : condition;
      return s3(xml ? "PUT" : "DELETE", `Put${permission}`, { bucket }, { query, xml, headers });
    },
  };
}

/** `Enabled`, `Suspended`, or empty if it was never enabled. */
export const versioning = xmlSetting(
  "versioning",
  "BucketVersioning",
  (root) => text(root, "Status"),
  (Status) => ({ VersioningConfiguration: { Status } }),
);

export const objectLock = xmlSetting(
  "object-lock",
  "BucketObjectLockConfiguration",
  (root) =>
    root && {
      mode: text(root, "Mode"),
      period: text(root, "Days, Years"),
      unit: text(root, "Years") ? "Years" : "Days",
    },
  (lock) => ({
    ObjectLockConfiguration: {
      ObjectLockEnabled: "Enabled",
      Rule: lock?.mode ? { DefaultRetention: { Mode: lock.mode, [lock.unit]: lock.period } } : undefined,
    },
  }),
);

export const encryption = xmlSetting(
  "encryption",
  "EncryptionConfiguration",
  (root) => ({
    algorithm: text(root, "SSEAlgorithm"),
    key: text(root, "KMSMasterKeyID"),
    bucketKey: text(root, "BucketKeyEnabled"),
    blocked: texts(root, "EncryptionType"),
  }),
  ({ algorithm, key, bucketKey, blocked }) =>
    algorithm || blocked.length > 0
      ? {
          ServerSideEncryptionConfiguration: {
            Rule: {
              ApplyServerSideEncryptionByDefault: algorithm
                ? { SSEAlgorithm: algorithm, KMSMasterKeyID: key || undefined }
                : undefined,
              BucketKeyEnabled: bucketKey || undefined,
              BlockedEncryptionTypes: blocked.length > 0 ? { EncryptionType: blocked } : undefined,
            },
          },
        }
      : null,
);

export type Encryption = Awaited<ReturnType<typeof encryption.get>>;

/** A rule keeps what it does not mention, so only a deletion removes the default. That also lifts the block on SSE-C. */
export async function setDefaultEncryption(bucket: string, stored: Encryption, algorithm: string, key: string) {
  if (algorithm) return replaceSetting(encryption, bucket, stored, { ...stored, algorithm, key, blocked: [] });
  const none = { algorithm: "", key: "", bucketKey: "", blocked: [] };
  await replaceSetting(encryption, bucket, stored, none);
  if (stored.blocked.length === 0) return;
  await encryption.put(bucket, { ...none, blocked: stored.blocked }).catch((cause) => {
    throw new Error("The default is removed, but so is the bucket’s rule on SSE-C. Set it again with an S3 client.", {
      cause,
    });
  });
}

const readCorsRule = (rule: Element) => ({
  ID: text(rule, "ID") || undefined,
  AllowedOrigin: texts(rule, "AllowedOrigin"),
  AllowedMethod: texts(rule, "AllowedMethod"),
  AllowedHeader: texts(rule, "AllowedHeader"),
  ExposeHeader: texts(rule, "ExposeHeader"),
  MaxAgeSeconds: text(rule, "MaxAgeSeconds") || undefined,
});

export type CorsRule = ReturnType<typeof readCorsRule>;

export const cors = xmlSetting(
  "cors",
  "BucketCORS",
  (root) => all(root, "CORSRule").map(readCorsRule),
  (rules) => (rules.length > 0 ? { CORSConfiguration: { CORSRule: rules } } : null),
);

export const bucketTags = xmlSetting(
  "tagging",
  "BucketTagging",
  (root) => (root ? readTags(root) : []),
  (tags) => (tags.length > 0 ? { Tagging: { TagSet: { Tag: tagElements(tags) } } } : null),
);

const readWebsite = (root: Element) => ({
  index: text(root, "IndexDocument > Suffix"),
  error: text(root, "ErrorDocument > Key"),
  host: text(root, "RedirectAllRequestsTo > HostName"),
  protocol: text(root, "RedirectAllRequestsTo > Protocol"),
  rules: all(root, "RoutingRule").map(treeOf),
});

export type Website = ReturnType<typeof readWebsite>;

export const website = xmlSetting(
  "website",
  "BucketWebsite",
  (root) => root && readWebsite(root),
  (site) =>
    site && {
      WebsiteConfiguration: site.host
        ? { RedirectAllRequestsTo: { HostName: site.host, Protocol: site.protocol || undefined } }
        : {
            IndexDocument: { Suffix: site.index },
            ErrorDocument: site.error ? { Key: site.error } : undefined,
            RoutingRules: site.rules.length > 0 ? { RoutingRule: site.rules } : undefined,
          },
    },
);

export const BLOCKS = ["BlockPublicPolicy", "RestrictPublicBuckets", "BlockPublicAcls", "IgnorePublicAcls"] as const;

/** The parts of the public access block that are on. */
export const publicAccessBlock = xmlSetting<string[]>(
  "publicAccessBlock",
  "BucketPublicAccessBlock",
  (root) => BLOCKS.filter((name) => text(root, name).toLowerCase() === "true"),
  (blocks) =>
    blocks.length > 0
      ? { PublicAccessBlockConfiguration: Object.fromEntries(BLOCKS.map((name) => [name, blocks.includes(name)])) }
      : null,
);

export const ownership = xmlSetting(
  "ownershipControls",
  "BucketOwnershipControls",
  (root) => text(root, "ObjectOwnership") || "ObjectWriter",
  (ObjectOwnership) => ({ OwnershipControls: { Rule: { ObjectOwnership } } }),
);

export const policy: Setting<string> = {
  name: "policy",
  get: async (bucket) =>
    (await s3("GET", "GetBucketPolicy", { bucket }, { query: { policy: "" } }).catch(nullIfUnset))?.body ?? "",
  put: (bucket, body, headers) =>
    body
      ? s3("PUT", "PutBucketPolicy", { bucket }, { query: { policy: "" }, body, headers })
      : s3("DELETE", "DeleteBucketPolicy", { bucket }, { query: { policy: "" }, headers }),
};

/** Adds, replaces or removes one rule. It reads the list again, to keep what others have changed since it was shown. */
export const changeRule = <T>(setting: Setting<T[]>, bucket: string, before: T | undefined, after: T | undefined) =>
  changeSetting(setting, bucket, (rules) => {
    const index = before ? rules.findIndex((rule) => JSON.stringify(rule) === JSON.stringify(before)) : rules.length;
    requireUnchanged(before, rules[index]);
    return after ? rules.toSpliced(index, 1, after) : rules.toSpliced(index, 1);
  });
