"""Requests that change users, groups, roles, policies and access keys."""

import json

from .requests import Scene, ask, policy, works


def change_identity(scene: Scene, bucket: str, key: str) -> None:
    iam, cli, name = scene.leader.iam, scene.leader.cli, scene.pick("ann", "bob")
    user = {"UserName": name}
    document = policy({"Effect": scene.pick("Allow", "Allow", "Deny"), "Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}*"})
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": f"arn:aws:iam::root:user/{name}"}})
    if works(iam.create_user, **user):
        made = iam.create_access_key(**user)["AccessKey"]
        scene.secrets.append((made["AccessKeyId"], made["SecretAccessKey"]))
    ask(iam.create_group, GroupName="staff")
    ask(iam.create_policy, PolicyName="managed", PolicyDocument=document)
    managed = {"PolicyArn": iam.list_policies(Scope="Local")["Policies"][0]["Arn"]}
    key_id = scene.pick(*scene.secrets[1:])[0]

    changes = {
        "own policy": lambda: iam.put_user_policy(PolicyName="own", PolicyDocument=document, **user),
        "rotation": lambda: rotate(scene, key_id),
        "joins": lambda: iam.add_user_to_group(GroupName="staff", **user),
        "leaves": lambda: iam.remove_user_from_group(GroupName="staff", **user),
        "group's policy": lambda: iam.attach_group_policy(GroupName="staff", **managed),
        "user's policy": lambda: iam.attach_user_policy(**managed, **user),
        "policy's version": lambda: iam.create_policy_version(PolicyDocument=document, SetAsDefault=True, **managed),
        "new name": lambda: iam.update_user(NewUserName=scene.fresh("renamed"), **user),
        "tag": lambda: iam.tag_user(Tags=[{"Key": "k", "Value": scene.fresh("v")}], **user),
        "new role": lambda: iam.create_role(RoleName="role", AssumeRolePolicyDocument=trust),
        "no role": lambda: iam.delete_role(RoleName="role"),
        "user's status": lambda: cli(f"user {scene.pick('disable', 'enable')} {name}"),
        "key's status": lambda: cli(f"key {scene.pick('disable', 'enable', 'delete')} {key_id}"),
    }
    what, change = scene.pick(*changes.items())
    print(" ", name, what)
    change()


def rotate(scene: Scene, key_id: str) -> None:
    if (done := scene.leader.cli(f"key rotate {key_id} --json")).is_ok:
        scene.secrets.append((key_id, json.loads(done.out)["secret_key"]))
