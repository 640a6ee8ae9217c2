"""A server reads its secret and its folder however an editor has saved them, and refuses what it would have to guess."""

import os

import pytest
from harness.clients import s3_client
from harness.cluster import FEW_PARTITIONS, Keys
from harness.store import Store

KEYS = Keys("first", "the-first-secret")


@pytest.fixture
def store(tmp_path):
    store = Store(tmp_path)
    variables = {"RINGFORT_ACCESS_KEY": KEYS.access_key, "RINGFORT_SECRET_KEY_FILE": f"{tmp_path}/secret\r"}
    store.process.env = {**os.environ, **FEW_PARTITIONS, **variables}
    (tmp_path / "secret").write_text(KEYS.secret_key)
    store.start()
    s3_client(f"http://{store.endpoint}", KEYS).create_bucket(Bucket="kept")
    store.stop()
    yield store
    store.process.kill()


def test_no_encoding_changes_the_secret(store):
    secret = store.folder / "secret"
    secret.write_bytes(KEYS.secret_key.encode("utf-16-le"))
    code, log = store.refuses_to_start()
    assert code == 2 and "save it as UTF-8" in log, log

    for encoding in ("utf-8-sig", "utf-16"):
        secret.write_bytes(f"{KEYS.secret_key}\r\n".encode(encoding))
        store.start()
        s3_client(f"http://{store.endpoint}", KEYS).head_bucket(Bucket="kept")
        store.stop()


def test_a_doubtful_folder_opens_no_empty_store(store):
    stray = store.data.rename(f"{store.data}\r")
    store.process.restart_argv[-1] = str(stray)
    code, log = store.refuses_to_start()
    assert code == 2 and "holds data" in log, log
    assert not store.data.exists()

    stray.rename(store.data)
    store.process.restart_argv[-1] = f'"{store.data}"\r'
    store.start()
    s3_client(f"http://{store.endpoint}", KEYS).head_bucket(Bucket="kept")
