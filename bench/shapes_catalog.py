"""The shapes of the catalog: provisioning in parallel, and small questions to a large catalog. MinIO has no IAM API."""

import itertools
import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from botocore.exceptions import ClientError
from harness.clients import iam_client, s3_client
from harness.cluster import Keys
from shape import Bench, Figure, Shape, cpu_ms

POLICY = json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}]})


def provisioning(bench: Bench) -> Iterator[Figure]:
    """Creates users with a key and a policy each, 32 at a time, through three gateways and without retries."""
    if bench.is_minio:
        return
    with bench.server(gateway_count=3) as server, ThreadPoolExecutor(32) as pool:
        clients = [
            iam_client(at, server.keys, retries={"total_max_attempts": 1}, max_pool_connections=32) for at in server.cluster.endpoints
        ]
        in_turn = itertools.cycle(clients)
        created: list[str] = []
        returned: set[str] = set()

        def provision(name: str) -> bool:
            try:
                next(in_turn).create_user(UserName=name)
                created.append(name)
                returned.add(next(in_turn).create_access_key(UserName=name)["AccessKey"]["AccessKeyId"])
                next(in_turn).put_user_policy(UserName=name, PolicyName="read", PolicyDocument=POLICY)
            except ClientError:
                return False
            return True

        def stray_keys(name: str) -> int:
            return sum(key["AccessKeyId"] not in returned for key in clients[0].list_access_keys(UserName=name)["AccessKeyMetadata"])

        for size in bench.sizes(1_000):
            created.clear()
            began = time.monotonic()
            succeeded = sum(pool.map(provision, [f"user-{size}-{i}" for i in range(size)]))
            yield Figure("seconds, by users", size, time.monotonic() - began)
            yield Figure("errors", size, size - succeeded)
            yield Figure("stray keys", size, sum(map(stray_keys, created)))


def users(bench: Bench) -> Iterator[Figure]:
    if bench.is_minio:
        return
    with bench.server() as server, ThreadPoolExecutor(8) as pool:
        iam, numbers = iam_client(server.endpoint, server.keys), itertools.count()

        def create() -> None:
            iam.create_user(UserName=f"user-{next(numbers):06}")

        for done, size in itertools.pairwise((0, *bench.sizes(4_000))):
            list(pool.map(lambda _: create(), range(done, size)))
            yield Figure("CPU ms per page of ListUsers, by users", size, cpu_ms(server, iam.list_users, times=10))
            # A single round, so that an occasional count of all users is not dropped as an outlier.
            yield Figure("CPU ms per CreateUser, by users", size, cpu_ms(server, create, times=200, rounds=1))


def buckets(bench: Bench) -> Iterator[Figure]:
    """A tenant lists its one bucket. MinIO has no tenants, so its root lists all buckets."""
    with bench.server() as server, ThreadPoolExecutor(16) as pool:
        root = s3_client(server.endpoint, server.keys)
        tenant = root
        if not bench.is_minio:
            key = server.cluster.admin("account", "create", "tenant")
            tenant = s3_client(server.endpoint, Keys(key["access_key"], key["secret_key"]))
        tenant.create_bucket(Bucket="own")
        for done, size in itertools.pairwise((0, *bench.sizes(400 if bench.is_minio else 4_000))):
            list(pool.map(lambda i: root.create_bucket(Bucket=f"other-{i}"), range(done, size)))
            yield Figure("CPU ms per ListBuckets, by buckets", size, cpu_ms(server, tenant.list_buckets, times=400))
        assert bench.is_minio or len(tenant.list_buckets()["Buckets"]) == 1


SHAPES: dict[str, Shape] = {"provisioning": provisioning, "users": users, "buckets": buckets}
