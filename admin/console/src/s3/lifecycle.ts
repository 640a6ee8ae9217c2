import { readTags, tagElements } from "./object";
import { xmlSetting } from "./settings";
import { all, text, writeXml, type XmlTree } from "./xml";

/** Versions only move down this list. */
export const TRANSITION_CLASSES = [
  "STANDARD_IA",
  "INTELLIGENT_TIERING",
  "ONEZONE_IA",
  "GLACIER_IR",
  "GLACIER",
  "DEEP_ARCHIVE",
];

export type Transition = ReturnType<typeof readTransition>;

const readTransition = (transition: Element) => ({
  Days: text(transition, "Days"),
  Date: text(transition, "Date"),
  NoncurrentDays: text(transition, "NoncurrentDays"),
  NewerNoncurrentVersions: text(transition, "NewerNoncurrentVersions"),
  StorageClass: text(transition, "StorageClass"),
});

/** Numbers stay text, as in the document and the form. Empty means "not set". */
const readRule = (rule: Element) => ({
  id: text(rule, "ID"),
  isEnabled: text(rule, "Status") === "Enabled",
  prefix: text(rule, "Prefix"),
  tags: readTags(rule),
  sizeAbove: text(rule, "ObjectSizeGreaterThan"),
  sizeBelow: text(rule, "ObjectSizeLessThan"),
  expireDays: text(rule, "Expiration > Days"),
  expireDate: text(rule, "Expiration > Date").slice(0, 10),
  removesMarkers: text(rule, "ExpiredObjectDeleteMarker") === "true",
  /** `false` is an action of its own, which does nothing. */
  keepsMarkers: text(rule, "ExpiredObjectDeleteMarker") === "false",
  olderDays: text(rule, "NoncurrentVersionExpiration > NoncurrentDays"),
  olderKept: text(rule, "NoncurrentVersionExpiration > NewerNoncurrentVersions"),
  abortDays: text(rule, "DaysAfterInitiation"),
  transitions: all(rule, "Transition, NoncurrentVersionTransition").map(readTransition),
});

export type LifecycleRule = ReturnType<typeof readRule>;

function withoutEmpty(tree: XmlTree): XmlTree | undefined {
  const entries = Object.entries(tree).filter(([, value]) => value);
  return entries.length > 0 ? Object.fromEntries(entries) : undefined;
}

function writeRule(rule: LifecycleRule): XmlTree {
  const filter = {
    ...withoutEmpty({ Prefix: rule.prefix, ObjectSizeGreaterThan: rule.sizeAbove, ObjectSizeLessThan: rule.sizeBelow }),
    Tag: tagElements(rule.tags),
  };
  return {
    ID: rule.id,
    Status: rule.isEnabled ? "Enabled" : "Disabled",
    Filter: Object.values(filter).flat().length > 1 ? { And: filter } : filter,
    Transition: rule.transitions.filter((it) => !it.NoncurrentDays).map(withoutEmpty),
    NoncurrentVersionTransition: rule.transitions.filter((it) => it.NoncurrentDays).map(withoutEmpty),
    Expiration: withoutEmpty({
      Days: rule.expireDays,
      Date: rule.expireDate && `${rule.expireDate}T00:00:00Z`,
      ExpiredObjectDeleteMarker:
        rule.removesMarkers || (rule.keepsMarkers && !rule.expireDays && !rule.expireDate && "false"),
    }),
    NoncurrentVersionExpiration: withoutEmpty({
      NoncurrentDays: rule.olderDays,
      NewerNoncurrentVersions: rule.olderKept,
    }),
    AbortIncompleteMultipartUpload: withoutEmpty({ DaysAfterInitiation: rule.abortDays }),
  };
}

export const ruleDocument = (rule: LifecycleRule) => writeXml({ LifecycleConfiguration: { Rule: writeRule(rule) } });

function writeIntactRule(rule: LifecycleRule): XmlTree {
  // `parseXml` could not read the real character, so writing the rule back would change what it selects.
  if (`${rule.id}${rule.prefix}`.includes("\ufffd"))
    throw new Error(`The rule “${rule.id}” has a control character. Edit this bucket’s rules with an S3 client.`);
  return writeRule(rule);
}

export const lifecycle = xmlSetting(
  "lifecycle",
  "LifecycleConfiguration",
  (root) => all(root, "Rule").map(readRule),
  (rules) => (rules.length > 0 ? { LifecycleConfiguration: { Rule: rules.map(writeIntactRule) } } : null),
  "x-amz-transition-default-minimum-object-size",
);
