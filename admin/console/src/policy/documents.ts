interface Statement {
  Sid?: string;
  Effect?: string;
  Principal?: unknown;
  [element: string]: unknown;
}

export const pretty = (value: unknown) => JSON.stringify(value, null, 2);

export const policyOf = (...Statement: Statement[]) => pretty({ Version: "2012-10-17", Statement });

export const EXAMPLE_POLICY = policyOf({
  Effect: "Allow",
  Action: ["s3:ListBucket", "s3:GetObject", "s3:GetObjectTagging"],
  Resource: ["arn:aws:s3:::my-bucket", "arn:aws:s3:::my-bucket/*"],
});

const BUCKET_ACCESS = {
  read: [
    "s3:ListBucket",
    "s3:GetBucketLocation",
    "s3:GetBucketVersioning",
    "s3:GetObject",
    "s3:GetObjectAttributes",
    "s3:GetObjectTagging",
  ],
  write: [
    "s3:PutObject",
    "s3:PutObjectTagging",
    "s3:DeleteObject",
    "s3:DeleteObjectTagging",
    "s3:RestoreObject",
    "s3:AbortMultipartUpload",
    "s3:ListMultipartUploadParts",
    "s3:ListBucketMultipartUploads",
  ],
};

/** Access to the objects of one bucket, with their tags. It changes no settings, ACLs or locks, and reaches no older versions. */
export const oneBucketPolicy = (bucket: string, mayWrite: boolean) =>
  policyOf({
    Effect: "Allow",
    Action: [...BUCKET_ACCESS.read, ...(mayWrite ? BUCKET_ACCESS.write : [])],
    Resource: [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`],
  });

export const statementsOf = (document: string): Statement[] =>
  document ? [JSON.parse(document).Statement].flat() : [];

/** The document with other statements. Without any, there is no policy. */
function withStatements(document: string, Statement: Statement[]): string {
  if (Statement.length === 0) return "";
  return document ? pretty({ ...JSON.parse(document), Statement }) : policyOf(...Statement);
}

/** The document without some resources of some statements. One with a `NotResource` goes as a whole. */
export function withoutGrants(document: string, grants: { statement: number | null; resource: string }[]): string {
  const kept = statementsOf(document).flatMap((statement, index): Statement[] => {
    const lost = grants.filter((it) => it.statement === index).map((it) => it.resource);
    const Resource = [statement.Resource ?? []].flat().filter((it) => !lost.includes(String(it)));
    if (lost.length === 0) return [statement];
    return Resource.length > 0 ? [{ ...statement, Resource }] : [];
  });
  return withStatements(document, kept);
}

export function withPublicRead(document: string, bucket: string, prefix: string): string {
  const literal = prefix.replace(/[*?$]/g, (character) => `\${${character}}`);
  return withStatements(document, [
    ...statementsOf(document),
    { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: `arn:aws:s3:::${bucket}/${literal}*` },
  ]);
}
