"""Object ownership and access control lists: whose objects are, and what other accounts may do with them."""

import pytest
from harness.clients import error_of, s3_client
from harness.cluster import Keys, http_status
from harness.names import fresh_name

DENIED = (403, "AccessDenied")
ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers"


@pytest.fixture(scope="module")
def guest(cluster, is_external):
    """Somebody of another account."""
    if is_external:
        pytest.skip("needs an account of its own")
    cluster.admin("account", "create", "guest")
    made = cluster.admin("key", "create", "--owner", "guest", "--role", "read-write")
    return s3_client(cluster.endpoints[1], Keys(made["access_key"], made["secret_key"]))


@pytest.fixture
def make_shared(s3):
    made = []

    def make(ownership="ObjectWriter", **args):
        name = fresh_name()
        s3.create_bucket(Bucket=name, ObjectOwnership=ownership, **args)
        made.append(name)
        return name

    yield make
    for name in made:
        for key in s3.list_objects_v2(Bucket=name).get("Contents", []):
            s3.delete_object(Bucket=name, Key=key["Key"])
        s3.delete_bucket(Bucket=name)


def granted(answer):
    """Who has what, by account or by the end of a group's address."""
    return {
        (grant["Grantee"].get("ID") or grant["Grantee"]["URI"].rsplit("/", 1)[1], grant["Permission"])
        for grant in answer["Grants"]
    }


def ownership_of(s3, bucket):
    return s3.get_bucket_ownership_controls(Bucket=bucket)["OwnershipControls"]["Rules"]


def own(s3, bucket, ownership):
    controls = {"Rules": [{"ObjectOwnership": ownership}]}
    s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls=controls)


def test_ownership_is_chosen_changed_and_removed(s3, s3_other, make_shared):
    bucket = make_shared("BucketOwnerPreferred")
    assert ownership_of(s3_other, bucket) == [{"ObjectOwnership": "BucketOwnerPreferred"}]
    for ownership in ("ObjectWriter", "BucketOwnerEnforced"):
        own(s3, bucket, ownership)
        assert ownership_of(s3_other, bucket) == [{"ObjectOwnership": ownership}]
    s3.delete_bucket_ownership_controls(Bucket=bucket)
    missing = (404, "OwnershipControlsNotFoundError")
    assert error_of(s3_other.get_bucket_ownership_controls, Bucket=bucket) == missing
    s3.delete_bucket_ownership_controls(Bucket=bucket)
    # As on S3, lists count then.
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")


def test_a_bucket_cannot_stop_lists_while_its_own_lets_others_in(s3, make_shared):
    bucket = make_shared(ACL="public-read")
    controls = {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
    refused = error_of(s3.put_bucket_ownership_controls, Bucket=bucket, OwnershipControls=controls)
    assert refused == (400, "InvalidBucketAclWithObjectOwnership")
    s3.put_bucket_acl(Bucket=bucket, ACL="private")
    own(s3, bucket, "BucketOwnerEnforced")
    assert error_of(s3.put_bucket_acl, Bucket=bucket, ACL="public-read") == (400, "AccessControlListNotSupported")


def test_lists_of_buckets_let_other_accounts_in(s3, guest, make_shared):
    bucket = make_shared()
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    calls = [
        lambda: guest.list_objects_v2(Bucket=bucket),
        lambda: guest.put_object(Bucket=bucket, Key="new", Body=b"y"),
        lambda: guest.get_bucket_acl(Bucket=bucket),
        lambda: guest.put_bucket_acl(Bucket=bucket, ACL="private"),
    ]
    for call in calls:
        assert error_of(call) == DENIED
    for i, grant in enumerate(("GrantRead", "GrantWrite", "GrantReadACP", "GrantWriteACP")):
        s3.put_bucket_acl(Bucket=bucket, **{grant: 'id="guest"'})
        for j, call in enumerate(calls):
            if i == j:
                call()
            else:
                assert error_of(call) == DENIED, (grant, j)
    # No list gives the bucket itself away, nor versions.
    s3.put_bucket_acl(Bucket=bucket, GrantFullControl='id="guest"')
    assert error_of(guest.delete_bucket, Bucket=bucket) == DENIED
    assert error_of(guest.get_bucket_versioning, Bucket=bucket) == DENIED
    assert error_of(guest.delete_object, Bucket=bucket, Key="k", VersionId="null") == DENIED
    entries = {"Objects": [{"Key": "k", "VersionId": "null"}, {"Key": "new"}]}
    answer = guest.delete_objects(Bucket=bucket, Delete=entries)
    assert [error["Code"] for error in answer["Errors"]] == ["AccessDenied"]
    assert [one["Key"] for one in answer["Deleted"]] == ["new"]
    guest.delete_object(Bucket=bucket, Key="k")
    assert "Contents" not in s3.list_objects_v2(Bucket=bucket)


def test_lists_of_objects_let_other_accounts_read(s3, guest, make_shared):
    bucket = make_shared()
    s3.put_object(Bucket=bucket, Key="private", Body=b"x")
    s3.put_object(Bucket=bucket, Key="k", Body=b"x", ACL="authenticated-read")
    assert granted(s3.get_object_acl(Bucket=bucket, Key="k")) == {
        ("AuthenticatedUsers", "READ"), ("root", "FULL_CONTROL"),
    }  # fmt: skip
    assert guest.get_object(Bucket=bucket, Key="k")["Body"].read() == b"x"
    assert guest.head_object(Bucket=bucket, Key="k")["ContentLength"] == 1
    for call in (guest.get_object_acl, guest.get_object_tagging, guest.delete_object):
        assert error_of(call, Bucket=bucket, Key="k") == DENIED
    # What is not there looks like what is not shared, to whoever may not list.
    for key in ("private", "missing"):
        assert error_of(guest.get_object, Bucket=bucket, Key=key) == DENIED
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read-write")
    assert error_of(guest.get_object, Bucket=bucket, Key="missing") == (404, "NoSuchKey")
    source = {"Bucket": bucket, "Key": "k"}
    guest.copy_object(Bucket=bucket, Key="copy", CopySource=source)
    assert error_of(guest.copy_object, Bucket=bucket, Key="c", CopySource={**source, "Key": "private"}) == DENIED
    # A copy is its writer's alone, whoever owns the bucket.
    assert error_of(s3.get_object, Bucket=bucket, Key="copy") == DENIED
    s3.put_object_acl(Bucket=bucket, Key="k", ACL="private")
    assert error_of(guest.get_object, Bucket=bucket, Key="k") == DENIED


def test_what_is_public_needs_no_signature(s3, cluster, make_shared):
    def read(bucket, key=""):
        return http_status(f"{cluster.endpoints[1]}/{bucket}/{key}")

    bucket = make_shared()
    s3.put_object(Bucket=bucket, Key="public", Body=b"x", ACL="public-read")
    s3.put_object(Bucket=bucket, Key="keys", Body=b"x", ACL="authenticated-read")
    s3.put_object(Bucket=bucket, Key="private", Body=b"x")
    status = [read(bucket, key) for key in ("public", "keys", "private", "missing", "")]
    assert status == [200, 403, 403, 403, 403]
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
    status = [read(bucket, key) for key in ("public", "keys", "private", "missing", "")]
    assert status == [200, 403, 403, 404, 200]
    # An overwritten object is private again, and no list counts where the bucket's owner owns everything.
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/public")
    assert read(bucket, "copy") == 403
    s3.put_bucket_acl(Bucket=bucket, ACL="private")
    own(s3, bucket, "BucketOwnerEnforced")
    assert read(bucket, "public") == 403


def test_objects_belong_to_their_writer_unless_the_bucket_says_otherwise(s3, guest, make_shared):
    def owner_of(client, key):
        return client.get_object_acl(Bucket=bucket, Key=key)["Owner"]["ID"]

    gives_all = {"ACL": "bucket-owner-full-control"}
    bucket = make_shared(ACL="public-read-write")
    guest.put_object(Bucket=bucket, Key="mine", Body=b"x")
    guest.put_object(Bucket=bucket, Key="shared", Body=b"x", **gives_all)
    assert (owner_of(guest, "mine"), owner_of(s3, "shared")) == ("guest", "guest")
    assert error_of(s3.get_object, Bucket=bucket, Key="mine") == DENIED
    assert s3.get_object(Bucket=bucket, Key="shared")["Body"].read() == b"x"
    own(s3, bucket, "BucketOwnerPreferred")
    guest.put_object(Bucket=bucket, Key="given", Body=b"x", **gives_all)
    assert owner_of(s3, "given") == "root" and error_of(guest.get_object, Bucket=bucket, Key="given") == DENIED
    upload = guest.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"]
    part = guest.upload_part(Bucket=bucket, Key="parts", UploadId=upload, PartNumber=1, Body=b"x")
    assert guest.list_parts(Bucket=bucket, Key="parts", UploadId=upload)["Owner"]["ID"] == "guest"
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    guest.complete_multipart_upload(Bucket=bucket, Key="parts", UploadId=upload, MultipartUpload=parts)
    assert owner_of(guest, "parts") == "guest"
    # Where the bucket's owner owns everything, that holds for what there is too.
    s3.put_bucket_acl(Bucket=bucket, ACL="private")
    own(s3, bucket, "BucketOwnerEnforced")
    assert owner_of(s3, "mine") == "root" and s3.get_object(Bucket=bucket, Key="mine")["Body"].read() == b"x"
    assert error_of(guest.get_object, Bucket=bucket, Key="mine") == DENIED


def test_a_list_is_set_as_a_document_and_bad_ones_change_nothing(s3, guest, make_shared):
    bucket = make_shared()
    s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    before = s3.head_object(Bucket=bucket, Key="k")
    there = s3.get_object_acl(Bucket=bucket, Key="k")

    def policy(grantee, owner="root"):
        return {"Owner": {"ID": owner}, "Grants": [*there["Grants"], {"Grantee": grantee, "Permission": "READ"}]}

    everybody = policy({"Type": "Group", "URI": ALL_USERS})
    for put, get, args in (
        (s3.put_bucket_acl, s3.get_bucket_acl, {"Bucket": bucket}),
        (s3.put_object_acl, s3.get_object_acl, {"Bucket": bucket, "Key": "k"}),
    ):
        put(**args, AccessControlPolicy=everybody)
        wanted = {("AllUsers", "READ"), ("root", "FULL_CONTROL")}
        assert granted(get(**args)) == wanted
        for bad, owed in (
            (policy({"Type": "CanonicalUser", "ID": "nobody"}), (400, "InvalidArgument")),
            (policy({"Type": "Group", "URI": "http://example.net/"}), (400, "InvalidArgument")),
            (
                policy({"Type": "AmazonCustomerByEmail", "EmailAddress": "a@example.net"}),
                (400, "UnresolvableGrantByEmailAddress"),
            ),
            (policy({"Type": "Group", "URI": ALL_USERS}, owner="guest"), DENIED),
        ):
            assert error_of(put, **args, AccessControlPolicy=bad) == owed
        assert error_of(put, **args, ACL="private", GrantRead='id="root"') == (400, "InvalidRequest")
        assert granted(get(**args)) == wanted
    after = s3.head_object(Bucket=bucket, Key="k")
    assert (after["ETag"], after["LastModified"]) == (before["ETag"], before["LastModified"])
    refused = error_of(s3.put_object, Bucket=bucket, Key="k", Body=b"y", GrantRead='id="nobody"')
    assert refused == (400, "InvalidArgument")
    # Nobody else can be given nothing: the owner can always change the list again.
    s3.put_object_acl(Bucket=bucket, Key="k", AccessControlPolicy={**everybody, "Grants": []})
    assert s3.get_object_acl(Bucket=bucket, Key="k")["Grants"] == []
    s3.put_object_acl(Bucket=bucket, Key="k", ACL="private")


def test_the_policy_status_shows_a_public_acl(s3, make_shared):
    bucket = make_shared(ACL="public-read")
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"IgnorePublicAcls": True})
    assert not s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
