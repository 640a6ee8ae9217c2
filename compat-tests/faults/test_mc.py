"""Each `mc` command that writes a setting or an identity runs twice against a real MinIO and against Ringfort.

Exit codes, what is read back and the resulting access must agree. docs/reference/minio.md lists the commands in DIFFERENCES.
"""

import json
import re
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore import UNSIGNED
from botocore.exceptions import ClientError
from harness import peers
from harness.clients import s3_client
from harness.cluster import Keys
from harness.store import Store

SECRET, NEW_SECRET = "first-secret", "second-secret"


def policy(*statements):
    return {"Version": "2012-10-17", "Statement": list(statements)}


def rule(effect, action, resource=None, **more):
    return {"Effect": effect, "Action": action, **({"Resource": f"arn:aws:s3:::{resource}"} if resource else {}), **more}


FILES = {
    "docs.json": policy(rule("Allow", "s3:*", "docs/*")),
    "read-docs.json": policy(rule("Allow", "s3:GetObject", "docs/*", Condition={"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}})),
    "top.json": policy(rule("Allow", "s3:ListBucket", "docs", Condition={"StringEquals": {"s3:delimiter": "/"}})),
    "all.json": policy(rule("Allow", "s3:*", "*")),
    "no-delete.json": policy(rule("Deny", "s3:DeleteObject", "*", Sid="Keep")),
    "no-keys.json": policy(rule("Deny", "admin:CreateServiceAccount")),
    "add-users.json": policy(rule("Allow", ["admin:CreateUser", "admin:ListUsers"])),
    "misspelt.json": policy(rule("Deny", "s3:DeleteObjekt", "*")),
    "no-resource.json": policy(rule("Allow", "s3:GetObject")),
    "no-version.json": {"Statement": [rule("Allow", "s3:*", "*")]},
    "public.json": policy(rule("Allow", "s3:GetObject", "docs/*", Principal={"AWS": ["*"]})),
    "rules.json": {"Rules": [{"ID": "imported", "Status": "Enabled", "Expiration": {"Days": 7}}]},
}

# The alias `root` has the first key, and any other the key of its name. `access` compares what these keys may do, and `show` what a
# command prints.
USERS = f"""
    admin user add root ann {SECRET}
    admin user add root bob {SECRET}
    admin user add root ann@example.com {SECRET}
    admin user add root cy short
    admin user add root ROOT {SECRET}
    access ann bob ann@example.com
    admin policy attach root readwrite --user ann
    admin policy attach root writeonly --user bob
    admin policy attach root readonly diagnostics --user ann@example.com
    admin policy attach root missing --user ann
    admin policy attach root readonly --user missing
    access ann bob ann@example.com
    show admin user ls root
    show admin user info root ann
    show admin user info ann ann
    show admin user info ann bob
    show admin user info root missing
    show admin user policy root bob
    admin user add ann eve {SECRET}
    admin policy attach ann consoleAdmin --user ann
    admin user disable root ann
    show admin user info root ann
    access ann
    admin user enable root ann
    access ann
    admin user disable root missing
    admin user add root bob {NEW_SECRET}
    access bob bob:{NEW_SECRET}
    admin policy detach root readwrite --user ann
    access ann
    admin user rm root bob
    access bob:{NEW_SECRET}
    admin user add root bob {SECRET}
    access bob
    admin policy attach root consoleAdmin --user bob
    admin user add bob eve {SECRET}
    admin policy attach bob readonly --user eve
    admin user rm bob bob
    admin user disable bob bob
    access bob eve
    admin policy create root add-users add-users.json
    admin policy attach root add-users --user ann
    admin user add ann fay {SECRET}
    admin user rm ann fay
    admin policy attach ann readwrite --user fay
    admin info root
    admin user add root Ann {SECRET}
    access ann
    admin policy detach root consoleAdmin --user bob
    admin policy attach root readonly --user bob
    admin user add bob bob {NEW_SECRET}
    access bob bob:{NEW_SECRET}
"""

GROUPS_AND_POLICIES = f"""
    admin user add root ann {SECRET}
    admin user add root bob {SECRET}
    admin policy create root docs docs.json
    admin policy create root no-delete no-delete.json
    admin policy create root bad misspelt.json
    admin policy create root bad no-resource.json
    admin policy create root bad no-version.json
    admin policy create root a,b docs.json
    show admin policy ls root
    show admin policy info root docs
    show admin policy info root no-delete
    show admin policy info root readonly
    show admin policy info root readwrite
    show admin policy info root writeonly
    show admin policy info root diagnostics
    show admin policy info root consoleAdmin
    show admin policy info root missing
    admin group add root team ann bob
    admin group add root other missing
    admin policy attach root docs --group team
    admin policy attach root docs --group missing
    admin policy attach root no-delete writeonly --user bob
    access ann bob
    show admin group ls root
    show admin group info root team
    show admin user info root bob
    show admin policy entities root
    show admin policy entities root --user bob --user ann
    show admin policy entities root --group team --policy no-delete
    admin policy create root docs read-docs.json
    show admin policy info root docs
    access ann bob
    admin policy rm root docs
    admin group disable root team
    show admin group info root team
    access ann bob
    admin group enable root team
    admin group rm root team
    admin group rm root team bob
    access ann bob
    admin policy detach root docs --group team
    admin group rm root team ann
    admin group rm root team
    admin policy rm root docs
    admin policy rm root readonly
    access ann bob
    admin policy create root "team: top földer" top.json
    admin policy create root " edge" top.json
    admin policy attach root "team: top földer" --user ann
    show admin user info root ann
    show admin policy info root "team: top földer"
    access ann
    admin policy detach root "team: top földer" --user ann
    admin policy rm root "team: top földer"
"""

SERVICE_ACCOUNTS = f"""
    admin user add root ann {SECRET}
    admin policy create root docs docs.json
    admin policy attach root docs --user ann
    admin user svcacct add root ann --access-key same --secret-key {SECRET} --name app --description "An app"
    admin user svcacct add root ann --access-key wider --secret-key {SECRET} --policy all.json
    admin user svcacct add root ann --access-key narrow --secret-key {SECRET} --policy read-docs.json
    admin user svcacct add root ann --access-key ann --secret-key {NEW_SECRET}
    admin user svcacct add root ann --access-key past --secret-key {SECRET} --expiry 2020-01-01
    admin user svcacct add root missing
    admin user svcacct add root ROOT --access-key roots --secret-key {SECRET}
    admin user svcacct add root ROOT --access-key roots-narrow --secret-key {SECRET} --policy docs.json
    admin user svcacct add ann ann --access-key own --secret-key {SECRET}
    admin user svcacct add ann ROOT
    admin user add root same {NEW_SECRET}
    admin user add roots bob {SECRET}
    admin user add roots-narrow eve {SECRET}
    admin accesskey create root ann --access-key brief --secret-key {SECRET} --expiry-duration 24h
    access same wider narrow roots roots-narrow own brief
    show admin user svcacct info root same
    show admin user svcacct info root narrow
    show admin user svcacct info root narrow --policy
    show admin user svcacct info root missing
    show admin user svcacct ls root ann
    show admin user svcacct ls root ROOT
    show admin accesskey ls root ann
    show admin accesskey ls root --all --svcacc-only
    show admin accesskey ls ann
    admin user svcacct disable root same
    admin accesskey disable root own
    access same own
    admin user disable root ann
    access wider
    admin user enable root ann
    access same wider
    admin user svcacct enable root same
    admin accesskey enable root own
    admin user svcacct edit root wider --policy read-docs.json
    admin accesskey edit root own --secret-key {NEW_SECRET} --name renamed
    access same wider own own:{NEW_SECRET}
    admin user svcacct rm ann own
    admin user svcacct rm ann roots
    admin user svcacct rm root ann
    admin accesskey rm root roots
    admin user svcacct add narrow ann --access-key escaped --secret-key {SECRET}
    admin policy create root no-keys no-keys.json
    admin policy attach root no-keys --user ann
    admin user svcacct add ann ann
    access ann own:{NEW_SECRET} roots
    admin user rm root ann
    access same wider
"""

SETTINGS = """
    mb --ignore-existing root/made
    mb root/twice
    mb --ignore-existing --with-versioning root/versions
    mb --ignore-existing --with-lock root/locked
    quota set root/made --size 1GiB
    show quota info root/made
    quota clear root/made
    show quota info root/made
    quota set root/missing --size 1GiB
    anonymous set download root/docs
    access anonymous
    anonymous set upload root/docs
    access anonymous
    anonymous set public root/docs
    access anonymous
    show anonymous get root/docs
    anonymous set none root/docs
    anonymous set download root/docs/fi
    access anonymous
    anonymous set-json public.json root/docs
    access anonymous
    anonymous set private root/docs
    access anonymous
    version enable root/made
    version suspend root/made
    show version info root/made
    version enable root/made --excluded-prefixes tmp/
    version enable root/made --exclude-folders
    tag set root/made "a=b&c=d"
    show tag list root/made
    tag remove root/made
    tag set root/docs/file a=b
    tag remove root/docs/file
    encrypt set sse-s3 root/made
    encrypt clear root/made
    retention set --default governance 30d root/locked
    retention set --default compliance 1y root/locked
    retention clear --default root/locked
    retention set --default governance 30d root/docs
    cp docs.json root/locked/file
    retention set governance 1d root/locked/file
    retention clear root/locked/file
    legalhold set root/locked/file
    legalhold clear root/locked/file
    ilm rule add root/versions --expire-days 30
    ilm rule add root/versions --expire-days 30 --prefix logs/
    ilm rule add root/versions --expire-days 30 --tags a=b
    ilm rule add root/versions --expire-days 30 --tags "a=b&c=d" --prefix logs/
    ilm rule add root/versions --expire-days 30 --size-gt 1MiB
    ilm rule add root/versions --expire-days 30 --size-gt 1MiB --size-lt 2MiB
    ilm rule add root/versions --expire-days 0
    ilm rule add root/versions --expire-delete-marker
    ilm rule add root/versions --expire-delete-marker --expire-days 30
    ilm rule add root/versions --expire-delete-marker --noncurrent-expire-days 7
    ilm rule add root/versions --expire-delete-marker --size-gt 1MiB
    ilm rule add root/versions --noncurrent-expire-days 7
    ilm rule add root/versions --noncurrent-expire-days 7 --noncurrent-expire-newer 2
    ilm rule add root/versions --noncurrent-expire-newer 2
    ilm rule add root/versions --expire-days 30 --expire-all-object-versions
    ilm rule rm root/versions --all --force
    ilm rule import root/versions < rules.json
    ilm rule edit root/versions --id imported --expire-days 9
    ilm rule edit root/versions --id imported --disable
    show ilm rule export root/versions
    ilm rule rm root/versions --id imported
    rb --force root/made
"""

# The exit codes of both runs: MinIO's, and Ringfort's.
DIFFERENCES = {
    f"admin user add root Ann {SECRET}": ([0, 0], [1, 1]),
    "ilm rule add root/versions --expire-delete-marker --size-gt 1MiB": ([0, 0], [1, 1]),
    "admin user svcacct rm root ann": ([0, 0], [1, 1]),
    f"admin user svcacct add narrow ann --access-key escaped --secret-key {SECRET}": ([0, 1], [1, 1]),
    "mb root/twice": ([0, 1], [0, 0]),
    "version enable root/made --excluded-prefixes tmp/": ([0, 0], [1, 1]),
    "version enable root/made --exclude-folders": ([0, 0], [1, 1]),
    "ilm rule add root/versions --expire-days 30 --expire-all-object-versions": ([0, 0], [1, 1]),
}


class Side:
    """One of the two stores."""

    def __init__(self, folder, address, root):
        self.folder, self.address, self.root = folder, address, root
        folder.mkdir()
        for name, document in FILES.items():
            (folder / name).write_text(json.dumps(document))
        s3 = self.s3(root)
        for bucket in ("docs", "other"):
            s3.create_bucket(Bucket=bucket)
            s3.put_object(Bucket=bucket, Key="file", Body=b"text")

    def s3(self, keys, **config):
        return s3_client(f"http://{self.address}", keys, **config)

    def mc(self, line):
        line, _, source = line.partition(" < ")
        words = shlex.split(line.replace("ROOT", self.root.access_key))
        aliases = {name: Keys(name, SECRET) for name in ("ann", "bob", "narrow", "roots", "roots-narrow")} | {"root": self.root}
        env = {f"MC_HOST_{name}": f"http://{it.access_key}:{it.secret_key}@{self.address}" for name, it in aliases.items()}
        return subprocess.run(
            [peers.program("mc"), "--json", *words],
            env=env | {"HOME": str(self.folder)},
            cwd=self.folder,
            input=(self.folder / source).read_text() if source else "",
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )

    def step(self, line):
        verb, _, rest = line.partition(" ")
        if verb == "access":
            return {name: self.access(*name.split(":")) for name in rest.split()}
        if verb == "show":
            done = self.mc(rest)
            text = done.stdout.replace(self.root.access_key, "ROOT").replace(self.address, "HOST")
            return comparable([json.loads(it) for it in re.split(r"(?m)^(?=\{)", text) if it]) if done.returncode == 0 else done.returncode
        return [self.mc(line).returncode for _ in range(2)]

    def access(self, name, secret=SECRET):
        """The requests that succeed."""
        s3 = self.s3(Keys(name, secret), **({"signature_version": UNSIGNED} if name == "anonymous" else {}))

        def abort(**named):
            s3.abort_multipart_upload(**named, UploadId=s3.create_multipart_upload(**named)["UploadId"])

        requests = {
            "get": lambda bucket: s3.get_object(Bucket=bucket, Key="file")["Body"].read(),
            "put": lambda bucket: s3.put_object(Bucket=bucket, Key="new", Body=b""),
            "delete": lambda bucket: s3.delete_object(Bucket=bucket, Key="new"),
            "list": lambda bucket: s3.list_objects_v2(Bucket=bucket),
            "configure": lambda bucket: s3.delete_bucket_tagging(Bucket=bucket),
        }
        # Anonymous multipart uploads are always denied here.
        if name != "anonymous":
            requests["abort"] = lambda bucket: abort(Bucket=bucket, Key="parts")
        allowed = []
        for bucket in ("docs", "other"):
            for kind, request in requests.items():
                try:
                    request(bucket)
                    allowed.append(f"{kind} {bucket}")
                except ClientError as error:
                    assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
        try:
            allowed += [f"see {it['Name']}" for it in s3.list_buckets()["Buckets"]]
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
        return allowed


def comparable(value):
    """Without times and the order of sets."""
    if isinstance(value, list):
        return sorted(map(comparable, value), key=json.dumps)
    if isinstance(value, dict):
        times = ("CreateDate", "UpdateDate", "updatedAt", "timestamp", "expiration")
        return {name: comparable(it) for name, it in sorted(value.items()) if name not in times and it}
    return value


def includes(here, there):
    """Ringfort may fill in fields that MinIO leaves empty."""
    if isinstance(here, dict) and isinstance(there, dict):
        return all(includes(here.get(name), it) for name, it in there.items())
    if isinstance(here, list) and isinstance(there, list):
        return len(here) == len(there) and all(any(includes(own, it) for own in here) for it in there)
    return here == there


@pytest.mark.parametrize("script", ["USERS", "GROUPS_AND_POLICIES", "SERVICE_ACCOUNTS", "SETTINGS"])
def test_mc_does_the_same_to_both_stores(script, tmp_path, request):
    store = Store(tmp_path)
    request.addfinalizer(store.process.kill)
    unexpected = []
    with peers.minio(tmp_path / "minio") as minio, ThreadPoolExecutor() as threads:
        sides = [
            Side(tmp_path / "there", minio.address, Keys(minio.access_key, minio.secret_key)),
            Side(tmp_path / "here", store.start().endpoint, store.keys()),
        ]
        for line in map(str.strip, globals()[script].strip().splitlines()):
            there, here = (it.result() for it in [threads.submit(side.step, line) for side in sides])
            print(line, "->", there, "" if here == there else f"but here {here}", flush=True)
            agrees = includes(here, there) if line.startswith("show") else (there, here) == DIFFERENCES.get(line, (there, there))
            if not agrees:
                unexpected.append(f"{line}\n  MinIO:    {there}\n  Ringfort: {here}")
    assert not unexpected, "\n".join(unexpected)
