"""Service accounts of a real API server assume roles, although it refuses anonymous requests."""

import json
import os
import shutil
import socket
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from botocore import UNSIGNED
from botocore.config import Config
from harness.clients import client_of, error_of, iam_client
from harness.cluster import REGION, Keys
from harness.kubernetes import ISSUER, ApiServer, api_server
from harness.process import wait_until
from harness.store import Store

ACCOUNTS = "/api/v1/namespaces/test/serviceaccounts"


def token_of(api: ApiServer, account: str, *audiences: str) -> str:
    return str(api.call(f"{ACCOUNTS}/{account}/token", {"spec": {"audiences": audiences}})["status"]["token"])


def test_a_service_account_gets_a_role_and_never_a_user(tmp_path: Path) -> None:
    with ExitStack() as stack:
        # The discovery document points here, where the gateway's token must never go.
        decoy = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        elsewhere = f"https://127.0.0.1:{decoy.getsockname()[1]}"
        api = stack.enter_context(api_server(tmp_path, f"--service-account-jwks-uri={elsewhere}/keys"))
        for name in ("old", "gateway", "backup", "other"):
            api.call(ACCOUNTS, {"metadata": {"name": name}})
        pod = tmp_path / "pod"
        pod.mkdir()
        shutil.copy(api.certificate, pod / "ca.crt")
        (pod / "token").write_text(token_of(api, "old"))
        api.call(f"{ACCOUNTS}/old", method="DELETE")

        flags = ["--bucket=backups", "--oidc-kubernetes=ringfort", f"--oidc-kubernetes-folder={pod}"]
        flags += [f"--oidc-issuer={elsewhere}", "--oidc-audience=console", "--oidc-groups-claim=aud"]
        store = Store(tmp_path, more=flags)
        store.process.env = {**os.environ, "KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": api.url.rpartition(":")[2]}
        stack.callback(store.process.kill)
        store.start()
        endpoint = f"http://{store.endpoint}"
        iam = iam_client(endpoint, store.keys())
        name = ISSUER.removeprefix("https://")
        (provider,) = (it["Arn"] for it in iam.list_open_id_connect_providers()["OpenIDConnectProviderList"] if name in it["Arn"])
        assert iam.get_open_id_connect_provider(OpenIDConnectProviderArn=provider)["ClientIDList"] == ["ringfort"]
        only = {"StringEquals": {f"{name}:sub": "system:serviceaccount:test:backup"}}
        trust = {"Effect": "Allow", "Principal": {"Federated": provider}, "Action": "sts:AssumeRoleWithWebIdentity", "Condition": only}
        role = iam.create_role(RoleName="backup", AssumeRolePolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [trust]}))
        rights = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:PutObject", "Resource": "*"}]}
        iam.put_role_policy(RoleName="backup", PolicyName="write", PolicyDocument=json.dumps(rights))

        config = Config(signature_version=UNSIGNED, proxies={}, retries={"total_max_attempts": 1})
        sts = client_of("sts", endpoint_url=endpoint, region_name=REGION, config=config)

        def assume(account: str, audience: str, arn: str = role["Role"]["Arn"]) -> Any:
            return sts.assume_role_with_web_identity(RoleArn=arn, RoleSessionName="pod", WebIdentityToken=token_of(api, account, audience))

        # Without valid credentials, the keys cannot be read. The gateway takes its new token without a restart.
        assert error_of(assume, "backup", "ringfort") == (400, "IDPCommunicationError")
        store.process.log_with("401 Unauthorized")
        (pod / "token").write_text(token_of(api, "gateway"))
        wait_until(lambda: error_of(assume, "other", "ringfort") == (403, "AccessDenied"), "the cluster's keys", 30, 0.5)
        given = assume("backup", "ringfort")["Credentials"]
        keys = Keys(given["AccessKeyId"], given["SecretAccessKey"], given["SessionToken"])
        session = client_of(
            "s3",
            endpoint_url=endpoint,
            region_name=REGION,
            aws_access_key_id=keys.access_key,
            aws_secret_access_key=keys.secret_key,
            aws_session_token=keys.token,
            config=Config(proxies={}),
        )
        session.put_object(Bucket="backups", Key="a")
        store.s3().head_object(Bucket="backups", Key="a")

        for audience in ("console", ISSUER):
            assert error_of(assume, "backup", audience) == (400, "InvalidIdentityToken")
        assert error_of(assume, "backup", "ringfort", "arn:minio:iam:::role/dummy-internal") == (400, "ValidationError")
        assert iam.list_users()["Users"] == []
        decoy.setblocking(False)
        with pytest.raises(BlockingIOError):
            decoy.accept()
