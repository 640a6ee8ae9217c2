"""Imitations of hosted stores, after their documents and public reports. Each has one bucket in memory, and checks no signature."""

import base64
import gzip
import hashlib
import itertools
import re
import threading
import time
from dataclasses import dataclass, field
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Self
from urllib.parse import parse_qsl, quote, unquote

Headers = dict[str, str]

# So few entries that a history spans pages.
PAGE = 3
STORED_HEADERS = ("content-type", "content-encoding", "cache-control", "x-amz-meta-")
CONDITIONS = {"if-match", "if-none-match"}


@dataclass
class Request:
    method: str
    bucket: str
    key: str
    query: dict[str, str]
    headers: Headers
    body: bytes


@dataclass
class Response:
    body: bytes | str = b""
    status: int = 200
    headers: Headers = field(default_factory=dict)


@dataclass
class Version:
    """A version without a body is a delete marker."""

    key: str
    number: int
    id: str
    body: bytes | None
    etag: str
    headers: Headers
    tags: dict[str, str]
    modified: float = field(default_factory=time.time)


def md5(data: bytes) -> str:
    return hashlib.md5(data).hexdigest()


def crc32c(data: bytes) -> bytes:
    value = 0xFFFFFFFF
    for byte in data:
        value ^= byte
        for _ in range(8):
            value = (value >> 1) ^ (0x82F63B78 * (value & 1))
    return (value ^ 0xFFFFFFFF).to_bytes(4)


def xml(name: str, *inner: object, **children: object) -> str:
    parts = [*(xml(child, value) for child, value in children.items()), *inner]
    return f"<{name}>{''.join(str(it).lower() if isinstance(it, bool) else str(it) for it in parts)}</{name}>"


def error(status: int, code: str, message: str = "") -> Response:
    return Response(xml("Error", Code=code, Message=message or code), status)


class Server(ThreadingHTTPServer):
    request_queue_size = 512
    cloud: Aws


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def serve(self) -> None:
        path, _, query = self.path.partition("?")
        bucket, _, key = unquote(path[1:]).partition("/")
        headers = {name.lower(): value for name, value in self.headers.items()}
        sent = self.rfile.read(int(headers.get("content-length", 0)))
        with self.server.cloud.lock:
            response = self.server.cloud.answer(Request(self.command, bucket, key, dict(parse_qsl(query, True)), headers, sent))
        body = response.body.encode() if isinstance(response.body, str) else response.body
        self.send_response(response.status)
        for name, value in response.headers.items():
            self.send_header(name, value)
        if "connection" not in response.headers:
            self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve


class Aws:
    """A bucket with the settings of a new one. It is served on loopback inside a `with` block."""

    access_key = secret_key = "anything-goes"
    is_versioned = False

    def __init__(self, bucket: str) -> None:
        self.bucket = bucket
        self.versions: list[Version] = []
        self.uploads: dict[str, tuple[Headers, dict[int, bytes]]] = {}
        self.settings: dict[str, str] = {}
        self.numbers = itertools.count(1_700_000_000_000_000)
        self.lock = threading.RLock()

    def __enter__(self) -> Self:
        self.server = Server(("127.0.0.1", 0), Handler)
        self.server.cloud = self
        self.address = f"127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.server.shutdown()
        self.server.server_close()

    def put(self, key: str, body: bytes | None, headers: Headers | None = None, etag: str = "") -> Version:
        """Writes a key, or deletes it if there is no body."""
        headers, number = headers or {}, next(self.numbers)
        stored = {name: value for name, value in headers.items() if name.startswith(STORED_HEADERS)}
        tags = dict(parse_qsl(headers.get("x-amz-tagging", "")))
        new = Version(key, number, f"v{number}" if self.is_versioned else "null", body, etag or md5(body or b""), stored, tags)
        with self.lock:
            others = [it for it in self.versions if (it.key, it.id) != (key, new.id)]
            self.versions = others + [new] * (self.is_versioned or body is not None)
        return new

    def find(self, key: str, version_id: str | None = None) -> Version | None:
        return next((it for it in reversed(self.versions) if it.key == key and version_id in (None, it.id)), None)

    def current(self) -> dict[str, bytes]:
        newest = {it.key: it.body for it in self.versions}
        return {key: body for key, body in newest.items() if body is not None}

    def headers_of(self, version: Version, request: Request) -> Headers:
        return {"etag": f'"{version.etag}"'} | ({"x-amz-version-id": version.id} if self.is_versioned else {})

    def answer(self, request: Request) -> Response:
        query = request.query
        if not request.bucket:
            bucket = xml("Bucket", Name=self.bucket, CreationDate="2024-01-01T00:00:00.000Z")
            return Response(xml("ListAllMyBucketsResult", Buckets=bucket))
        if request.key:
            return self.answer_object(request)
        if "versioning" in query:
            self.is_versioned |= request.method == "PUT"
            return Response(xml("VersioningConfiguration", xml("Status", "Enabled") * self.is_versioned))
        if "uploads" in query:
            return Response(xml("ListMultipartUploadsResult", IsTruncated=False))
        covered = [it for it in self.versions if it.key.startswith(query.get("prefix", ""))]
        if "versions" in query:
            return self.list_versions(covered, query)
        if "list-type" in query:
            after = bytes.fromhex(query.get("continuation-token", "")).decode() or query.get("start-after", "")
            found = [it for it in covered if it.key > after and it.body is not None and it is self.find(it.key)]
            found.sort(key=lambda it: it.key)
            more = {"NextContinuationToken": found[PAGE - 1].key.encode().hex()} if found[PAGE:] else {}
            return page("ListBucketResult", [entry("Contents", it) for it in found], more)
        name = next(iter(query))
        return Response(self.settings[name]) if name in self.settings else error(404, f"NoSuch{name.title()}Configuration")

    def list_versions(self, covered: list[Version], query: dict[str, str]) -> Response:
        key, version_id = query.get("key-marker", ""), query.get("version-id-marker")
        last = self.find(key, version_id) if version_id else None
        found = [it for it in covered if (it.key, -it.number) > (key, -last.number if last else 0)]
        found.sort(key=lambda it: (it.key, -it.number))
        more = {"NextKeyMarker": quote(found[PAGE - 1].key), "NextVersionIdMarker": found[PAGE - 1].id} if found[PAGE:] else {}
        entries = [
            entry("DeleteMarker" if it.body is None else "Version", it, VersionId=it.id, IsLatest=it is self.find(it.key)) for it in found
        ]
        return page("ListVersionsResult", entries, more)

    def answer_object(self, request: Request) -> Response:
        query, version = request.query, self.find(request.key, request.query.get("versionId"))
        etag = f'"{version.etag}"' if version and version.body is not None else None
        if request.headers.get("if-match", etag) != etag or ("if-none-match" in request.headers and etag):
            return error(412, "PreconditionFailed")
        if "uploads" in query:
            self.uploads[upload := str(next(self.numbers))] = (request.headers, {})
            return Response(xml("InitiateMultipartUploadResult", UploadId=upload))
        if "uploadId" in query:
            known = self.uploads.get(query["uploadId"])
            return self.answer_upload(request, *known) if known else error(404, "NoSuchUpload")
        if request.method == "DELETE" and "versionId" in query:
            self.versions = [it for it in self.versions if it is not version]
            return Response(status=204)
        if request.method == "DELETE":
            return Response(status=204, headers=self.headers_of(self.put(request.key, None), request))
        if request.method == "PUT" and not query:
            return Response(headers=self.headers_of(self.put(request.key, request.body, request.headers), request))
        if not version or version.body is None:
            return error(404, "NoSuchKey")
        if "tagging" in query:
            if request.method == "PUT":
                version.tags = dict(re.findall("<Key>(.*?)</Key><Value>(.*?)<", request.body.decode()))
            return Response(xml("Tagging", xml("TagSet", *(xml("Tag", Key=key, Value=value) for key, value in version.tags.items()))))
        headers = version.headers | self.headers_of(version, request) | {"last-modified": formatdate(version.modified, usegmt=True)}
        if "range" in request.headers:
            first, last = (min(int(it), len(version.body) - 1) for it in re.findall(r"\d+", request.headers["range"]))
            return Response(version.body[first : last + 1], 206, headers | {"content-range": f"bytes {first}-{last}/{len(version.body)}"})
        return Response(version.body, 200, headers)

    def answer_upload(self, request: Request, headers: Headers, parts: dict[int, bytes]) -> Response:
        if request.method == "PUT":
            parts[int(request.query["partNumber"])] = request.body
            return Response(headers={"etag": f'"{md5(request.body)}"'})
        if request.method == "GET":
            listed = (xml("Part", PartNumber=number, Size=len(it), ETag=md5(it)) for number, it in sorted(parts.items()))
            return Response(xml("ListPartsResult", *listed, IsTruncated=False))
        del self.uploads[request.query["uploadId"]]
        if request.method == "DELETE":
            return Response(status=204)
        bodies = [it for _, it in sorted(parts.items())]
        new = self.put(request.key, b"".join(bodies), headers, f"{md5(bytes.fromhex(''.join(map(md5, bodies))))}-{len(bodies)}")
        return Response(xml("CompleteMultipartUploadResult", ETag=f'"{new.etag}"'), headers=self.headers_of(new, request))


def entry(name: str, version: Version, **more: object) -> str:
    if version.body is not None:
        more |= {"ETag": f'"{version.etag}"', "Size": len(version.body)}
    return xml(name, Key=quote(version.key), LastModified=time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(version.modified)), **more)


def page(root: str, entries: list[str], markers: dict[str, str]) -> Response:
    return Response(xml(root, *entries[:PAGE], EncodingType="url", IsTruncated=len(entries) > PAGE, **markers))


def unpacked(request: Request, response: Response) -> Response:
    """What a client that does not accept gzip gets of a gzip object. Its length is not known beforehand."""
    headers = response.headers
    if headers.get("content-encoding") != "gzip" or "gzip" in request.headers.get("accept-encoding", ""):
        return response
    assert isinstance(response.body, bytes)
    del headers["content-encoding"]
    return Response(gzip.decompress(response.body), 200, headers | {"connection": "close", "etag": "W/" + headers["etag"]})


class R2(Aws):
    """It has no versions, yet uploads get a version id. It has no tags, wants parts of one size, and unpacks gzip."""

    def headers_of(self, version: Version, request: Request) -> Headers:
        named = {"x-amz-version-id": md5(b"%d" % version.number)} if request.method in ("PUT", "POST") else {}
        return super().headers_of(version, request) | named

    def answer(self, request: Request) -> Response:
        enables_versions = "versioning" in request.query and request.method == "PUT"
        if enables_versions or {"versions", "versionId", "tagging"} & set(request.query) or "x-amz-tagging" in request.headers:
            return error(501, "NotImplemented")
        return unpacked(request, super().answer(request))

    def answer_upload(self, request: Request, headers: Headers, parts: dict[int, bytes]) -> Response:
        sizes = [len(it) for _, it in sorted(parts.items())]
        if request.method == "POST" and (len(set(sizes[:-1])) > 1 or sizes[-1] > sizes[0]):
            return error(400, "InvalidPart", "The parts differ in size")
        return super().answer_upload(request, headers, parts)


class B2(Aws):
    """Every bucket has versions. It takes no conditional writes, tags or checksum headers, and shows an empty set of tags."""

    is_versioned = True

    def answer(self, request: Request) -> Response:
        for name in ("x-amz-tagging", "x-amz-checksum-mode"):
            if name in request.headers:
                return error(400, "InvalidArgument", f"Unsupported header '{name}'")
        if request.method not in ("GET", "HEAD") and (CONDITIONS & set(request.headers) or "tagging" in request.query):
            return error(501, "NotImplemented")
        return super().answer(request)


class Gcs(Aws):
    """It has generations, lists them oldest first and shows no delete markers. It ignores conditions and tags, and unpacks gzip.

    Its documents define neither `versionId` nor `tagging` for objects. The imitation assumes the worst, and ignores them.
    """

    def headers_of(self, version: Version, request: Request) -> Headers:
        headers = {"etag": f'"{version.etag}"', "x-goog-generation": str(version.number)}
        is_composed = "-" not in version.etag and version.etag != md5(version.body or b"")
        return headers | ({"x-goog-hash": f"crc32c={base64.b64encode(crc32c(version.body or b'')).decode()}"} if is_composed else {})

    def answer_object(self, request: Request) -> Response:
        request.query = {name: value for name, value in request.query.items() if name not in ("versionId", "tagging")}
        request.headers = {name: value for name, value in request.headers.items() if name not in {*CONDITIONS, "x-amz-tagging"}}
        if generation := request.query.pop("generation", None):
            if not generation.isdigit():
                return error(400, "InvalidArgument")
            request.query["versionId"] = next((it.id for it in self.versions if it.number == int(generation)), "none")
        response = unpacked(request, super().answer_object(request))
        response.headers = {name.replace("x-amz-meta-", "x-goog-meta-"): value for name, value in response.headers.items()}
        return response

    def list_versions(self, covered: list[Version], query: dict[str, str]) -> Response:
        key, generation = query.get("marker", ""), query.get("generation-marker", "")
        found = [it for it in covered if it.body is not None and (it.key, it.number) > (key, int(generation or 1 << 63))]
        found.sort(key=lambda it: (it.key, it.number))
        more = {"NextMarker": quote(found[PAGE - 1].key), "NextGenerationMarker": str(found[PAGE - 1].number)} if found[PAGE:] else {}
        entries = [entry("Version", it, Generation=it.number, IsLatest=it is self.find(it.key)) for it in found]
        return page("ListBucketResult", entries, more | {"GenerationMarker": generation})
