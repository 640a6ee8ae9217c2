"""Requests that put or delete a bucket's settings."""

from typing import Any

from .requests import Scene, policy


def change_setting(scene: Scene, bucket: str, key: str) -> None:
    name, arguments = scene.pick(*offered(scene, bucket).items())
    remove = getattr(scene.s3, "delete_" + name.replace("lifecycle_configuration", "lifecycle"), None)
    if remove and scene.draws.random() < 0.2:
        print("  deletes", name)
        remove(Bucket=bucket)
    else:
        print("  puts", name, arguments)
        getattr(scene.s3, "put_" + name)(**{"Bucket": bucket} | arguments)


def offered(scene: Scene, bucket: str) -> dict[str, dict[str, Any]]:
    """The arguments for each of boto3's `put_` methods."""
    pick, some = scene.pick, scene.some
    cors = {"AllowedMethods": ["PUT", "GET"], "AllowedOrigins": ["*"]} | some(ID=["c"], MaxAgeSeconds=[0, 5], ExposeHeaders=[["ETag"]])
    website = pick({"IndexDocument": {"Suffix": "i.html"}}, {"RedirectAllRequestsTo": {"HostName": "a.example"}})
    algorithm = pick({"SSEAlgorithm": "AES256"}, {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "vault"})
    encryption = {"ApplyServerSideEncryptionByDefault": algorithm} | some(BucketKeyEnabled=[True, False])
    blocks = some(IgnorePublicAcls=[True], RestrictPublicBuckets=[True]) | {"BlockPublicAcls": False}
    ownership = pick("ObjectWriter", "BucketOwnerPreferred", "BucketOwnerEnforced")
    lock = {"ObjectLockEnabled": "Enabled"} | pick({}, {"Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 2}}})
    return {
        "bucket_policy": {"Policy": bucket_policy(scene, bucket)},
        "bucket_cors": {"CORSConfiguration": {"CORSRules": [cors]}},
        "bucket_website": {"WebsiteConfiguration": website},
        "bucket_tagging": {"Tagging": {"TagSet": [{"Key": "z", "Value": scene.fresh("v")}, {"Key": "a", "Value": ""}]}},
        "bucket_encryption": {"ServerSideEncryptionConfiguration": {"Rules": [encryption]}},
        "bucket_lifecycle_configuration": {"LifecycleConfiguration": {"Rules": [lifecycle_rule(scene)]}},
        "public_access_block": {"PublicAccessBlockConfiguration": blocks},
        "bucket_ownership_controls": {"OwnershipControls": {"Rules": [{"ObjectOwnership": ownership}]}},
        "bucket_versioning": {"VersioningConfiguration": {"Status": pick("Enabled", "Suspended")}},
        "object_lock_configuration": {"Bucket": "locked", "ObjectLockConfiguration": lock},
    }


def bucket_policy(scene: Scene, bucket: str) -> str:
    arn = f"arn:aws:s3:::{bucket}"
    everyone = {"Principal": "*", "Resource": arn + "/*", "Action": "s3:GetObject", "Effect": "Allow"}
    change = scene.pick(
        {},
        {"Principal": {"AWS": "arn:aws:iam::root:user/ann"}},
        {"Condition": {"StringEquals": {"s3:ExistingObjectTag/t": "1"}}},
        {"Effect": "Deny", "Action": "s3:DeleteObjectVersion"},
        {"Effect": "Deny", "Action": "s3:*", "Resource": [arn, arn + "/*"], "Condition": {"StringNotLike": {"aws:UserAgent": "Boto*"}}},
    )
    return policy(everyone | change)


def lifecycle_rule(scene: Scene) -> Any:
    selection = scene.pick(
        {"Prefix": "a"},
        {"Filter": {}},
        {"Filter": {"Prefix": ""}},
        {"Filter": {"Tag": {"Key": "t", "Value": "1"}}},
        {"Filter": {"And": {"Prefix": "a", "ObjectSizeGreaterThan": 5}}},
    )
    action = scene.pick(
        {"Expiration": {"Days": 9}},
        {"NoncurrentVersionExpiration": {"NoncurrentDays": 3}},
        {"Transitions": [{"Days": 30, "StorageClass": "GLACIER"}]},
    )
    return {"Status": "Enabled"} | scene.some(ID=["rule"]) | selection | action
