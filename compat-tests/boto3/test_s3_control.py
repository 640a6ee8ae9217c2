"""S3 Control's operations on a bucket's tags, as Terraform's AWS provider calls them."""

from urllib.parse import urlsplit

import pytest
from botocore.config import Config
from harness.clients import REGION, client_of, error_of


@pytest.fixture
def control(cluster):
    """Signs for the host ACCOUNT.localhost, and connects to the gateway's address."""
    keys = {"aws_access_key_id": cluster.keys.access_key, "aws_secret_access_key": cluster.keys.secret_key}
    gateway = urlsplit(cluster.endpoints[0])
    client = client_of("s3control", endpoint_url=f"http://localhost:{gateway.port}", region_name=REGION, config=Config(proxies={}), **keys)

    def to_gateway(request, **_):
        url = urlsplit(request.url)
        request.headers["Host"] = url.netloc
        request.url = url._replace(scheme=gateway.scheme, netloc=gateway.netloc).geturl()

    client.meta.events.register("before-send", to_gateway)
    return client


def tags(**values):
    return [{"Key": key, "Value": value} for key, value in values.items()]


def test_tags_are_merged_and_removed_by_key(control, s3, bucket):
    resource = {"AccountId": "root", "ResourceArn": f"arn:aws:s3:::{bucket}"}
    assert control.list_tags_for_resource(**resource)["Tags"] == []
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tags(a="1", b="2")})
    control.tag_resource(**resource, Tags=tags(b="3", c=""))
    assert control.list_tags_for_resource(**resource)["Tags"] == tags(a="1", b="3", c="")
    control.untag_resource(**resource, TagKeys=["c", "a", "not there"])
    assert error_of(control.tag_resource, **resource, Tags=tags(**{f"k{n}": "" for n in range(50)})) == (400, "BadRequest")
    assert error_of(control.untag_resource, **{**resource, "AccountId": "123456789012"}, TagKeys=["b"]) == (403, "AccessDenied")
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == tags(b="3")
