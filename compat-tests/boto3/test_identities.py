"""Users, groups and their policies: by AWS's IAM API, by the command line, and what they allow."""

import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.clients import error_of, iam_client, s3_client
from harness.cluster import Keys
from harness.fetch import fetch
from harness.names import fresh_name

DENIED = (403, "AccessDenied")
MISSING = (404, "NoSuchEntity")
READ_ONLY = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"


@pytest.fixture(autouse=True, scope="module")
def own_processes(is_external):
    if is_external:
        pytest.skip("needs the admin API")


@pytest.fixture(scope="module")
def iam(cluster):
    return iam_client(cluster.endpoints[0], cluster.keys)


def statement(actions, resources, effect="Allow", **more):
    return {"Effect": effect, "Action": actions, "Resource": resources, **more}


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def to_keys(made):
    return Keys(made["access_key"], made["secret_key"])


class Person:
    """A user with an access key, which it uses through the other gateway."""

    def __init__(self, cluster, iam, name=None):
        self.cluster, self.iam, self.name = cluster, iam, name or fresh_name()
        self.made = iam.create_user(UserName=self.name)["User"]
        key = iam.create_access_key(UserName=self.name)["AccessKey"]
        self.keys = Keys(key["AccessKeyId"], key["SecretAccessKey"])
        self.s3 = s3_client(cluster.endpoints[1], self.keys)

    def allow(self, *statements, name="own"):
        self.iam.put_user_policy(UserName=self.name, PolicyName=name, PolicyDocument=policy(*statements))


@pytest.fixture
def person(cluster, iam):
    return Person(cluster, iam)


def test_the_life_of_a_user(cluster, iam, person, s3, bucket):
    name = person.name
    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    got = iam.get_user(UserName=name)["User"]
    assert got == person.made and re.fullmatch(rf"arn:aws:iam::\d{{12}}:user/{name}", got["Arn"])
    # A new user may do nothing.
    assert error_of(person.s3.get_object, Bucket=bucket, Key="a") == DENIED
    assert error_of(person.s3.list_buckets) == DENIED
    person.allow(statement("s3:GetObject", f"arn:aws:s3:::{bucket}/*"))
    assert person.s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
    assert error_of(person.s3.put_object, Bucket=bucket, Key="a", Body=b"y") == DENIED
    got = iam.get_user_policy(UserName=name, PolicyName="own")["PolicyDocument"]
    assert got["Statement"][0]["Action"] == "s3:GetObject"
    assert iam.list_user_policies(UserName=name)["PolicyNames"] == ["own"]
    # Its key can be switched off and on, and its name changes nothing else.
    for status, outcome in (("Inactive", (403, "InvalidAccessKeyId")), ("Active", DENIED)):
        iam.update_access_key(UserName=name, AccessKeyId=person.keys.access_key, Status=status)
        assert error_of(person.s3.put_object, Bucket=bucket, Key="a", Body=b"y") == outcome
        [key] = iam.list_access_keys(UserName=name)["AccessKeyMetadata"]
        assert (key["AccessKeyId"], key["Status"]) == (person.keys.access_key, status)
    renamed = name + "-2"
    taken = iam.create_user(UserName=fresh_name())["User"]["UserName"]
    assert error_of(iam.update_user, UserName=name, NewUserName=taken, NewPath="/team/") == (409, "EntityAlreadyExists")
    assert iam.get_user(UserName=name)["User"] == person.made
    iam.update_user(UserName=name, NewUserName=renamed, NewPath="/team/")
    assert error_of(iam.get_user, UserName=name) == MISSING
    got = iam.get_user(UserName=renamed)["User"]
    assert got["UserId"] == person.made["UserId"] and got["Arn"].endswith(f":user/team/{renamed}")
    assert person.s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
    # Terraform asks for them before it deletes a user.
    assert iam.list_virtual_mfa_devices()["VirtualMFADevices"] == []
    # A user that has something is not deleted by a slip.
    assert error_of(iam.delete_user, UserName=renamed) == (409, "DeleteConflict")
    iam.delete_user_policy(UserName=renamed, PolicyName="own")
    assert error_of(person.s3.get_object, Bucket=bucket, Key="a") == DENIED
    iam.delete_access_key(UserName=renamed, AccessKeyId=person.keys.access_key)
    assert error_of(person.s3.get_object, Bucket=bucket, Key="a") == (403, "InvalidAccessKeyId")
    iam.delete_user(UserName=renamed)
    assert error_of(iam.get_user, UserName=renamed) == MISSING


def test_groups_and_managed_policies_add_up(cluster, iam, person, s3, bucket):
    group, name = fresh_name(), fresh_name()
    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    iam.create_group(GroupName=group)
    iam.add_user_to_group(GroupName=group, UserName=person.name)
    assert [user["UserName"] for user in iam.get_group(GroupName=group)["Users"]] == [person.name]
    assert [it["GroupName"] for it in iam.list_groups_for_user(UserName=person.name)["Groups"]] == [group]
    iam.attach_group_policy(GroupName=group, PolicyArn=READ_ONLY)
    assert person.s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
    assert bucket in [it["Name"] for it in person.s3.list_buckets()["Buckets"]]
    write = statement("s3:PutObject", f"arn:aws:s3:::{bucket}/${{aws:username}}/*")
    arn = iam.create_policy(PolicyName=name, PolicyDocument=policy(write), Description="d")["Policy"]["Arn"]
    iam.attach_user_policy(UserName=person.name, PolicyArn=arn)
    person.s3.put_object(Bucket=bucket, Key=f"{person.name}/a", Body=b"x")
    assert error_of(person.s3.put_object, Bucket=bucket, Key="other/a", Body=b"x") == DENIED
    assert iam.list_attached_user_policies(UserName=person.name)["AttachedPolicies"] == [{"PolicyName": name, "PolicyArn": arn}]
    assert iam.list_attached_group_policies(GroupName=group)["AttachedPolicies"][0]["PolicyArn"] == READ_ONLY
    assert iam.get_policy(PolicyArn=arn)["Policy"]["AttachmentCount"] == 1
    # A denial counts before all that allows.
    deny = statement("s3:*", f"arn:aws:s3:::{bucket}/a", "Deny")
    version = iam.create_policy_version(PolicyArn=arn, PolicyDocument=policy(write, deny), SetAsDefault=True)["PolicyVersion"]
    assert (version["VersionId"], version["IsDefaultVersion"]) == ("v2", True)
    assert error_of(person.s3.get_object, Bucket=bucket, Key="a") == DENIED
    document = iam.get_policy_version(PolicyArn=arn, VersionId="v2")["PolicyVersion"]["Document"]
    assert document["Statement"][1]["Effect"] == "Deny"
    asked = cluster.admin("policy", "explain", f"{bucket}/a", "--action", "s3:GetObject", "--access-key", person.keys.access_key)
    assert not asked["is_allowed"] and f'statement 2 of the managed policy "{name}" of user {person.name}' in asked["reason"]
    iam.set_default_policy_version(PolicyArn=arn, VersionId="v1")
    assert person.s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
    assert error_of(iam.delete_policy, PolicyArn=arn) == (409, "DeleteConflict")
    iam.delete_policy_version(PolicyArn=arn, VersionId="v2")
    assert error_of(iam.delete_policy, PolicyArn=arn) == (409, "DeleteConflict")
    assert error_of(iam.delete_group, GroupName=group) == (409, "DeleteConflict")
    iam.detach_user_policy(UserName=person.name, PolicyArn=arn)
    iam.delete_policy(PolicyArn=arn)
    assert error_of(iam.get_policy, PolicyArn=arn) == MISSING
    iam.remove_user_from_group(GroupName=group, UserName=person.name)
    assert error_of(person.s3.get_object, Bucket=bucket, Key="a") == DENIED
    iam.detach_group_policy(GroupName=group, PolicyArn=READ_ONLY)
    iam.delete_group(GroupName=group)


def test_another_accounts_bucket_needs_both_policies(cluster, s3, bucket):
    account = fresh_name()
    admin = to_keys(cluster.admin("account", "create", account))
    guest = Person(cluster, iam_client(cluster.endpoints[0], admin))
    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    theirs = {**statement("s3:GetObject", f"arn:aws:s3:::{bucket}/*"), "Principal": {"AWS": guest.made["Arn"]}}
    guest.allow(statement("s3:GetObject", "*"))
    assert error_of(guest.s3.get_object, Bucket=bucket, Key="a") == DENIED
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(theirs))
    assert guest.s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
    guest.iam.delete_user_policy(UserName=guest.name, PolicyName="own")
    assert error_of(guest.s3.get_object, Bucket=bucket, Key="a") == DENIED


def test_a_bucket_policy_is_enough_in_its_own_account(iam, person, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    account = person.made["Arn"].split(":")[4]
    for principal, outcome in ((f"arn:aws:iam::{account}:root", False), (person.made["Arn"], True)):
        allowed = {**statement("s3:GetObject", f"arn:aws:s3:::{bucket}/*"), "Principal": {"AWS": principal}}
        s3.put_bucket_policy(Bucket=bucket, Policy=policy(allowed))
        if outcome:
            assert person.s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
        else:
            assert error_of(person.s3.get_object, Bucket=bucket, Key="a") == DENIED


def test_buckets_of_a_user_belong_to_its_account(cluster, iam, person, s3):
    name = fresh_name()
    person.allow(statement("s3:CreateBucket", f"arn:aws:s3:::{name}"))
    assert error_of(person.s3.create_bucket, Bucket=name + "-2") == DENIED
    assert error_of(person.s3.create_bucket, Bucket=name, ObjectLockEnabledForBucket=True) == DENIED
    tagged = {"Tags": [{"Key": "a", "Value": "b"}]}
    assert error_of(person.s3.create_bucket, Bucket=name, CreateBucketConfiguration=tagged) == DENIED
    person.s3.create_bucket(Bucket=name, ACL="private", ObjectLockEnabledForBucket=False)
    assert error_of(person.s3.delete_bucket, Bucket=name) == DENIED
    s3.delete_bucket(Bucket=name)
    person.allow(statement(["s3:CreateBucket", "s3:TagResource"], f"arn:aws:s3:::{name}"))
    person.s3.create_bucket(Bucket=name, CreateBucketConfiguration=tagged)
    s3.delete_bucket(Bucket=name)


def test_deletions_are_decided_one_by_one(person, s3, bucket):
    for key in ("in/a", "out/a"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"x")
    person.allow(statement("s3:DeleteObject", f"arn:aws:s3:::{bucket}/in/*"))
    answer = person.s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "in/a"}, {"Key": "out/a"}]})
    assert [entry["Key"] for entry in answer["Deleted"]] == ["in/a"]
    assert [(entry["Key"], entry["Code"]) for entry in answer["Errors"]] == [("out/a", "AccessDenied")]


def test_a_key_with_terms(cluster, iam, person, s3, bucket, tmp_path):
    """A service account: it ends by itself, and its policy allows nothing that its role or its user does not."""
    s3.put_object(Bucket=bucket, Key="in/a", Body=b"x")
    s3.put_object(Bucket=bucket, Key="out/a", Body=b"x")
    (tmp_path / "policy").write_text(policy(statement("s3:*", f"arn:aws:s3:::{bucket}/in/*")))
    terms = ("--policy-file", str(tmp_path / "policy"), "--expires-in", "1h")
    reader = cluster.admin("key", "create", "--role", "read-only", *terms)
    of_user = cluster.admin("key", "create", "--user", person.name, *terms)
    person.allow(statement("s3:GetObject", "*"))
    for made in (reader, of_user):
        client = s3_client(cluster.endpoints[1], to_keys(made))
        assert client.get_object(Bucket=bucket, Key="in/a")["Body"].read() == b"x"
        assert error_of(client.get_object, Bucket=bucket, Key="out/a") == DENIED
        assert error_of(client.put_object, Bucket=bucket, Key="in/a", Body=b"y") == DENIED
        assert error_of(client.list_buckets) == DENIED
        [shown] = [key for key in cluster.admin("key", "list")["keys"] if key["access_key"] == made["access_key"]]
        assert shown["expires_ms"] > shown["created_ms"] and shown["policy"]
    assert person.s3.get_object(Bucket=bucket, Key="out/a")["Body"].read() == b"x"
    # It cannot make a key without these terms.
    admin = iam_client(cluster.endpoints[1], to_keys(cluster.admin("key", "create", "--role", "admin", "--expires-in", "1h")))
    assert admin.get_user(UserName=person.name)["User"] == person.made
    assert error_of(admin.create_access_key, UserName=person.name) == DENIED
    cluster.admin("key", "disable", reader["access_key"])
    assert error_of(s3_client(cluster.endpoints[1], to_keys(reader)).list_buckets) == (403, "InvalidAccessKeyId")
    # It ends with its user.
    cluster.admin("user", "delete", person.name)
    for keys in (to_keys(of_user), person.keys):
        assert error_of(s3_client(cluster.endpoints[1], keys).list_buckets) == (403, "InvalidAccessKeyId")


def test_the_command_line(cluster, s3, bucket, tmp_path):
    user, group, name = fresh_name(), fresh_name(), fresh_name()
    s3.put_object(Bucket=bucket, Key="a", Body=b"x")
    document = policy(statement("s3:GetObject", f"arn:aws:s3:::{bucket}/*"))
    (tmp_path / "policy").write_text(document)
    cluster.admin("user", "create", user)
    cluster.admin("group", "create", group)
    cluster.admin("group", "add", group, user)
    cluster.admin("policy", "set", name, "--file", str(tmp_path / "policy"))
    cluster.admin("policy", "attach", name, "--group", group)
    client = s3_client(cluster.endpoints[1], to_keys(cluster.admin("key", "create", "--user", user)))
    assert client.get_object(Bucket=bucket, Key="a")["Body"].read() == b"x"
    [shown] = [it for it in cluster.admin("user", "list") if it["name"] == user]
    assert shown["groups"] == [group] and len(shown["access_keys"]) == 1
    [shown] = [it for it in cluster.admin("group", "list") if it["name"] == group]
    assert shown["attached"] == [name]
    assert cluster.admin("policy", "show", name)["document"] == document
    cluster.admin("policy", "detach", name, "--group", group)
    assert error_of(client.get_object, Bucket=bucket, Key="a") == DENIED
    for what, named in (("policy", name), ("group", group), ("user", user)):
        cluster.admin(what, "delete", named)


def test_parallel_provisioning_needs_no_retries(cluster, iam):
    clients = [iam_client(at, cluster.keys, retries={"total_max_attempts": 1}, max_pool_connections=32) for at in cluster.endpoints]
    group = fresh_name()
    names = [f"{group}-{'uU'[number % 2]}{number:02}" for number in range(32)]
    iam.create_group(GroupName=group)

    def provision(number):
        client, name = clients[number % len(clients)], names[number]
        client.create_user(UserName=name)
        key = client.create_access_key(UserName=name)["AccessKey"]["AccessKeyId"]
        client.add_user_to_group(UserName=name, GroupName=group)
        assert [it["AccessKeyId"] for it in client.list_access_keys(UserName=name)["AccessKeyMetadata"]] == [key]

    with ThreadPoolExecutor(32) as pool:
        list(pool.map(provision, range(32)))
        pages = iam.get_paginator("get_group").paginate(GroupName=group, PaginationConfig={"PageSize": 5})
        assert [user["UserName"] for page in pages for user in page["Users"]] == names
        list(pool.map(lambda name: cluster.admin("user", "delete", name), names))
    iam.delete_group(GroupName=group)


def test_lists_come_in_pages(iam):
    path = f"/{fresh_name()}/"
    names = sorted(fresh_name() for _ in range(3))
    for name in names:
        iam.create_user(UserName=name, Path=path, Tags=[{"Key": "k", "Value": name}])
    pages = list(iam.get_paginator("list_users").paginate(PathPrefix=path, PaginationConfig={"PageSize": 2}))
    assert [len(page["Users"]) for page in pages] == [2, 1]
    assert [user["UserName"] for page in pages for user in page["Users"]] == names
    assert iam.list_user_tags(UserName=names[0])["Tags"] == [{"Key": "k", "Value": names[0]}]
    for name in names:
        iam.delete_user(UserName=name)


def test_errors_are_those_of_iam(iam, person):
    good, name = policy(statement("s3:*", "*")), person.name
    put = {"UserName": name, "PolicyName": "p"}
    for call, parameters, expected in (
        (iam.create_user, {"UserName": name}, (409, "EntityAlreadyExists")),
        (iam.create_user, {"UserName": name.upper()}, (409, "EntityAlreadyExists")),
        (iam.create_user, {"UserName": "a b"}, (400, "ValidationError")),
        (iam.create_user, {"UserName": fresh_name(), "Path": "x"}, (400, "ValidationError")),
        (iam.get_user, {"UserName": "none"}, MISSING),
        (iam.delete_user, {"UserName": "none"}, MISSING),
        (iam.get_user_policy, put, MISSING),
        (iam.delete_user_policy, put, MISSING),
        (iam.put_user_policy, {**put, "PolicyDocument": "{}"}, (400, "MalformedPolicyDocument")),
        (iam.put_user_policy, {**put, "PolicyDocument": good[:-1]}, (400, "MalformedPolicyDocument")),
        (iam.put_user_policy, {**put, "PolicyDocument": good + " " * 21_000}, (409, "LimitExceeded")),
        (iam.put_user_policy, {**put, "UserName": "none", "PolicyDocument": good}, MISSING),
        (iam.attach_user_policy, {"UserName": name, "PolicyArn": READ_ONLY + "X"}, MISSING),
        (iam.detach_user_policy, {"UserName": name, "PolicyArn": READ_ONLY}, MISSING),
        (iam.delete_access_key, {"UserName": name, "AccessKeyId": "NONE" * 5}, MISSING),
        (iam.add_user_to_group, {"UserName": name, "GroupName": "none"}, MISSING),
        (iam.list_users, {"Marker": "x"}, (400, "ValidationError")),
        (iam.create_virtual_mfa_device, {"VirtualMFADeviceName": "x"}, (400, "InvalidAction")),
    ):  # fmt: skip
        assert error_of(call, **parameters) == expected, (call.__name__, parameters)
    assert iam.list_user_policies(UserName=name)["PolicyNames"] == []
    wrong = iam_client(iam.meta.endpoint_url, Keys(person.keys.access_key, "x" * 20))
    assert error_of(wrong.list_users) == (403, "SignatureDoesNotMatch")
    unknown = iam_client(iam.meta.endpoint_url, Keys("UNKNOWN", "x" * 20))
    assert error_of(unknown.list_users) == (403, "InvalidClientTokenId")


def test_a_user_may_look_after_its_own_keys(cluster, iam, person):
    own = "arn:aws:iam::*:user/${aws:username}"
    person.allow(statement(["iam:*AccessKey*", "iam:GetUser"], own))
    client = iam_client(cluster.endpoints[1], person.keys)
    assert client.get_user()["User"]["UserName"] == person.name
    new = client.create_access_key()["AccessKey"]
    assert len(client.list_access_keys()["AccessKeyMetadata"]) == 2
    client.delete_access_key(AccessKeyId=new["AccessKeyId"])
    other = Person(cluster, iam)
    assert error_of(client.create_access_key, UserName=other.name) == DENIED
    assert error_of(client.put_user_policy, UserName=person.name, PolicyName="p", PolicyDocument="{}") == DENIED


def test_a_key_and_a_user_cannot_share_a_name(cluster, iam):
    user, key = fresh_name(), fresh_name()
    iam.create_user(UserName=user)
    for name in (user, f"team/{user}"):
        with pytest.raises(AssertionError, match=f"there is a user named {user}"):
            cluster.admin("key", "create", "--role", "read-only", "--name", name)
    # A key without a name goes by its id.
    wanted = {"name": "", "role": "read-only", "access_key": user, "secret_key": "a-long-secret"}
    headers = {"Authorization": f"Bearer {cluster.admin_token}", "Content-Type": "application/json"}
    assert fetch("POST", f"http://{cluster.node_admin[0]}/admin/v1/keys", json.dumps(wanted), headers)[0] == 409
    elsewhere = cluster.admin("account", "create", fresh_name())["owner"]
    cluster.admin("key", "create", "--role", "read-only", "--name", user, "--owner", elsewhere)
    cluster.admin("key", "create", "--role", "read-only", "--name", key)
    assert error_of(iam.create_user, UserName=key) == (409, "EntityAlreadyExists")


def test_a_bucket_policy_follows_its_user(cluster, iam, person, s3, bucket):
    objects, who = f"arn:aws:s3:::{bucket}/*", {"AWS": person.made["Arn"]}
    for dead in (
        statement("s3:DeleteObject", f"arn:aws:s3:::{bucket}", "Deny", Principal=who),
        statement("s3:DeleteObject", objects, "Deny", Principal={"AWS": person.name}),
    ):
        assert error_of(s3.put_bucket_policy, Bucket=bucket, Policy=policy(dead)) == (400, "MalformedPolicy")
    document = policy(statement("s3:*", objects, Principal=who), statement("s3:DeleteObject", objects, "Deny", Principal=who))
    s3.put_bucket_policy(Bucket=bucket, Policy=document)
    iam.update_user(UserName=person.name, NewUserName=fresh_name())
    person.s3.put_object(Bucket=bucket, Key="a")
    assert error_of(person.s3.delete_object, Bucket=bucket, Key="a") == DENIED
    successor = Person(cluster, iam, person.name)
    assert error_of(successor.s3.put_object, Bucket=bucket, Key="a") == DENIED
    s3.put_bucket_policy(Bucket=bucket, Policy=document)
    successor.s3.put_object(Bucket=bucket, Key="a")
