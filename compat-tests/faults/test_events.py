"""Every acknowledged change has its event, while gateways, nodes and targets are killed.

RINGFORT_EVENT_CHANGES sets the number of changes for the webhook, and RINGFORT_EVENT_SEED the order of the kills.
"""

import http.client
import os
import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.brokers import PASSWORD, USER, Kafka, Nats, RabbitMq
from harness.clients import s3_client
from harness.events import Webhook, first_deliveries, queue_rule, records
from harness.imports import running_target
from harness.names import fresh_name
from harness.process import wait_until
from harness.sigv4 import UNSIGNED, Signer, amz_date

pytestmark = pytest.mark.timeout(1800)
CHANGES = int(os.environ.get("RINGFORT_EVENT_CHANGES", "10000"))
WRITERS, KEYS_PER_WRITER = 8, 25


class Changes:
    """A versioned bucket with a target. Each key has one writer, so the order of its acknowledged versions is known."""

    def __init__(self, cluster, target):
        self.cluster, self.bucket = cluster, fresh_name()
        self.s3 = s3_client(cluster.endpoints[0], cluster.keys, retries={"max_attempts": 10})
        self.s3.create_bucket(Bucket=self.bucket)
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        rules = {"QueueConfigurations": [queue_rule(target)]}
        self.s3.put_bucket_notification_configuration(Bucket=self.bucket, NotificationConfiguration=rules)
        self.acknowledged = {f"{writer}-{key}": [] for writer in range(WRITERS) for key in range(KEYS_PER_WRITER)}
        self.is_aborted = False

    def count(self):
        return sum(map(len, self.acknowledged.values()))

    def write(self, writer, count):
        """Puts and deletes through both gateways until `count` changes are acknowledged."""
        connections = [http.client.HTTPConnection(url.removeprefix("http://"), timeout=120) for url in self.cluster.endpoints]
        draw = random.Random(f"{writer} {self.count()}")

        def change():
            key = f"{writer}-{draw.randrange(KEYS_PER_WRITER)}"
            version = self.send(draw.choice(connections), "DELETE" if draw.random() < 0.2 else "PUT", key)
            if version:
                self.acknowledged[key].append(version)
            return version or self.is_aborted

        for _ in range(count):
            wait_until(change, "an acknowledged change", 60, 0.02)

    def send(self, connection, method, key):
        signer = Signer(self.cluster.keys.access_key, self.cluster.keys.secret_key, date=amz_date())
        path = f"/{self.bucket}/{key}"
        headers = [("host", f"{connection.host}:{connection.port}"), ("x-amz-date", signer.date), ("x-amz-content-sha256", UNSIGNED)]
        signed = {**dict(headers), "authorization": signer.header_auth(method, path, (), headers, UNSIGNED)}
        try:
            connection.request(method, path, b"body" if method == "PUT" else b"", signed)
            answer = connection.getresponse()
            text = answer.read()
        except OSError, http.client.HTTPException:
            connection.close()
            return None
        assert answer.status < 300 or answer.status >= 500, text
        return answer.getheader("x-amz-version-id") if answer.status < 300 else None

    def make(self, count, meanwhile=lambda _: None):
        with ThreadPoolExecutor(WRITERS) as pool:
            writers = [pool.submit(self.write, writer, count // WRITERS) for writer in range(WRITERS)]
            try:
                meanwhile(lambda: all(writer.done() for writer in writers))
            except BaseException:
                self.is_aborted = True
                raise
            for writer in writers:
                writer.result()

    def stored(self):
        pages = self.s3.get_paginator("list_object_versions").paginate(Bucket=self.bucket)
        return {(it["Key"], it["VersionId"]) for page in pages for it in page.get("Versions", []) + page.get("DeleteMarkers", [])}

    def check(self, messages):
        """Waits for the events of all acknowledged changes. Returns the number of duplicates."""

        def is_complete():
            arrived, _ = first_deliveries(messages())
            is_complete.missing = sum(len(set(versions) - set(arrived.get(key, []))) for key, versions in self.acknowledged.items())
            return is_complete.missing == 0

        try:
            wait_until(is_complete, "all events", 60, 1)
        finally:
            print(f"{self.count()} changes acknowledged, {is_complete.missing} missing")
        arrived, duplicates = first_deliveries(messages())
        for key, versions in self.acknowledged.items():
            assert [it for it in arrived.get(key, []) if it in versions] == versions, f"the order of {key}"
        assert {(key, it) for key, versions in arrived.items() for it in versions} <= self.stored(), "an event was invented"
        return duplicates


def test_no_event_is_missing_after_kills(own_cluster, tmp_path, request):
    webhook = Webhook(tmp_path)
    request.addfinalizer(webhook.process.kill)
    webhook.start()
    own_cluster.admin("target", "add", "hook", webhook.url)
    changes = Changes(own_cluster, "hook")
    seed = int(os.environ.get("RINGFORT_EVENT_SEED", random.randrange(1 << 32)))
    print(f"RINGFORT_EVENT_SEED={seed}")
    victims = [*own_cluster.processes, webhook.process] * 2
    random.Random(seed).shuffle(victims)
    step = CHANGES // (2 * len(victims) + 1)

    def kill_each(is_done):
        def wait_for_step(number):
            wait_until(lambda: changes.count() >= number * step or is_done(), "the writers", 300, 0.02)

        for number, victim in enumerate(victims):
            wait_for_step(2 * number + 1)
            victim.kill()
            wait_for_step(2 * number + 2)
            webhook.start() if victim is webhook.process else own_cluster.restart(victim)

    changes.make(CHANGES, kill_each)
    print(f"{len(victims)} kills, {changes.check(webhook.messages)} duplicates")
    assert not own_cluster.panics()


@pytest.mark.parametrize("kind", [Nats, RabbitMq, Kafka], ids=lambda kind: kind.__name__.lower())
def test_a_broker_gets_every_event(own_cluster, tmp_path, request, kind):
    broker, name = kind(tmp_path), kind.__name__.lower()
    request.addfinalizer(broker.stop)
    broker.start()
    broker.prepare()
    own_cluster.ensure_all_running()

    def add(*arguments, password=PASSWORD):
        (tmp_path / "password").write_text(password)
        return own_cluster.admin("target", "add", name, broker.url, "--user", USER, "--password-file", tmp_path / "password", *arguments)

    trust = ["--target-ca-file", broker.certificates.authority]
    for arguments, password, reason in [
        (broker.destination, PASSWORD, "certificate"),
        (broker.destination + trust, "wrong-" + PASSWORD, "(?i)password|authoriz|authentic"),
        (broker.nowhere + trust, PASSWORD, "no JetStream stream|no queue|no topic"),
    ]:
        with pytest.raises(AssertionError, match=reason) as refusal:
            add(*arguments, password=password)
        print(refusal.value)
        assert PASSWORD not in str(refusal.value)
    add(*broker.destination, *trust)

    def last_error():
        return next(it for it in own_cluster.admin("target", "list")["targets"] if it["name"] == name)["last_error"]

    changes = Changes(own_cluster, name)
    changes.make(400)
    changes.check(broker.messages)
    # An orderly stop: what a killed broker keeps depends on its own settings.
    broker.process.terminate(60)
    changes.make(400)
    print(wait_until(last_error, "the outage to show", 60, 0.5))
    broker.start()
    wait_until(lambda: not last_error(), "the error to clear", 60, 0.5)
    print(f"{changes.check(broker.messages)} duplicates")
    assert not own_cluster.panics()
    assert not [it.name for it in own_cluster.processes if PASSWORD in it.log_path.read_text()]


@pytest.fixture
def store(tmp_path):
    with running_target(tmp_path / "store") as store:
        yield store


def test_an_alarm_of_rabbitmq_costs_one_connection(store, tmp_path, request):
    broker, s3 = RabbitMq(tmp_path), store.s3()
    request.addfinalizer(broker.stop)
    broker.start()
    broker.prepare()
    (tmp_path / "password").write_text(PASSWORD)
    login = ["--user", USER, "--password-file", tmp_path / "password", "--target-ca-file", broker.certificates.authority]
    store.ringfort("target", "add", "rabbit", broker.url, *login, *broker.destination)
    s3.create_bucket(Bucket="alarm")
    s3.put_bucket_notification_configuration(Bucket="alarm", NotificationConfiguration={"QueueConfigurations": [queue_rule("rabbit")]})

    def last_error():
        return store.ringfort("target", "list", codes=(0, 1))["targets"][0]["last_error"] or ""

    # RabbitMQ raises its disk alarm when it cannot keep this much free.
    broker.restart_with("disk_free_limit.absolute = 1000000GB")
    connections = broker.connections_accepted()
    s3.put_object(Bucket="alarm", Key="key", Body=b"")
    wait_until(lambda: "alarm" in last_error(), "the alarm to show", 60, 0.5)
    assert broker.connections_accepted() == connections + 1
    broker.restart_with("")
    wait_until(lambda: records(broker.messages()), "the event", 60, 0.5)
