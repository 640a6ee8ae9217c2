// Calls each method of minio-js. ../test_minio_sdks.py describes the input and the output.

import { createHash } from "node:crypto";
import { createReadStream, readFileSync } from "node:fs";
import { Readable } from "node:stream";
import * as minio from "minio";

const { ENDPOINT, ACCESS_KEY, SECRET_KEY, QUEUE, DESTINATION, POLICY } = process.env;
const url = new URL(ENDPOINT);
const useSSL = url.protocol === "https:";
const [small, big, partSize] = [readFileSync("small"), readFileSync("big"), 5 << 20];
const [past, future] = [new Date("2020-01-01"), "2099-01-01T00:00:00.000Z"];
const metadata = { Colour: "deep blue", "Content-Type": "text/csv", "Cache-Control": "no-cache" };
const tags = { "a b": "c+d/e", empty: "" };
const keys = { accessKey: ACCESS_KEY, secretKey: SECRET_KEY };
const client = new minio.Client({ endPoint: url.hostname, port: Number(url.port), useSSL, partSize, ...keys });

const print = (value) => console.log(JSON.stringify(value));
const md5 = (bytes, encoding) => createHash("md5").update(bytes).digest(encoding);
const from = (key, more) => new minio.CopySourceOptions({ Bucket: "plain", Object: key, ...more });
const to = (key, more) => new minio.CopyDestinationOptions({ Bucket: "plain", Object: key, ...more });

function methodsOf(object) {
  const parent = Object.getPrototypeOf(object);
  return parent === Object.prototype ? [] : [...Object.getOwnPropertyNames(parent), ...methodsOf(parent)];
}

async function plain(value) {
  if (value instanceof minio.NotificationPoller) {
    return new Promise((resolve, reject) => value.on("notification", resolve).on("error", reject)).finally(() => value.stop());
  }
  if (value instanceof minio.SelectResults) return value.getRecords().toString();
  if (!(value instanceof Readable)) return value?.formData ?? value;
  const items = await value.toArray();
  return value.readableObjectMode ? items : { md5: md5(Buffer.concat(items), "hex"), headers: value.headers };
}

async function call(step, ...args) {
  const [method] = step.split(" ");
  try {
    const result = await plain(await (method in client ? client : client.extensions)[method](...args));
    print({ step, result });
    return result;
  } catch (error) {
    print({ step, error: error.code || String(error), message: error.message });
  }
}

async function buckets() {
  for (const name of ["plain", "versions", "settings", "gone"]) await call(`makeBucket ${name}`, name);
  await call("makeBucket again", "plain");
  await call("makeBucket locked", "locked", "us-east-1", { ObjectLocking: true });
  for (const [label, name] of Object.entries({ empty: "gone", missing: "gone", full: "seeded" })) {
    await call(`bucketExists ${label}`, name);
    await call(`removeBucket ${label}`, name);
  }
  await call("listBuckets");
  await call("getBucketRegionAsync", "plain");
}

async function objects() {
  for (const [key, body] of Object.entries({ empty: "", small, big })) {
    await call(`putObject ${key}`, "plain", key, body, body.length, metadata);
    await call(`statObject ${key}`, "plain", key);
    await call(`getObject ${key}`, "plain", key);
    await call(`copyObject ${key}`, "plain", `copy-${key}`, `/plain/${key}`);
  }
  await call("putObject stream", "plain", "stream", Readable.from([big]));
  await call("putObject odd metadata", "plain", "odd", small, small.length, { file_name: "a  b", number: 1, "x-amz-acl": "private" });
  await call("statObject odd metadata", "plain", "odd");
  await call("putObject no bucket", "gone", "a", small);
  await call("fPutObject", "plain", "file ä+%", "big", metadata);
  await call("fGetObject", "plain", "file ä+%", "download");
  await call("getPartialObject", "plain", "stream", partSize - 2, 4);
  await call("getPartialObject beyond", "plain", "small", 100);
  for (const method of ["statObject", "getObject", "getObjectTagging", "removeObject"]) await call(`${method} missing`, "plain", "missing");
  await call("copyObject replace", from("small"), to("new", { UserMetadata: { a: "b" }, UserTags: tags, MetadataDirective: "REPLACE" }));
  await call("copyObject condition", from("small", { MatchETag: "other" }), to("never"));
  await call("composeObject", to("joined", { UserTags: tags }), [from("big", { MatchRange: true, Start: 1, End: partSize }), from("small")]);
  await call("composeObject one", to("single"), [from("small")]);
  await call("setObjectTagging", "plain", "stream", tags);
  await call("getObjectTagging", "plain", "stream");
  await call("removeObjectTagging", "plain", "stream");
  await call("getObjectTagging none", "plain", "stream");
  await call("removeObjects", "plain", ["copy-empty", { name: "missing" }]);
  const [sse, key] = ["X-Amz-Server-Side-Encryption", "k".repeat(32)];
  await call("putObject sse-s3", "plain", "sse-s3", createReadStream("big"), big.length, { [sse]: "AES256" });
  await call("statObject sse-s3", "plain", "sse-s3");
  const kms = { [sse]: "aws:kms", [`${sse}-Aws-Kms-Key-Id`]: "arn:aws:kms:test-key" };
  await call("copyObject sse-kms", from("small"), to("sse-kms", { Headers: kms }));
  if (useSSL) {
    const customer = { SSECustomerAlgorithm: "AES256", SSECustomerKey: btoa(key), SSECustomerKeyMD5: md5(key, "base64") };
    const headers = ["Algorithm", "Key", "Key-MD5"].map((name, i) => [`${sse}-Customer-${name}`, Object.values(customer)[i]]);
    await call("putObject sse-c", "plain", "sse-c", small, small.length, Object.fromEntries(headers));
    await call("getObject sse-c", "plain", "sse-c", customer);
  }
}

async function uploads() {
  const begin = (key) => call(`initiateNewMultipartUpload ${key}`, "plain", key, {});
  const part = (objectName, uploadID) => ({ bucketName: "plain", objectName, uploadID, partNumber: 1, headers: {} });
  const id = await begin("parts");
  await call("uploadPart", part("parts", id), small);
  await call("findUploadId", "plain", "parts");
  await call("listIncompleteUploads", "plain", "parts", true);
  await call("listIncompleteUploadsQuery", "plain", "parts", "", "", "");
  await call("completeMultipartUpload wrong", "plain", "parts", id, [{ part: 1, etag: "other" }]);
  await call("completeMultipartUpload", "plain", "parts", id, await call("listParts", "plain", "parts", id));
  await call("uploadPart resumed", part("resumed", await begin("resumed")), big.subarray(0, partSize));
  await call("fPutObject resumed", "plain", "resumed", "big");
  await call("abortMultipartUpload", "plain", "aborted", await begin("aborted"));
  await begin("removed");
  await call("removeIncompleteUpload", "plain", "removed");
  await call("removeIncompleteUpload missing", "plain", "removed");
}

async function listings() {
  for (const method of ["listObjects", "listObjectsV2", "listObjectsV2WithMetadata"]) {
    await call(method, "seeded");
    await call(`${method} recursive`, "seeded", "dir/", true);
    await call(`${method} missing`, "gone");
  }
  await call("listObjectsQuery", "seeded", "", "", { Delimiter: "/", MaxKeys: 2 });
  const page = await call("listObjectsV2Query", "seeded", "", "", "", 1, "");
  await call("listObjectsV2Query next", "seeded", "", page.nextContinuationToken, "", 2, "");
}

async function versions() {
  await call("getBucketVersioning none", "versions");
  await call("putObject null", "versions", "a", small);
  await call("setBucketVersioning", "versions", { Status: "Enabled" });
  const put = async (label) => ({ versionId: (await call(`putObject ${label}`, "versions", "a", label)).versionId });
  const [first, second] = [await put("first"), await put("second")];
  await call("removeObject marker", "versions", "a");
  await call("statObject marker", "versions", "a");
  await call("setObjectTagging version", "versions", "a", tags, first);
  for (const method of ["statObject", "getObject", "getObjectTagging"]) await call(`${method} version`, "versions", "a", first);
  await call("copyObject version", from("a", { Bucket: "versions", VersionID: first.versionId }), to("b", { Bucket: "versions" }));
  await call("removeObject version", "versions", "a", second);
  await call("getObject removed", "versions", "a", second);
  await call("listObjects versions", "versions", "", true, { IncludeVersion: true });
  await call("setBucketVersioning suspend", "versions", { Status: "Suspended", ExcludeFolders: false });
  await call("getBucketVersioning", "versions");
  await call("setBucketVersioning exclusions", "scratch", { Status: "Enabled", ExcludedPrefixes: [{ Prefix: "tmp/" }] });
}

async function locks() {
  const { versionId } = await call("putObject unlocked", "locked", "a", small);
  for (const method of ["getObjectRetention", "getObjectLegalHold"]) await call(`${method} none`, "locked", "a");
  await call("putObjectRetention", "locked", "a", { mode: "GOVERNANCE", retainUntilDate: future, versionId });
  for (const method of ["getObjectRetention", "setObjectLegalHold", "getObjectLegalHold"]) await call(method, "locked", "a");
  await call("setObjectLegalHold off", "locked", "a", { status: "OFF", versionId });
  await call("removeObject protected", "locked", "a", { versionId });
  await call("removeObjects protected", "locked", [{ name: "a", versionId }]);
  await call("putObjectRetention clear", "locked", "a", { governanceBypass: true, versionId });
  await call("removeObject bypass", "locked", "a", { versionId, governanceBypass: true });
  await call("copyObject locked", from("small"), to("b", { Bucket: "locked", Mode: "GOVERNANCE", RetainUntilDate: future, LegalHold: "on" }));
  await call("setObjectLockConfig", "locked", { mode: "GOVERNANCE", unit: "Years", validity: 1 });
  await call("getObjectLockConfig", "locked");
  await call("setObjectLockConfig clear", "locked", {});
  await call("getObjectLockConfig none", "plain");
}

async function settings() {
  const [queue, Notification] = [new minio.QueueConfig(QUEUE), new minio.NotificationConfig()];
  queue.setId("one");
  queue.addEvent(minio.ObjectCreatedAll);
  queue.addFilterSuffix(".png");
  Notification.add(queue);
  const [on, off] = [{ Status: "Enabled" }, { Status: "Disabled" }];
  const Rule = [
    { ID: "all", ...on, Filter: { Prefix: "" }, Expiration: { Days: "30" } },
    { ID: "and", ...off, Filter: { And: { Prefix: "a/", Tag: [{ Key: "a", Value: "b" }] } }, Expiration: { Date: future } },
  ];
  const rule = { ID: "one", ...on, Priority: 1, DeleteMarkerReplication: off, DeleteReplication: off, Filter: { Prefix: "a/" } };
  const Replication = { role: DESTINATION, rules: [{ ...rule, Destination: { Bucket: DESTINATION } }] };
  const values = { Tagging: tags, Policy: POLICY, Encryption: undefined, Lifecycle: { Rule }, Notification, Replication };
  const removals = { Policy: "setBucketPolicy empty", Notification: "removeAllBucketNotification" };
  for (const [name, value] of Object.entries(values)) {
    const bucket = name === "Replication" ? "source" : "settings";
    await call(`getBucket${name} seeded`, "source");
    await call(`setBucket${name}`, bucket, value);
    await call(`getBucket${name}`, bucket);
    await call(removals[name] ?? `removeBucket${name}`, "source", "");
    await call(`getBucket${name} deleted`, "source");
  }
}

async function links() {
  await call("presignedGetObject GET", "plain", "file ä+%", 3600, { "response-content-type": "a/b" });
  await call("presignedGetObject expired GET", "plain", "small", 60, {}, past);
  await call("presignedPutObject PUT", "plain", "linked");
  await call("presignedUrl DELETE", "DELETE", "plain", "copy-small");
  for (const [label, limit] of Object.entries({ fits: 100, "too large": 2 })) {
    const policy = client.newPostPolicy();
    policy.setBucket("plain");
    policy.setKey("posted");
    policy.setContentType("text/csv");
    policy.setContentDisposition("inline");
    policy.setUserMetaData({ a: "b" });
    policy.setContentLengthRange(1, limit);
    await call(`presignedPostPolicy ${label} POST`, policy);
  }
}

async function extensions() {
  await call("listenBucketNotification", "events", "", "", [minio.ObjectCreatedAll]);
  const csv = { CSV: { RecordDelimiter: "\n" } };
  await call("selectObjectContent", "plain", "small", { expression: "select * from S3Object", inputSerialization: csv, outputSerialization: csv });
  await call("removeObject force", "scratch", "a", { forceDelete: true });
}

// Only the type declarations say which methods are private.
const types = ["client", "extensions"].map((name) => readFileSync(new URL(`node_modules/minio/dist/esm/internal/${name}.d.mts`, import.meta.url)));
print([client, client.extensions].flatMap(methodsOf).filter((name) => !new RegExp(`(private|protected) ${name}\\b`).test(types)));
for (const group of [buckets, objects, uploads, listings, versions, locks, settings, links, extensions]) await group();
