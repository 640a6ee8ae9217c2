"""Damage in any small file of a real server's folder costs no object, and needs no command."""

import os

import pytest
from harness.clients import s3_client
from harness.made import made_bytes
from harness.ports import free_ports
from harness.store import Store

pytestmark = [
    pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own"),
    pytest.mark.timeout(1200),
]


def flip(content, at, bit):
    return content[:at] + bytes([content[at] ^ bit]) + content[at + 1 :]


DAMAGE = [
    lambda content: made_bytes(1, min(len(content), 4096)) + content[4096:],
    lambda content: flip(content, len(content) // 2, 1),
    lambda content: flip(content, 0, 128),
    lambda content: bytes(min(len(content), 4096)) + content[4096:],
]


def test_no_small_file_costs_the_store(tmp_path):
    store = Store(tmp_path, more=("--node-listen", f"127.0.0.1:{free_ports(1)[0]}")).start()
    try:
        keys = store.keys()
        store.s3().create_bucket(Bucket="kept")
        store.s3().put_object(Bucket="kept", Key="k", Body=b"body", ServerSideEncryption="AES256")
        store.stop()

        files = sorted(it for it in store.data.rglob("*") if it.is_file() and not it.name.startswith("segment-"))
        # By default, one start meets damage in all first copies, or in all second ones.
        groups = [[it for it in files if (it.suffix in (".new", ".copy")) == is_second] for is_second in (False, True)]
        if os.environ.get("RINGFORT_LONG") == "1":
            groups = [[it] for it in files]

        for group in groups:
            for damage in DAMAGE:
                for path in group:
                    if path.exists() and (content := path.read_bytes()):
                        path.write_bytes(damage(content))
                store.start()
                store.ringfort("bucket", "list")
                s3 = s3_client(f"http://{store.endpoint}", keys)
                assert s3.get_object(Bucket="kept", Key="k")["Body"].read() == b"body", group
                s3.put_object(Bucket="kept", Key="other", Body=b"")
                store.stop()
        print(f"{len(files)} files, {len(groups) * len(DAMAGE)} cases")
    finally:
        store.process.terminate()
