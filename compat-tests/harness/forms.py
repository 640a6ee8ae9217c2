"""POST forms, encoded as browsers send them."""

import base64
import json
import re

from .fetch import fetch
from .sigv4 import Signer, amz_date, mac

BOUNDARY = "----WebKitFormBoundaryAbCdEf0123456789"
END = f"--{BOUNDARY}--\r\n".encode()


def part(name, value, file_name=None):
    more = "" if file_name is None else f'; filename="{file_name}"'
    kind = "" if file_name is None else "Content-Type: text/plain\r\n"
    head = f'--{BOUNDARY}\r\nContent-Disposition: form-data; name="{name}"{more}\r\n{kind}\r\n'
    return head.encode() + (value if isinstance(value, bytes) else value.encode()) + b"\r\n"


def encode(fields, data=b"file", file_name="photo.png"):
    body = b"".join(part(name, value) for name, value in fields.items())
    return body + (b"" if data is None else part("file", data, file_name)) + END


def send(url, fields, data=b"file", headers=None):
    headers = {"Content-Type": f"multipart/form-data; boundary={BOUNDARY}", **(headers or {})}
    status, data, headers = fetch("POST", url, encode(fields, data), headers)
    code = re.search(rb"<Code>(\w+)</Code>", data)
    return status, code[1].decode() if code else data, headers


def signed(keys, bucket, conditions, policy=None, secret=None, **fields):
    """The fields of a form whose policy names the bucket, what belongs to the signature, and `conditions`."""
    signer = Signer(keys.access_key, secret or keys.secret_key, date=amz_date())
    credential = f"{keys.access_key}/{signer.scope}"
    own = {"x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-credential": credential, "x-amz-date": signer.date}
    bound = [{"bucket": bucket}] if bucket else []
    document = {"expiration": "2099-01-01T00:00:00Z", "conditions": [*bound, *({k: v} for k, v in own.items()), *conditions]}
    text = base64.b64encode(json.dumps({**document, **(policy or {})}).encode()).decode()
    key = ("AWS4" + signer.secret_key).encode()
    for word in signer.scope.split("/"):
        key = mac(key, word)
    return {**fields, **own, "policy": text, "x-amz-signature": mac(key, text).hex()}
