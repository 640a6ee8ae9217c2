"""Draws policies in MinIO's dialect. Their names and values come from small sets, so that requests often meet them."""

from fnmatch import fnmatchcase
from random import Random
from typing import Any

from ..directory import GROUPS

type Statement = dict[str, Any]

# Each bucket, and whether it has versioning in MinIO.
BUCKETS = {"docs": False, "photos": False, "app-logs": True, "vault": True}
LOCKED = "vault"
# Each bucket's objects, and the value of their tag `class`.
OBJECTS = {"file": "open", "secret/file": "closed", "home/ann/file": None, "home/bob/file": "open"}
REFERER = "https://intranet.example/page"

OBJECT_ACTIONS = """GetObject GetObject GetObject PutObject PutObject DeleteObject DeleteObject GetObjectVersion DeleteObjectVersion
    GetObjectTagging PutObjectTagging DeleteObjectTagging GetObjectVersionTagging PutObjectVersionTagging GetObjectAttributes
    GetObjectVersionAttributes GetObjectRetention PutObjectRetention GetObjectLegalHold PutObjectLegalHold BypassGovernanceRetention
    AbortMultipartUpload ListMultipartUploadParts""".split()
BUCKET_ACTIONS = """ListBucket ListBucket ListBucket ListBucketVersions ListBucketMultipartUploads GetBucketLocation GetBucketPolicy
    PutBucketPolicy DeleteBucketPolicy GetBucketTagging PutBucketTagging GetBucketVersioning PutBucketVersioning CreateBucket DeleteBucket
    GetLifecycleConfiguration PutLifecycleConfiguration GetBucketObjectLockConfiguration ListAllMyBuckets""".split()
WILDCARDS = ["*", "*", "*", "Get*", "Put*", "List*", "Delete*", "GetObject*", "*Object", "*Tagging", "*Version"]
ADMIN_ACTIONS = """* * ListUsers GetUser CreateUser EnableUser ListGroups GetGroup AddUserToGroup GetPolicy CreatePolicy
    AttachUserOrGroupPolicy DataUsageInfo GetBucketQuota CreateServiceAccount""".split()
VARIABLES = ["aws:username", "aws:userid", "ldap:username", "jwt:preferred_username", "jwt:sub"]

TEXT = ["StringEquals", "StringEquals", "StringNotEquals", "StringLike", "StringNotLike", "StringEqualsIgnoreCase", "Null"]
SETS = ["ForAnyValue:StringEquals", "ForAllValues:StringEquals", "ForAnyValue:StringNotEquals", "StringEquals", "StringNotEquals", "Null"]
# Each key, with its operators and values.
CONDITIONS = {
    "aws:SourceIp": (["IpAddress", "NotIpAddress"], ["127.0.0.0/8", "10.0.0.0/8", "0.0.0.0/0"]),
    "aws:SecureTransport": (["Bool"], ["true", "false"]),
    "aws:CurrentTime": (["DateLessThan", "DateGreaterThan"], ["2020-01-01T00:00:00Z", "2100-01-01T00:00:00Z"]),
    "aws:Referer": (TEXT, [REFERER, "https://intranet.*", "*", ""]),
    "aws:UserAgent": (TEXT, ["backup", "MinIO*", ""]),
    "aws:username": (TEXT, ["ann", "bob", "a*", ""]),
    "aws:userid": (TEXT, ["ann", "bob"]),
    "aws:principaltype": (TEXT, ["User", "Anonymous", "AssumedRole", "Account"]),
    "aws:groups": (SETS, ["staff", "interns"]),
    "s3:authType": (TEXT, ["REST-HEADER", "REST-QUERY-STRING"]),
    "s3:prefix": (TEXT, ["", "home/ann/", "home/*", "home/${aws:username}/*", "home/${jwt:preferred_username}/"]),
    "s3:delimiter": (TEXT, ["/", ""]),
    "s3:max-keys": (["NumericLessThanEquals", "NumericNotEquals"], ["5", "100"]),
    "s3:versionid": (TEXT, ["", "null", "*"]),
    "s3:ExistingObjectTag/class": (TEXT, ["open", "closed"]),
    "s3:RequestObjectTag/class": (TEXT, ["open", "closed"]),
    "s3:x-amz-server-side-encryption": (TEXT, ["AES256", "aws:kms"]),
    # Ringfort compares the source, and MinIO the header's text. These patterns mean the same in both.
    "s3:x-amz-copy-source": (TEXT, ["*secret*", "*docs/*"]),
    "ldap:username": (TEXT, ["ann", "bob", "a*"]),
    "ldap:groups": (SETS, [f"cn=staff,{GROUPS}", f"cn=interns,{GROUPS}"]),
    "jwt:preferred_username": (TEXT, ["ann", "bob", "a*"]),
    "jwt:email": (TEXT, ["ann@example.com", "*@example.com"]),
    "jwt:groups": (SETS, ["staff", "interns"]),
}


def document(statements: list[Statement]) -> dict[str, Any]:
    return {"Version": "2012-10-17", "Statement": statements}


def names(statement: Statement, *actions: str) -> bool:
    """Whether the statement is about one of these actions. They need no `s3:`."""
    patterns = statement.get("Action") or statement["NotAction"]
    is_listed = (any(fnmatchcase(it if ":" in it else f"s3:{it}", pattern) for pattern in patterns) for it in actions)
    return bool(statement.get("Action")) in is_listed


def identity_policy(random: Random) -> list[Statement]:
    """MinIO refuses some of these, for example if a condition does not suit an action."""
    statements = [statement(random, "Allow", list(BUCKETS)) for _ in range(random.randint(1, 2))]
    if random.random() < 0.4:
        statements = [{"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]}]
    if len(statements) == 1:
        statements.append(statement(random, "Deny", list(BUCKETS)))
    for effect in ("Allow", "Deny"):
        if random.random() < 0.15:
            statements.append({"Effect": effect, "Action": sorted({f"admin:{it}" for it in random.sample(ADMIN_ACTIONS, 3)})})
    if random.random() < 0.08:
        cap = {"Condition": {"NumericGreaterThan": {"sts:DurationSeconds": "1800"}}}
        statements.append({"Effect": "Deny", "Action": ["sts:AssumeRoleWithWebIdentity"]} | random.choice([{}, cap, cap]))
    return statements


def bucket_policy(random: Random, bucket: str) -> list[Statement]:
    effects = ["Allow", *random.choices(["Allow", "Deny"], k=random.randint(0, 2))]
    principals = ["*", {"AWS": ["*"]}, {"AWS": ["*"]}, {"AWS": ["*"]}, {"AWS": ["ann"]}]
    return [statement(random, effect, [bucket]) | {"Principal": random.choice(principals)} for effect in effects]


def statement(random: Random, effect: str, buckets: list[str]) -> Statement:
    pool = random.choice([OBJECT_ACTIONS, OBJECT_ACTIONS, BUCKET_ACTIONS, OBJECT_ACTIONS + BUCKET_ACTIONS, WILDCARDS, WILDCARDS])
    actions = sorted({f"s3:{it}" for it in random.sample(pool, random.randint(1, 2 if pool is WILDCARDS else 5))})
    resources = sorted({f"arn:aws:s3:::{resource(random, buckets)}" for _ in range(random.randint(1, 3))})
    drawn: Statement = {
        "Effect": effect,
        "NotAction" if random.random() < 0.12 else "Action": actions,
        "NotResource" if random.random() < 0.08 else "Resource": resources,
    }
    for _ in range(random.choice([0, 0, 1, 1, 1, 2])):
        key = random.choice([*CONDITIONS, "aws:SourceIp", "aws:SourceIp", "aws:Referer", "aws:username", "s3:prefix"])
        # Anonymous requests come from no provider, so a bucket's policy seldom tests one.
        if len(buckets) == 1 and key.startswith(("jwt:", "ldap:")) and random.random() < 0.8:
            continue
        operators, values = CONDITIONS[key]
        operator = random.choice(operators)
        values = ["true", "false"] if operator == "Null" else values
        count = random.randint(1, 2) if "String" in operator else 1
        drawn.setdefault("Condition", {}).setdefault(operator, {})[key] = random.sample(values, count)
    return drawn


def resource(random: Random, buckets: list[str]) -> str:
    bucket = random.choice(buckets if len(buckets) == 1 else [*buckets, "*", "*", "*", "*o*s", "d?cs", "app-*"])
    home = f"/home/${{{random.choice(VARIABLES)}}}/*"
    return bucket + random.choice(["", "", "/*", "/*", "/*", "/secret/*", "/home/*", "/*/file*", home])
