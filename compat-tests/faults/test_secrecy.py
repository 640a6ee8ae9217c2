"""Searches all files of a cluster, and all traffic between its processes, for bodies and secrets.

The same search of an earlier release shows that it would find them."""

import base64
import os
import socket

import pytest
from harness.clients import iam_client, s3_client
from harness.cluster import FEW_PARTITIONS, Cluster, Keys
from harness.relay import Relay
from harness.release import binary_of

pytestmark = pytest.mark.timeout(1200)


class RecordingRelay(Relay):
    def __init__(self, node: str) -> None:
        super().__init__(node)
        self.streams: dict[socket.socket, bytearray] = {}

    def observe(self, source: socket.socket, data: bytes) -> None:
        self.streams.setdefault(source, bytearray()).extend(data)


class RecordedCluster(Cluster):
    """Each node advertises a relay instead of its own address."""

    def __init__(self, settings):
        super().__init__(settings={**FEW_PARTITIONS, **settings})
        self.relays, self.has_secret_files = [], "RINGFORT_KMS_KEY_FILE" not in settings

    def start(self):
        super().start()
        if not self.has_secret_files:
            made = self.run("key", "create", "--role", "admin", "--data", self.folder / "n1", "--json")
            self.keys = Keys(made["access_key"], made["secret_key"])
        return self

    def relayed(self, args):
        if args[0] == "gateway" or "--listen" not in args:
            return args
        self.relays.append(RecordingRelay(args[args.index("--listen") + 1]))
        return [*args, "--advertise", self.relays[-1].address]

    def run(self, *args, **more):
        if args[:2] == ("cluster", "init") and not self.has_secret_files:
            args = (*args, "--no-secret-files")
        return super().run(*self.relayed(args), **more)

    def _process(self, name, args, token=None):
        return super()._process(name, self.relayed(args), token)

    def stop(self):
        super().stop()
        for relay in self.relays:
            relay.server_close()


def write_objects(s3, name, encryption, needles):
    customer = {key: value for key, value in encryption.items() if "Customer" in key}
    for kind, repeats in (("inline", 30), ("chunked", 40_000), ("part", 10_000), ("small part", 30)):
        place, body = {"Bucket": "searched", "Key": f"{name}/{kind}"}, needles.setdefault(kind, os.urandom(32)) * repeats
        if "part" in kind:
            upload = {**place, **customer, "UploadId": s3.create_multipart_upload(**place, **encryption)["UploadId"]}
            parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=body)["ETag"]}]
            s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        else:
            s3.put_object(**place, Body=body, **encryption)
        assert s3.get_object(**place, **customer)["Body"].read() == body


def found_in(haystacks, needles):
    spellings = {name: (it, it.hex().encode(), base64.b64encode(it)) for name, it in needles.items()}
    return {name for haystack in haystacks for name, forms in spellings.items() if any(form in haystack for form in forms)}


def search(settings, encryptions, needles):
    """What is found on the disks and in the logs, and what in the traffic."""
    cluster = RecordedCluster(settings).start()
    try:
        iam = iam_client(cluster.endpoints[0], cluster.keys)
        iam.create_user(UserName="alice")
        needles["user's key"] = iam.create_access_key(UserName="alice")["AccessKey"]["SecretAccessKey"].encode()
        needles["first key"], needles["second key"] = cluster.keys.secret_key.encode(), cluster.alt_keys().secret_key.encode()
        needles["admin token"] = cluster.admin_token.encode()
        s3_client(cluster.endpoints[0], cluster.keys).create_bucket(Bucket="searched")
        # One node gets everything by repair.
        cluster.nodes[2].terminate()
        for gateway, endpoint in enumerate(cluster.endpoints):
            for number, encryption in enumerate(encryptions):
                write_objects(s3_client(endpoint, cluster.keys), f"{gateway}/{number}", encryption, needles)
        cluster.restart(cluster.nodes[2])
        cluster.wait_converged()
        for process in cluster.processes:
            process.kill()
        files = [path for path in cluster.folder.rglob("*") if path.is_file()]
        streams = [stream for relay in cluster.relays for stream in list(relay.streams.values())]
        assert sum(map(len, streams)) > len(encryptions) * 10_000_000, "the bodies have passed the relays"
        print(f"searched {sum(path.stat().st_size for path in files)} bytes of files, {sum(map(len, streams))} of traffic")
        return found_in((path.read_bytes() for path in files), needles), found_in(streams, needles)
    finally:
        cluster.stop()


def test_with_an_external_key_nothing_is_found(tmp_path):
    keys = {name: os.urandom(32) for name in ("master", "app", "customer")}
    (tmp_path / "keys").write_text(f"master:{keys['master'].hex()}\napp:{keys['app'].hex()}\n")
    settings = {"RINGFORT_KMS_KEY_FILE": str(tmp_path / "keys"), "RINGFORT_ALLOW_SSE_C_OVER_HTTP": "true"}
    encryptions = [
        {"ServerSideEncryption": "AES256"},
        {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "app"},
        {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": keys["customer"]},
    ]
    assert search(settings, encryptions, keys) == (set(), set())


def test_doctor_names_the_secret_files_until_they_are_gone(tmp_path):
    (tmp_path / "keys").write_text(f"master:{os.urandom(32).hex()}\n")
    cluster = Cluster(nodes=1, gateways=1, replicas=1, settings={**FEW_PARTITIONS, "RINGFORT_KMS_KEY_FILE": str(tmp_path / "keys")}).start()
    try:
        files = [cluster.folder / "n1" / name for name in ("root-key.json", "admin-token")]
        while True:
            findings = cluster.run("doctor", "--data", cluster.folder / "n1", "--json", codes=(0, 1))["findings"]
            assert [it["what"].split(" holds ")[0] for it in findings if it["code"] == "secret-on-disk"] == list(map(str, files))
            if not files:
                break
            files.pop().unlink()
    finally:
        cluster.stop()


def test_the_same_search_finds_them_in_an_earlier_release(monkeypatch):
    monkeypatch.setenv("RINGFORT_BIN", binary_of("e07a261"))
    # With this variable, that release sends chunks without TLS.
    on_disks, in_traffic = search({"RINGFORT_UNENCRYPTED_CHUNKS": "true"}, [{}], {})
    assert on_disks == {"inline", "chunked", "part", "small part", "first key", "second key", "user's key", "admin token"}
    assert "chunked" in in_traffic
