"""Event notifications from `ringfort target create` to a webhook with TLS, a token and signatures."""

import base64
import hmac
import json

import pytest
from harness.clients import error_of
from harness.events import Certificates, Webhook, queue_rule, records
from harness.names import fresh_name
from harness.process import wait_until


@pytest.fixture
def webhook(tmp_path, is_external):
    if is_external:
        pytest.skip("only an operator can define targets")
    webhook = Webhook(tmp_path, Certificates(tmp_path))
    webhook.start()
    yield webhook
    webhook.process.kill()


def test_a_webhook_gets_signed_events(cluster, s3, s3_other, bucket, webhook, tmp_path):
    name, token = fresh_name(), tmp_path / "token"
    token.write_text('"hidden-token" \r\n')
    add = ("target", "add", name, webhook.url, "--token-file", token)
    with pytest.raises(AssertionError, match="not acknowledged.*certificate"):
        cluster.admin(*add)
    added = cluster.admin(*add, "--target-ca-file", tmp_path / "ca.pem")
    assert added["arn"] == f"arn:aws:sqs:::{name}"

    rules = {"QueueConfigurations": [{"Id": "photos", **queue_rule(name, prefix="in/", suffix=".jpg")}]}
    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration=rules)
    assert s3_other.get_bucket_notification_configuration(Bucket=bucket)["QueueConfigurations"] == rules["QueueConfigurations"]
    assert [(it["Event"], it["Bucket"]) for it in webhook.messages()] == [("s3:TestEvent", ""), ("s3:TestEvent", bucket)]

    s3.put_object(Bucket=bucket, Key="in/a.png", Body=b"")
    etag = s3_other.put_object(Bucket=bucket, Key="in/a b.jpg", Body=b"abc")["ETag"]
    s3.delete_object(Bucket=bucket, Key="in/a b.jpg")
    wait_until(lambda: any(it["eventName"] == "ObjectRemoved:Delete" for it in records(webhook.messages())), "the deletion", 30)
    events = records({it["headers"]["webhook-id"]: it["message"] for it in webhook.requests()}.values())
    assert [it["eventName"] for it in events] == ["ObjectCreated:Put", "ObjectRemoved:Delete"]
    created = events[0]["s3"]
    assert (created["configurationId"], created["bucket"]["name"]) == ("photos", bucket)
    assert (created["object"]["key"], created["object"]["size"], created["object"]["eTag"]) == ("in/a+b.jpg", 3, etag.strip('"'))

    key = base64.b64decode(added["signing_secret"].removeprefix("whsec_"))
    for request in webhook.requests():
        headers = request["headers"]
        signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.{request['body']}".encode()
        assert headers["webhook-signature"] == "v1," + base64.b64encode(hmac.digest(key, signed, "sha256")).decode()
        assert headers["authorization"] == "Bearer hidden-token"

    [listed] = [it for it in cluster.admin("target", "list")["targets"] if it["name"] == name]
    assert [it["bucket"] for it in listed["buckets"]] == [bucket]
    shown = json.dumps(listed) + "".join(it.log_path.read_text() for it in cluster.processes)
    assert not [secret for secret in ("hidden-token", "secret-path", added["signing_secret"]) if secret in shown]

    with pytest.raises(AssertionError, match=f"the bucket {bucket} sends events"):
        cluster.admin("target", "remove", name)
    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={})
    cluster.admin("target", "remove", name)
    assert error_of(s3.put_bucket_notification_configuration, Bucket=bucket, NotificationConfiguration=rules) == (400, "InvalidArgument")


def test_a_receiver_can_do_without_test_events(cluster, s3, bucket, webhook, tmp_path):
    plain, minio, trust = fresh_name(), fresh_name(), ("--target-ca-file", tmp_path / "ca.pem")
    assert cluster.admin("target", "add", plain, webhook.url, *trust, "--skip-test")["check"] == "skipped"
    with pytest.raises(AssertionError, match="cannot reach.*certificate"):
        cluster.admin("target", "add", minio, webhook.url, "--format", "minio")
    assert cluster.admin("target", "add", minio, webhook.url, *trust, "--format", "minio")["check"] == "connection"
    assert cluster.admin("target", "test", plain)["check"] == "connection"
    s3.put_bucket_notification_configuration(
        Bucket=bucket, NotificationConfiguration={"QueueConfigurations": [queue_rule(plain), queue_rule(minio)]}
    )
    s3.put_object(Bucket=bucket, Key="a/b", Body=b"")
    wait_until(lambda: len(webhook.messages()) >= 2, "both events", 30)
    seen = {(it["Records"][0]["eventName"], it["Records"][0]["s3"]["object"]["key"]) for it in webhook.messages()}
    assert seen == {("ObjectCreated:Put", "a/b"), ("s3:ObjectCreated:Put", "a%2Fb")}
