"""Records what MinIO answers to each read by each user, and asks another server the same.

`python -m harness.minio_answers` records the committed volume again, with the `minio` of RINGFORT_PEERS.
"""

import hashlib
import json
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit
from xml.etree import ElementTree

from botocore import UNSIGNED
from botocore.exceptions import ClientError

from .imports import Facts, unequal
from .minio_differences import comparable
from .minio_volume import Volume
from .minio_workload import Workload
from .peers import program
from .sigv4 import EMPTY_SHA256, Signer

RECORDED = Path(__file__).resolve().parents[2] / "gateway/minio-volume/fixtures/recorded.tar.xz"
ANONYMOUS = "anonymous"
BUCKET_READS = [
    "head_bucket",
    "list_objects_v2",
    "list_object_versions",
    "get_object_lock_configuration",
    *(f"get_bucket_{it}" for it in ("location", "versioning", "tagging", "policy", "encryption", "lifecycle_configuration")),
]


def questions(workload: Workload) -> Iterator[tuple[str, Facts]]:
    yield "list_buckets", {}
    for bucket in workload.buckets:
        yield from ((operation, {"Bucket": bucket}) for operation in BUCKET_READS)
        yield "list_objects", {"Bucket": bucket, "Delimiter": "/"}
    yield "get_object", {"Bucket": "plain", "Key": "never written"}
    for (bucket, key), versions in workload.written.items():
        at = {"Bucket": bucket, "Key": key}
        yield "get_object", at | {"Range": "bytes=-70002"}
        yield "head_object", at | {"PartNumber": 1}
        for version in dict.fromkeys(versions):
            named = at | {"VersionId": version} if bucket in ("versions", "locked") else at
            yield "get_object", named | {"ChecksumMode": "ENABLED"}
            yield "get_object_tagging", named
            if bucket == "locked":
                yield "get_object_retention", named
                yield "get_object_legal_hold", named


def client_of(volume: Volume, user: str, secret: str) -> Any:
    signature = UNSIGNED if user == ANONYMOUS else "s3v4"
    client = volume.client(
        user, secret, signature_version=signature, response_checksum_validation="when_required", retries={"total_max_attempts": 1}
    )
    # The checksums are compared, not validated: MinIO sends wrong ones for some copies.
    client.meta.events.register("before-call.s3", lambda context, **_: context.update(checksum={}))
    return client


def ask(s3: Any, operation: str, parameters: Facts) -> Facts:
    try:
        answer = getattr(s3, operation)(**parameters)
    except ClientError as error:
        return {"status": error.response["ResponseMetadata"]["HTTPStatusCode"], "error": error.response["Error"]["Code"]}
    answer["status"] = answer.pop("ResponseMetadata")["HTTPStatusCode"]
    if "Body" in answer:
        answer["Body"] = hashlib.sha256(answer["Body"].read()).hexdigest()
    return dict(json.loads(json.dumps(answer, default=str)))


def record(workload: Workload) -> Facts:
    reads = [{"operation": operation, "parameters": parameters} for operation, parameters in questions(workload)]
    return repeat(workload.volume, {"secrets": workload.secrets | {ANONYMOUS: ""}, "reads": reads})


def repeat(volume: Volume, recorded: Facts, users: Sequence[str] = ()) -> Facts:
    """The running server's answers to the recorded reads: for `users`, or else for all."""
    secrets = {user: recorded["secrets"][user] for user in users or recorded["secrets"]}
    clients = {user: client_of(volume, user, secret) for user, secret in secrets.items()}
    root, sent = volume.access_key, []
    clients[root].meta.events.register("before-send.s3", lambda request, **_: sent.append(request))

    def answers(connection: HTTPConnection, read: Facts) -> Facts:
        """boto3 costs more than the server, so it only parses the responses that differ from root's."""
        found = {root: ask(clients[root], read["operation"], read["parameters"])}
        if len(secrets) > 1:
            raw = {user: resend(connection, sent[-1], user, secret) for user, secret in secrets.items()}
            for user, it in raw.items():
                found[user] = (
                    it if "error" in it else found[root] if it == raw[root] else ask(clients[user], read["operation"], read["parameters"])
                )
        return found

    with closing(HTTPConnection(volume.address)) as connection:
        return {"secrets": secrets, "reads": [it | {"answers": answers(connection, it)} for it in recorded["reads"]]}


def resend(connection: HTTPConnection, request: Any, user: str, secret: str) -> Facts:
    """Sends one of boto3's requests as `user`. Only an error is parsed."""
    url, signer = urlsplit(request.url), Signer(user, secret)
    headers = {name: request.headers[name].decode() for name in ("range", "x-amz-checksum-mode") if name in request.headers}
    if user != ANONYMOUS:
        headers |= {"host": url.netloc, "x-amz-date": signer.date, "x-amz-content-sha256": EMPTY_SHA256}
        query = parse_qsl(url.query, keep_blank_values=True)
        headers["authorization"] = signer.header_auth(request.method, url.path, query, headers.items(), EMPTY_SHA256)
    connection.request(request.method, f"{url.path}?{url.query}", headers=headers)
    response = connection.getresponse()
    body = response.read()
    if response.status >= 400:
        connection.close()  # After some errors, MinIO closes it without notice.
        return {"status": response.status, "error": ElementTree.fromstring(body).findtext("Code") if body else str(response.status)}
    lasting = sorted(
        it for it in response.getheaders() if not it[0].lower().startswith(("date", "x-amz-request-id", "x-amz-id-2", "x-ratelimit"))
    )
    return {"status": response.status, "headers": lasting, "body": body}


def differences(recorded: Facts, now: Facts) -> list[str]:
    found = []
    for before, after in zip(recorded["reads"], now["reads"], strict=True):
        for user, answer in after["answers"].items():
            subject = f"{user}: {before['operation']} {before['parameters']}"
            found += unequal(subject, *comparable(recorded, before, user, answer))
    return found


def assert_answers(volume: Volume, recorded: Facts, users: Sequence[str] = ()) -> None:
    found = differences(recorded, repeat(volume, recorded, users))
    assert not found, f"{len(found)} differences:\n" + "\n".join(found[:20])


def unpack(volume: Volume) -> Facts:
    """Fills four drives with the recorded volume, and returns MinIO's answers."""
    subprocess.run(["tar", "--no-same-owner", "-xf", RECORDED, "-C", volume.folder], check=True)
    return dict(json.loads((volume.folder / "answers.json").read_text()))


def pack() -> None:
    with tempfile.TemporaryDirectory() as folder:
        volume = Volume(Path(folder), 4)
        with volume.on_minio(program("minio")):
            (volume.folder / "answers.json").write_text(json.dumps(record(Workload(volume, 4).run(0)), indent=1))
        options = ["--exclude=.minio.sys/tmp/*", "--sort=name", "--owner=0", "--group=0"]
        subprocess.run(["tar", *options, "-cJf", RECORDED, "answers.json", *(it.name for it in volume.drives)], cwd=folder, check=True)


if __name__ == "__main__":
    pack()
