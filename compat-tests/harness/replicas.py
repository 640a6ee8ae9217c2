"""What stands on which disk, in the files themselves: where a bucket's sixteen shards are is a matter of chance."""

from .segments import Disk, bucket_of, key_of

# The catalog, and the records of tiers and of damage.
SYSTEM_BUCKETS = (bytes(16), b"\xffringfort tiers\xff")


def rows_of(cluster, nodes):
    """Leaves out the system's own buckets, to which background jobs add rows at any time."""
    return sum(len(keys_on(cluster, node)) for node in nodes)


def keys_on(cluster, node):
    """Keys whose rows count on a node's disk, deleted ones too: (bucket, key)."""
    disk = Disk(cluster.folder / node.name / "disk1")
    named = ((bucket_of(name), key_of(name)) for name in disk.rows())
    return {(bucket, key) for bucket, key in named if key is not None and bucket not in SYSTEM_BUCKETS}
