"""Draws requests, and asks a store whether it allows them. No request changes the answer to another."""

import base64
import hashlib
import json
from dataclasses import dataclass, field, replace
from random import Random
from typing import Literal

from ..cluster import Keys
from ..raw import RawConnection, Response, request_bytes
from ..sigv4 import Signer, sha256_hex, wire_query
from .policies import BUCKETS, LOCKED, OBJECTS, REFERER, document

type Query = dict[str, str]

# The name of a bucket, user, group and policy that requests may change, because no other answer depends on them.
SPARE = "spare"
# An object that was deleted after the pairing.
WITHDRAWN = "withdrawn"
# Only a caller with the right learns that something is missing, or is in the way.
ALLOWED = (200, 204, 404, 409)
ADMIN = "/minio/admin/v3/"
MINIO_AGENT = "MinIO (linux; amd64) minio-go/v7.0.83"
FORWARDED = [
    {"x-forwarded-for": "10.1.2.3"},
    {"x-forwarded-for": "203.0.113.7, 10.1.2.3", "x-forwarded-proto": "https"},
    {"x-real-ip": "10.1.2.3"},
    {"forwarded": "for=203.0.113.7;proto=https"},
    {"x-forwarded-proto": "https"},
]
RETENTION = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2100-01-01T00:00:00Z</RetainUntilDate></Retention>"
VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
UNKNOWN_STATUS = VERSIONING.replace("Enabled", "Unknown")
IDLE = {"Effect": "Deny", "Action": ["s3:GetObject"], "Resource": [f"arn:aws:s3:::{SPARE}/nothing"]}


@dataclass(frozen=True)
class Request:
    kind: str
    # The actions that may decide it in either store, without `s3:`.
    actions: str
    method: str
    path: str
    query: Query = field(default_factory=dict)
    headers: dict[str, str] = field(default_factory=dict)
    body: str = ""
    # What must be made first: an upload by the caller or by root, or a version.
    needs: Literal["own upload", "upload", "version"] | None = None
    is_presigned: bool = False

    @property
    def bucket(self) -> str:
        return self.path.split("/")[1]

    @property
    def paths(self) -> list[str]:
        """Its own, and that of a copy's source."""
        source = self.headers.get("x-amz-copy-source")
        return [self.path, *([source.partition("?")[0]] if source else [])]

    @property
    def names_version(self) -> bool:
        return self.kind.endswith((" version", " versions"))

    @property
    def is_read(self) -> bool:
        return self.method in ("GET", "HEAD") and not self.needs

    @property
    def is_forwarded(self) -> bool:
        return any(name in self.headers for headers in FORWARDED for name in headers)


CREATE_KEY = Request("admin add-service-account", "admin:CreateServiceAccount", "PUT", ADMIN + "add-service-account")


class Connection:
    """One kept-alive connection to a store."""

    def __init__(self, address: str, root: Keys) -> None:
        self.address, self.root, self.raw = address, root, RawConnection(address)
        self.last_outcome = ""

    def send(self, keys: Keys | None, request: Request) -> Response:
        body, query = request.body.encode(), list(request.query.items())
        headers = list(request.headers.items())
        if body:
            headers.append(("content-md5", base64.b64encode(hashlib.md5(body).digest()).decode()))
        if keys:
            signer = Signer(keys.access_key, keys.secret_key)
            token = [("X-Amz-Security-Token", keys.token)] if keys.token else []
            signed = [it for it in headers if it[0].startswith("x-amz-")]
            if request.is_presigned:
                query = signer.presign(request.method, request.path, query + token, self.address, headers=signed)
            else:
                own = [("x-amz-date", signer.date), ("x-amz-content-sha256", sha256_hex(body)), *token]
                signed += [("host", self.address), *own]
                headers += [*own, ("authorization", signer.header_auth(request.method, request.path, query, signed, sha256_hex(body)))]
        if not self.raw.is_open:
            self.raw = RawConnection(self.address)
        headers += [("host", self.address), ("content-length", str(len(body)))]
        self.raw.send(request_bytes(request.method, f"{request.path}?{wire_query(query)}".removesuffix("?"), headers, body))
        answer: Response = self.raw.read_response(request.method)
        # After some refusals, MinIO ends the connection without saying so.
        if answer.status >= 400 and answer.header("server") == "MinIO":
            self.raw.close()
        return answer

    def as_root(self, method: str, path: str, query: Query | None = None, body: str = "", **headers: str) -> Response:
        return self.send(self.root, Request("", "", method, path, query or {}, headers, body))

    def must(self, method: str, path: str, query: Query | None = None, body: str = "", **headers: str) -> Response:
        answer = self.as_root(method, path, query, body, **headers)
        assert answer.status < 300, (method, path, query, answer)
        return answer

    def shown(self, keys: Keys | None, request: Request) -> frozenset[str]:
        """What the request is allowed: nothing, or `request` and the names that it reveals."""
        if request.needs == "version":
            version = self.must("PUT", request.path).header("x-amz-version-id")
            request = replace(request, query={"versionId": version})
        elif request.needs:
            start = replace(request, method="POST", query={"uploads": ""}, body="")
            started = self.send(keys if request.needs == "own upload" else self.root, start)
            if started.status != 200:
                self.last_outcome = f"{started.status} {started.code} at the start"
                return frozenset()
            request = replace(request, query=request.query | {"uploadId": started.xml().findtext("UploadId")})

        answer = self.send(keys, request)
        assert answer.status < 500, (self.address, request, answer)
        self.last_outcome = f"{answer.status} {answer.code}"
        if answer.status not in ALLOWED or request.method == "POST" and b"<Error>" in answer.body:
            return frozenset()
        names = []
        if request.kind == "list buckets":
            names = [it.text for it in answer.xml().iter("Name")]
        elif request.path.endswith(WITHDRAWN) and answer.status == 200:
            names = [WITHDRAWN]
        elif request.kind == "list versions" and answer.status == 200:
            names = [it.text for it in answer.xml().iter("Key") if it.text == WITHDRAWN]
        return frozenset(["request", *names])

    def may_version(self, keys: Keys | None, request: Request) -> bool:
        """Whether the sender may turn on versioning for the request's bucket. Nothing changes, because the document is invalid."""
        answer = self.send(keys, replace(request, method="PUT", path=f"/{request.bucket}", query={"versioning": ""}, body=UNKNOWN_STATUS))
        assert answer.status in (400, 403), answer
        return bool(answer.status == 400)


def draw(random: Random, versions: dict[str, str], is_anonymous: bool, has_withdrawn: bool) -> Request:
    """`versions` has an older version's id for the path of each versioned object."""
    bucket, roll = random.choice(list(BUCKETS)), random.random()
    if roll < 0.08 and not is_anonymous:
        return random.choice(with_few_changes(random, admin_requests()))
    if roll < 0.35:
        request = random.choice(bucket_requests(random, bucket))
    elif roll < 0.4 and has_withdrawn and not BUCKETS[bucket]:
        request = Request("get withdrawn version", "GetObject GetObjectVersion", "GET", f"/{bucket}/{WITHDRAWN}", {"versionId": "null"})
    else:
        request = random.choice(object_requests(random, bucket, versions))
    headers = dict(request.headers)
    headers |= random.choice(FORWARDED) if random.random() < 0.2 else {}
    headers |= random.choice([{}, {}, {"referer": REFERER}, {"referer": "https://elsewhere.example/"}])
    headers |= random.choice([{}, {"user-agent": "backup"}, {"user-agent": MINIO_AGENT}])
    return replace(request, headers=headers, is_presigned=not is_anonymous and not request.body and random.random() < 0.15)


def tagging(value: str) -> str:
    return f"<Tagging><TagSet><Tag><Key>class</Key><Value>{value}</Value></Tag></TagSet></Tagging>"


def bucket_requests(random: Random, bucket: str) -> list[Request]:
    path, selection = f"/{bucket}", dict[str, str]()
    for name, values in {"prefix": ["", "home/", "home/ann/", "home/bob/"], "delimiter": ["/"], "max-keys": ["5", "1000"]}.items():
        selection |= {name: random.choice(values)} if random.random() < 0.5 else {}
    policy = json.dumps(document([IDLE | {"Principal": "*"}]))
    requests = [
        *[Request("list", "ListBucket", "GET", path, selection | random.choice([{}, {"list-type": "2"}]))] * 4,
        *[Request("list versions", "ListBucket ListBucketVersions", "GET", path, selection | {"versions": ""})] * 3,
        Request("list buckets", "ListAllMyBuckets ListBucket GetBucketLocation", "GET", "/"),
        Request("list uploads", "ListBucketMultipartUploads", "GET", path, {"uploads": ""}),
        Request("head bucket", "ListBucket", "HEAD", path),
        Request("get location", "GetBucketLocation", "GET", path, {"location": ""}),
        Request("get policy", "GetBucketPolicy", "GET", path, {"policy": ""}),
        Request("get bucket ACL", "GetBucketPolicy", "GET", path, {"acl": ""}),
        Request("get versioning", "GetBucketVersioning", "GET", path, {"versioning": ""}),
        Request("get bucket tags", "GetBucketTagging", "GET", path, {"tagging": ""}),
        Request("get lifecycle", "GetLifecycleConfiguration", "GET", path, {"lifecycle": ""}),
        Request("get lock", "GetBucketObjectLockConfiguration", "GET", path, {"object-lock": ""}),
        Request("create bucket", "CreateBucket", "PUT", path),
        Request("delete bucket", "DeleteBucket", "DELETE", path),
        Request("delete lifecycle", "PutLifecycleConfiguration", "DELETE", path, {"lifecycle": ""}),
        Request("put bucket tags", "PutBucketTagging", "PUT", path, {"tagging": ""}, body=tagging("open")),
        Request("put versioning", "PutBucketVersioning", "PUT", "/app-logs", {"versioning": ""}, body=VERSIONING),
        Request("put policy", "PutBucketPolicy", "PUT", f"/{SPARE}", {"policy": ""}, body=policy),
        Request("delete policy", "DeleteBucketPolicy", "DELETE", f"/{SPARE}", {"policy": ""}),
    ]
    return with_few_changes(random, requests)


def with_few_changes(random: Random, requests: list[Request]) -> list[Request]:
    """Ringfort takes a second for each change of a setting, to let all gateways learn of it."""
    return [it for it in requests if it.is_read or random.random() < 0.2]


def object_requests(random: Random, bucket: str, versions: dict[str, str]) -> list[Request]:
    key = random.choice(list(OBJECTS))
    path, new, tag = f"/{bucket}/{key}", f"/{bucket}/{key}.new", OBJECTS[key]
    source = f"/{random.choice([bucket, *BUCKETS])}/{random.choice(list(OBJECTS))}"
    attributes = {"x-amz-object-attributes": "ETag"}
    requests = [
        *[Request("put", "PutObject", "PUT", new, body="x")] * 3,
        Request("put public", "PutObject", "PUT", new, headers={"x-amz-acl": "public-read"}),
        Request("put encrypted", "PutObject", "PUT", new, headers={"x-amz-server-side-encryption": "AES256"}),
        Request("put tagged", "PutObject PutObjectTagging", "PUT", new, headers={"x-amz-tagging": f"class={tag or 'closed'}"}),
        Request("start upload", "PutObject", "POST", new, {"uploads": ""}),
        Request("upload part", "PutObject", "PUT", new, {"partNumber": "1"}, body="x", needs="upload"),
        Request("get ACL", "GetBucketPolicy", "GET", path, {"acl": ""}),
    ]
    for needs in ("upload", "own upload"):
        requests.append(Request(f"list parts of {needs}", "ListMultipartUploadParts PutObject", "GET", new, needs=needs))
        requests.append(Request(f"abort {needs}", "AbortMultipartUpload PutObject", "DELETE", new, needs=needs))

    for suffix, version in [("", {}), (" version", {"versionId": versions.get(path, "null")})]:
        reads, deletes = "GetObject GetObjectVersion", "DeleteObject DeleteObjectVersion"
        copied = {"x-amz-copy-source": source + (f"?versionId={versions.get(source, 'null')}" if version else "")}
        entry = f"<Object><Key>{key}.new</Key>{'<VersionId>null</VersionId>' if version else ''}</Object>"
        tags, change = version | {"tagging": ""}, "Put" if tag else "Delete"
        changes = f"{change}ObjectTagging {change}ObjectVersionTagging"
        needs_version = bool(version) and BUCKETS[bucket]
        requests += [
            *[Request(f"get{suffix}", reads, "GET", path, version)] * 3,
            Request(f"head{suffix}", reads, "HEAD", path, version),
            Request(
                f"get attributes{suffix}",
                f"{reads} GetObjectAttributes GetObjectVersionAttributes",
                "GET",
                path,
                version | {"attributes": ""},
                attributes,
            ),
            Request(f"get tags{suffix}", "GetObjectTagging GetObjectVersionTagging", "GET", path, tags),
            Request(f"change tags{suffix}", changes, change.upper(), path, tags, body=tagging(tag) if tag else ""),
            Request(
                f"copy{suffix}", f"{reads} PutObject GetObjectTagging GetObjectVersionTagging PutObjectTagging", "PUT", new, headers=copied
            ),
            *[Request(f"delete{suffix}", deletes, "DELETE", new, version, needs="version" if needs_version else None)] * 2,
            Request(f"delete batch{suffix}", deletes, "POST", f"/{bucket}", {"delete": ""}, body=f"<Delete>{entry}</Delete>"),
        ]
        if bucket == LOCKED:
            hold, retention = version | {"legal-hold": ""}, version | {"retention": ""}
            requests += [
                Request(f"get hold{suffix}", "GetObjectLegalHold", "GET", path, hold),
                Request(f"put hold{suffix}", "PutObjectLegalHold", "PUT", path, hold, body="<LegalHold><Status>OFF</Status></LegalHold>"),
                Request(f"get retention{suffix}", "GetObjectRetention", "GET", path, retention),
                Request(f"put retention{suffix}", "PutObjectRetention BypassGovernanceRetention", "PUT", path, retention, body=RETENTION),
            ]
    return requests


def admin_requests() -> list[Request]:
    """Calls of `mc admin` whose bodies are not encrypted, which would take most of the test's time."""

    def call(action: str, method: str, route: str, body: str = "", **query: str) -> Request:
        return Request(
            f"admin {route}", f"admin:{action}", method, ADMIN + route, query, {"user-agent": "MinIO (linux; amd64) madmin-go/3.0.70"}, body
        )

    return [
        call("GetPolicy", "GET", "info-canned-policy", name=SPARE, v="2"),
        call("CreatePolicy", "PUT", "add-canned-policy", json.dumps(document([IDLE])), name=SPARE),
        call("ListGroups", "GET", "groups"),
        call("GetGroup", "GET", "group", group=SPARE),
        call("GetUser", "GET", "user-info", accessKey=SPARE),
        call("DataUsageInfo", "GET", "datausageinfo"),
        call("GetBucketQuota", "GET", "get-bucket-quota", bucket=SPARE),
    ]
