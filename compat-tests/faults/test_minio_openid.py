"""People from OpenID Connect sign in with MinIO's variables and folders, first at a real MinIO and then after the takeover."""

import json
import re
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import urllib3
from botocore.exceptions import ClientError
from harness import peers
from harness.clients import client_of
from harness.cluster import REGION
from harness.minio_volume import Volume
from harness.oidc import Provider, RsaKey
from minio.credentials import ClientGrantsProvider

OPENID = "MINIO_IDENTITY_OPENID_"
ISSUER = "https://login.example.test/realm"
KEYS = ["ann/file", "bob/file", "shared/file"]


def statement(effect: str, pattern: str, **conditions: Any) -> dict[str, Any]:
    plain = {"Effect": effect, "Action": ["s3:PutObject"], "Resource": [f"arn:aws:s3:::data/{pattern}"]}
    return plain | ({"Condition": conditions} if conditions else {})


POLICIES = {
    "homes": [
        statement("Allow", "${jwt:preferred_username}/*"),
        statement("Allow", "shared/*", StringEquals={"jwt:groups": ["homes,readonly"]}),
        statement("Allow", "*", StringEquals={"jwt:groups": ["book-club"]}),
    ],
    # The takeover gives this one another name.
    "interns: read only": [statement("Deny", "shared/*")],
}
# The claims of each person, and what they may write.
PEOPLE: list[tuple[dict[str, Any], list[str] | None]] = [
    ({"groups": ["homes", "book-club"], "preferred_username": "ann"}, ["ann/file"]),
    ({"groups": ["readonly", "homes"], "preferred_username": "bob", "aud": "account", "azp": "store"}, ["bob/file", "shared/file"]),
    ({"groups": ["homes", "staff", "readonly"]}, ["shared/file"]),
    ({"groups": ["readwrite", "interns: read only"]}, ["ann/file", "bob/file"]),
    ({"groups": ["readonly", "AdministratorAccess", "ReadWrite"]}, []),
    ({"groups": ["AdministratorAccess"]}, None),
    ({"groups": ["readwrite"], "aud": "account", "azp": "wiki"}, None),
]


@pytest.fixture
def provider(tmp_path: Path) -> Iterator[Provider]:
    """Its certificate is in `certs/CAs`, and people know it under another name than the store does."""
    authority, key = tmp_path / "certs/CAs/provider.crt", tmp_path / "provider.key"
    authority.parent.mkdir(parents=True)
    (authority.parent / "README").write_text("This is no certificate.")
    options = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=provider -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(["openssl", "req", "-x509", *options.split(), "-keyout", key, "-out", authority], check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(authority, key)
    provider = Provider(tls, ISSUER)
    provider.keys = [RsaKey("one")]
    yield provider
    provider.stop()


def writable(volume: Volume, token: str) -> list[str] | None:
    """What the holder of a token may write; None if it does not sign in."""
    form = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "WebIdentityToken": token}
    reply = urllib3.PoolManager().request("POST", volume.endpoint, fields=form, encode_multipart=False)
    if reply.status != 200:
        return None
    fields = dict(re.findall(r"<(\w+)>([^<]*)</", reply.data.decode()))
    secrets = {"aws_secret_access_key": fields["SecretAccessKey"], "aws_session_token": fields["SessionToken"]}
    s3 = client_of("s3", endpoint_url=volume.endpoint, region_name=REGION, aws_access_key_id=fields["AccessKeyId"], **secrets)

    def may_write(key: str) -> bool:
        try:
            return bool(s3.put_object(Bucket="data", Key=key))
        except ClientError as error:
            assert error.response["Error"]["Code"] == "AccessDenied"
            return False

    return list(filter(may_write, KEYS))


def check_people(volume: Volume, provider: Provider) -> None:
    for number, (claims, expected) in enumerate(PEOPLE):
        assert writable(volume, provider.token(provider.keys[0], sub=str(number), **claims)) == expected, claims
    token = provider.token(provider.keys[0], sub="program", groups=["readonly"])
    grants = ClientGrantsProvider(jwt_provider_func=lambda: {"access_token": token, "expires_in": 900}, sts_endpoint=volume.endpoint)
    assert grants.retrieve().session_token


def test_people_keep_their_rights_through_a_takeover(tmp_path: Path, provider: Provider) -> None:
    volume = Volume(tmp_path, has_kms=False)
    volume.arguments += ["--certs-dir", str(tmp_path / "certs")]
    volume.env |= {
        f"{OPENID}CONFIG_URL": f"{provider.url}/.well-known/openid-configuration",
        f"{OPENID}CLIENT_ID": "store",
        f"{OPENID}CLAIM_NAME": "groups",
    }
    with volume.on_minio(peers.program("minio")):
        volume.s3.create_bucket(Bucket="data")
        for name, statements in POLICIES.items():
            (tmp_path / "policy.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": statements}))
            volume.administrator().policy_add(name, str(tmp_path / "policy.json"))
        check_people(volume, provider)

    for variable, value, advice in [
        ("CLAIM_USERINFO", "on", f"unset {OPENID}CLAIM_USERINFO"),
        ("CONFIG_URL", "http://keycloak.invalid:8080/.well-known/openid-configuration", "RINGFORT_OIDC_ALLOW_HTTP=true"),
    ]:
        code, log = volume.refusal(**{OPENID + variable: value})
        assert code == 2 and advice in log, log

    with volume.serving():
        check_people(volume, provider)
        for issuer in (provider.url, "https://login.example.test/other"):
            assert writable(volume, provider.token(provider.keys[0], iss=issuer, groups=["readwrite"])) is None
