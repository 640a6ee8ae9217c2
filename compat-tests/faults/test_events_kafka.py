"""Three real Kafka brokers with TLS and SASL: leaders that change, a topic that takes only small batches, and a quota."""

import signal
import time

import pytest
from harness.brokers import PASSWORD, USER, Kafka
from harness.events import first_deliveries, queue_rule
from harness.imports import in_parallel, running_target
from harness.names import fresh_name
from harness.process import wait_until

pytestmark = pytest.mark.timeout(1800)
KEYS = [f"key-{number}" for number in range(100)]


@pytest.fixture(scope="module")
def kafka(tmp_path_factory):
    kafka = Kafka(tmp_path_factory.mktemp("kafka"), count=3)
    try:
        kafka.start()
        kafka.prepare()
        yield kafka
    finally:
        kafka.stop()


class Sender:
    """A versioned bucket whose events go to Kafka."""

    def __init__(self, store, kafka):
        self.store, self.kafka, self.s3, self.bucket = store, kafka, store.s3(), fresh_name()
        self.versions = {key: [] for key in KEYS}
        self.define("scram-sha-512")
        self.s3.create_bucket(Bucket=self.bucket)
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        self.s3.put_bucket_notification_configuration(
            Bucket=self.bucket, NotificationConfiguration={"QueueConfigurations": [queue_rule("kafka")]}
        )

    def define(self, mechanism):
        password = self.kafka.folder / "password"
        password.write_text(PASSWORD)
        login = ["--user", USER, "--password-file", password, "--sasl-mechanism", mechanism]
        trust = ["--target-ca-file", self.kafka.certificates.authority]
        self.store.ringfort("target", "add", "kafka", self.kafka.url, "--topic", "events", "--replace", *login, *trust)

    def write(self):
        in_parallel(lambda key: self.versions[key].append(self.s3.put_object(Bucket=self.bucket, Key=key, Body=b"")["VersionId"]), KEYS)

    def write_backlog(self):
        """These events all wait, so they go in large batches."""
        self.store.ringfort("target", "remove", "kafka", "--force")
        self.write()
        self.define("scram-sha-512")

    def wait(self, what):
        def has_caught_up():
            [subscription] = self.store.ringfort("bucket", "feed", "status", self.bucket)["subscriptions"]
            errors.add(subscription["last_error"])
            return subscription["delivered_before_ms"] > began * 1000

        began, errors = time.time(), set()
        try:
            wait_until(has_caught_up, what, 20, 0.5)
        finally:
            print(f"{what}: {time.time() - began:.1f} s, errors: {errors - {None}}")

    def check(self):
        """Every event has arrived, in order. Returns the number of duplicates."""

        def arrived():
            messages = [it for it in self.kafka.messages() if it["Records"][0]["s3"]["bucket"]["name"] == self.bucket]
            return first_deliveries(messages)

        wait_until(lambda: arrived()[0] == self.versions, "every event", 20, 0.5)
        return arrived()[1]


@pytest.fixture
def sender(kafka, tmp_path):
    with running_target(tmp_path / "store") as store:
        yield Sender(store, kafka)


def test_each_mechanism_logs_in(sender):
    for mechanism in ("plain", "scram-sha-256", "scram-sha-512"):
        sender.define(mechanism)
        sender.write()
        sender.wait(mechanism)
    sender.check()


def test_events_flow_while_a_leader_is_away(sender, kafka):
    for how in (signal.SIGTERM, signal.SIGKILL, signal.SIGSTOP):
        leader = kafka.leader()
        sender.write()
        leader.send(how)
        sender.write()
        sender.wait(how.name)
        leader.send(signal.SIGCONT) if how == signal.SIGSTOP else leader.wait(60)
        kafka.start()
    kafka.leader()
    kafka.admin("org.apache.kafka.tools.LeaderElectionCommand", "--election-type", "preferred", "--all-topic-partitions")
    sender.write()
    sender.wait("an election")
    print(f"{sender.check()} duplicates")


def test_batches_shrink_to_the_limit_of_the_topic(sender, kafka):
    kafka.configure("topics", "events", "max.message.bytes=3000")
    try:
        sender.write_backlog()
        sender.wait("small batches")
        assert sender.check() == 0
    finally:
        kafka.configure("topics", "events", "max.message.bytes=1000000")


def test_a_quota_slows_delivery_and_repeats_nothing(sender, kafka):
    kafka.configure("users", USER, "producer_byte_rate=2000")
    try:
        sender.write_backlog()
        sender.write()
        sender.wait("a quota")
    finally:
        kafka.configure("users", USER, "producer_byte_rate=1000000000")
    assert sender.check() == 0


def test_added_partitions_are_used(sender, kafka):
    def all_are_used():
        sender.write()
        return [it.stat().st_size > 0 for it in kafka.segments()] == [True] * 5

    sender.write()
    sender.wait("three partitions")
    kafka.topic("--alter", "--partitions", "5")
    wait_until(all_are_used, "events in the new partitions", 20, 1)
