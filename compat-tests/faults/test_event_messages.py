"""The messages of both dialects, judged by a real MinIO and by AWS's own parser, Powertools."""

import pytest
import urllib3
from harness.events import Webhook, queue_rule, records
from harness.imports import running_target
from harness.peers import Peer, minio
from harness.process import wait_until
from harness.tiers import TIER_BUCKET, move_everything, tier_words

ARN = "arn:minio:sqs::app:webhook"
KEY = "dir/a b+ä~*.jpg"
# docs/reference/notifications.md lists these. Both stores have the first group, with values of their own.
OWN_VALUES = {
    "eventTime",
    "awsRegion",
    "requestParameters.region",
    "responseElements.x-amz-id-2",
    "responseElements.x-amz-request-id",
    "responseElements.x-minio-deployment-id",
    "responseElements.x-minio-origin-endpoint",
    "source.userAgent",
    "s3.object.sequencer",
    "s3.object.versionId",
}
ONLY_MINIO = ("responseElements.content-length", "s3.object.userMetadata.x-amz-object-lock-")
AWS_NAMES = {
    *(f"ObjectCreated:{it}" for it in ("Put", "Post", "Copy", "CompleteMultipartUpload")),
    *(f"{family}:{it}" for family in ("ObjectRemoved", "LifecycleExpiration") for it in ("Delete", "DeleteMarkerCreated")),
    *(f"Object{it}:Put" for it in ("Tagging", "Retention", "LegalHold", "Acl")),
    *(f"ObjectRestore:{it}" for it in ("Post", "Completed", "Delete")),
    "ObjectTagging:Delete",
    "LifecycleTransition",
}


@pytest.fixture
def webhooks(tmp_path):
    webhooks = [Webhook(tmp_path), Webhook(tmp_path)]
    for webhook in webhooks:
        webhook.start()
    yield webhooks
    for webhook in webhooks:
        webhook.process.kill()


@pytest.fixture
def both(tmp_path, webhooks, monkeypatch):
    """MinIO and Ringfort with the same key, each with its webhook as the target `app`."""
    env = {"MINIO_NOTIFY_WEBHOOK_ENABLE_app": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_app": webhooks[0].url}
    monkeypatch.setenv("RINGFORT_ACCESS_KEY", Peer.access_key)
    monkeypatch.setenv("RINGFORT_SECRET_KEY", Peer.secret_key)
    with minio(tmp_path / "minio", env) as theirs, running_target(tmp_path / "store") as store:
        store.ringfort("target", "add", "app", webhooks[1].url)
        ours = Peer(tmp_path / "ours")
        ours.address, ours.endpoint = store.endpoint, f"http://{store.endpoint}"
        yield theirs, ours


def changes(s3, bucket, is_locked):
    """Makes one change in each step."""
    at = {"Bucket": bucket, "Key": KEY}
    yield (first := s3.put_object(**at, Body=b"abc", ContentType="image/jpeg", CacheControl="no-cache", Metadata={"my-name": "v"}))
    yield s3.put_object(Bucket=bucket, Key="empty", Body=b"")
    yield s3.copy_object(Bucket=bucket, Key="copy", CopySource=at)
    yield s3.put_object_tagging(**at, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    yield s3.delete_object_tagging(**at)
    upload = {"Bucket": bucket, "Key": "parts", "UploadId": s3.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"]}
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
    yield s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    yield post(s3, bucket)
    if is_locked:
        yield s3.put_object_legal_hold(Bucket=bucket, Key="empty", LegalHold={"Status": "ON"})
        yield s3.put_object_retention(
            Bucket=bucket, Key="copy", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": "2100-01-01T00:00:00Z"}
        )
    yield s3.delete_object(**at)
    yield s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "parts"}]})
    if is_locked:
        yield s3.delete_object(**at, VersionId=first["VersionId"])


def post(s3, bucket):
    form = s3.generate_presigned_post(bucket, "form", {"Content-Type": "text/plain"}, [{"Content-Type": "text/plain"}])
    assert urllib3.request("POST", form["url"], fields={**form["fields"], "file": ("name", b"text", "text/plain")}).status == 204


def fields(value, path=""):
    """Each leaf of a document by its path, without what the stores are known to differ in."""
    if isinstance(value, list):
        [record] = value
        return fields(record)
    if isinstance(value, dict):
        return {found: leaf for name, it in value.items() for found, leaf in fields(it, f"{path}.{name}".lstrip(".")).items()}
    return {} if path.startswith(ONLY_MINIO) else {path: type(value) if path in OWN_VALUES else value}


def events(webhook):
    return [it for it in webhook.messages() if "Records" in it]


@pytest.mark.parametrize("is_locked", [False, True], ids=["unversioned", "locked"])
def test_minio_sends_the_same_messages(both, webhooks, is_locked):
    for peer, webhook in zip(both, webhooks, strict=True):
        s3 = peer.client()
        s3.create_bucket(Bucket="photos", ObjectLockEnabledForBucket=is_locked)
        peer.mc("event", "add", "peer/photos", ARN, "--event", "put,delete")
        for count, _ in enumerate(changes(s3, "photos", is_locked), 1):
            wait_until(lambda: len(events(webhook)) == count, f"event {count}", 30)  # noqa: B023
    theirs, ours = ([fields(it) for it in events(webhook)] for webhook in webhooks)
    for message in theirs:
        if message["EventName"] == "s3:ObjectCreated:Post":
            message.update({path: Peer.access_key for path in message if path.endswith("principalId")})
    assert ours == theirs


def test_minio_takes_the_same_rules_and_filters(both, webhooks):
    commands = [[], [], ["--ignore-existing"], ["--event", "put", "--prefix", "a/"], ["--event", "put,delete,ilm", "--suffix", ".x"]]
    filters = [("a/", "*.png"), ("*/x/", ""), ("c?/", ""), ("ab", "b"), ("d+e/", "")]
    keys = ["a/1.png", "a/1.jpg", "b/x/1", "c1/1", "c/1", "ab", "abb", "d+e/1", "d e/1"]
    outcomes = []
    for peer, webhook in zip(both, webhooks, strict=True):
        s3, exits = peer.client(), []
        s3.create_bucket(Bucket="rules")
        for words in commands:
            try:
                exits.append(bool(peer.mc("event", "add", "peer/rules", ARN, *words)))
            except AssertionError:
                exits.append(False)
        listed = peer.mc("event", "ls", "peer/rules")
        peer.mc("event", "rm", "peer/rules", "--force")
        for prefix, suffix in filters:
            peer.mc("event", "add", "peer/rules", ARN, "--event", "put", "--prefix", prefix, "--suffix", suffix)
        for key in keys:
            s3.put_object(Bucket="rules", Key=key, Body=b"")
        wait_until(lambda: len(events(webhook)) >= 5, "the selected events", 30)  # noqa: B023
        outcomes.append((exits, listed, sorted(it["Key"] for it in events(webhook))))
    assert outcomes[0][0] == [True, False, True, True, True]
    assert outcomes[1] == outcomes[0]


def test_powertools_parses_every_kind_of_event(tmp_path, webhooks):
    from aws_lambda_powertools.utilities.parser.models import S3Model  # Importing it takes a second.

    webhook = webhooks[0]
    with running_target(tmp_path / "store", more=["--lifecycle-day", "2s"]) as store, running_target(tmp_path / "far") as far:
        far.s3().create_bucket(Bucket=TIER_BUCKET)
        store.ringfort(*tier_words("GLACIER", far.endpoint, far.keys(), tmp_path), "--require-restore")
        store.ringfort("target", "add", "app", webhook.url)
        s3 = store.s3()
        rules = {"QueueConfigurations": [queue_rule("app", *(f"s3:{it}" for it in AWS_NAMES))]}

        def arrived(name):
            return wait_until(lambda: [it for it in records(webhook.messages()) if it["eventName"] == name], name, 60)[0]

        for bucket in ("photos", "aging"):
            s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True, ObjectOwnership="ObjectWriter")
            s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration=rules)
        list(changes(s3, "photos", is_locked=True))
        s3.put_object_acl(Bucket="photos", Key="copy", ACL="authenticated-read")
        s3.put_object(Bucket="aging", Key="key", Body=b"x" * 100_000)
        move_everything(s3, "aging", "GLACIER")
        assert arrived("LifecycleTransition")["lifecycleEventData"] == {"transitionEventData": {"destinationStorageClass": "GLACIER"}}
        s3.restore_object(Bucket="aging", Key="key", RestoreRequest={"Days": 1})
        assert arrived("ObjectRestore:Completed")["glacierEventData"]["restoreEventData"]["lifecycleRestoreStorageClass"] == "GLACIER"
        arrived("ObjectRestore:Delete")
        expiry = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}
        s3.put_bucket_lifecycle_configuration(Bucket="aging", LifecycleConfiguration={"Rules": [expiry]})
        for name in AWS_NAMES:
            arrived(name)
    for message in events(webhook):
        S3Model.model_validate(message)
