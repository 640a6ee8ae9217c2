"""A download that has begun finishes, long after its object was replaced."""

from harness.clients import s3_client
from harness.made import made_bytes
from harness.names import fresh_name
from harness.process import wait_until


def test_a_download_outlasts_its_object_and_a_rolling_restart(own_cluster):
    cluster, bucket, body = own_cluster, fresh_name(), made_bytes("slow", 64 << 20)
    reader, writer = (s3_client(endpoint, cluster.keys) for endpoint in cluster.endpoints)
    writer.create_bucket(Bucket=bucket)

    def chunks():
        return max(cluster.metric(node, "ringfort_disk_chunks") for node in cluster.nodes)

    writer.put_object(Bucket=bucket, Key="read", Body=body)
    held = chunks()
    download = reader.get_object(Bucket=bucket, Key="read")["Body"]
    begun = download.read(1000)
    writer.put_object(Bucket=bucket, Key="read", Body=b"new")
    # When a body that was deleted later has gone, the grace period is over.
    writer.put_object(Bucket=bucket, Key="unread", Body=body[: 1 << 20])
    writer.delete_object(Bucket=bucket, Key="unread")
    wait_until(lambda: chunks() <= held, "the space of the unread object", 90, 1)
    for process in [cluster.gateways[1], *cluster.nodes]:
        process.terminate()
        cluster.restart(process)
    assert begun + download.read() == body
