"""After a takeover, MinIO's own `mc` reads and edits MinIO's policies, and they reach no further than they did."""

import json
import os
import subprocess

import pytest
from botocore import UNSIGNED
from harness.clients import error_of, s3_client
from harness.cluster import Keys
from harness.minio_volume import Volume
from harness.peers import program
from harness.process import PATIENCE
from harness.store import Store

SECRET = "a-users-secret"
DENIED = (403, "AccessDenied")


def document(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def statement(effect, actions, resource, **more):
    return {"Effect": effect, "Action": [f"s3:{it}" for it in actions.split()], "Resource": [f"arn:aws:s3:::{resource}"], **more}


def mc(volume, line, key=None):
    """Runs the real `mc` as root, or with this key."""
    if key:
        volume.env["MC_HOST_other"] = f"http://{key}:{SECRET}@{volume.address}"
    return volume.mc(*line.split())


def add_user(volume, name, policy):
    mc(volume, f"admin user add peer {name} {SECRET}")
    mc(volume, f"admin policy attach peer {policy} --user {name}")


@pytest.fixture
def volume(tmp_path):
    return Volume(tmp_path, has_kms=False)


@pytest.mark.parametrize("has_text", [True, False])
@pytest.mark.parametrize("grants", [["download one"], ["public one"], ["download one/a", "upload one/b"]], ids=str)
def test_mc_shows_and_revokes_a_grant(volume, grants, has_text):
    stranger = volume.client(signature_version=UNSIGNED)
    with volume.on_minio(program("minio")):
        volume.s3.create_bucket(Bucket="one")
        volume.s3.put_object(Bucket="one", Key="a")
        for grant in grants:
            mc(volume, "anonymous set {} peer/{}".format(*grant.split()))
        shown = sorted(mc(volume, "anonymous list peer/one").splitlines())

    with volume.serving():
        if not has_text:
            # Release 0.6.0 stored only the translation, which AWS's clients get.
            translation = volume.s3.get_bucket_policy(Bucket="one")["Policy"]
            volume.s3.delete_bucket_policy(Bucket="one")
            volume.s3.put_bucket_policy(Bucket="one", Policy=translation)
        assert sorted(mc(volume, "anonymous list peer/one").splitlines()) == shown
        for grant in grants[::-1]:
            stranger.head_object(Bucket="one", Key="a")
            mc(volume, f"anonymous set none peer/{grant.split()[1]}")
        assert error_of(stranger.get_object, Bucket="one", Key="a") == DENIED
        assert error_of(stranger.put_object, Bucket="one", Key="b") == DENIED
        assert error_of(stranger.list_object_versions, Bucket="one", Prefix="a") == DENIED


def test_a_policy_from_mc_concerns_only_strangers(volume):
    text = document(statement("Allow", "GetObject", "one/*", Principal="*"), statement("Deny", "GetObject", "one/secret", Principal="*"))
    (volume.folder / "policy.json").write_text(text)
    stranger = volume.client(signature_version=UNSIGNED)
    with volume.serving():
        volume.s3.create_bucket(Bucket="one")
        for key in ("open", "secret"):
            volume.s3.put_object(Bucket="one", Key=key)
        add_user(volume, "writer", "writeonly")
        mc(volume, "anonymous set-json policy.json peer/one")
        assert json.loads(mc(volume, "anonymous get-json peer/one")) == json.loads(text)
        stranger.head_object(Bucket="one", Key="open")
        volume.s3.head_object(Bucket="one", Key="secret")
        assert error_of(stranger.get_object, Bucket="one", Key="secret", VersionId="null") == DENIED
        assert error_of(volume.client("writer", SECRET).get_object, Bucket="one", Key="open") == DENIED


def test_a_pair_shows_nothing_that_minio_would_have_erased(volume, tmp_path, request):
    with volume.on_minio(program("minio")):
        mc(volume, "mb peer/plain")
        mc(volume, "mb --with-versioning peer/versioned")
        ids = {}
        for bucket in ("plain", "versioned"):
            volume.s3.put_object(Bucket=bucket, Key="kept", Body=b"kept")
            ids[bucket] = volume.s3.put_object(Bucket=bucket, Key="gone").get("VersionId", "null")
            mc(volume, f"anonymous set download peer/{bucket}")
        add_user(volume, "reader", "readonly")

    (tmp_path / "follower").mkdir()
    follower = Store(tmp_path / "follower", more=("--leading-slash", "drop"))
    request.addfinalizer(follower.process.kill)
    with volume.serving():

        def ringfort(*words):
            at = ("--data", volume.drives[0] / ".ringfort", "--admin-endpoint", f"http://{volume.admin}")
            subprocess.run([os.environ["RINGFORT_BIN"], *words, *at], timeout=120 * PATIENCE, check=True)

        consent = ("--peer-data", follower.start().data, "--peer-admin-endpoint", f"http://{follower.admin}")
        ringfort("site", "create", f"http://{follower.endpoint}", "--own-url", volume.endpoint, *consent)
        ringfort("site", "sync")
        for bucket in ids:
            volume.s3.delete_object(Bucket=bucket, Key="gone")
            # Set-up scripts run at every start.
            mc(volume, f"anonymous set download peer/{bucket}")
        ringfort("site", "sync")
        ringfort("replication", "show", "--wait")

        for endpoint in (volume.endpoint, f"http://{follower.endpoint}"):
            keys = Keys("reader", SECRET)
            stranger, reader = s3_client(endpoint, keys, signature_version=UNSIGNED), s3_client(endpoint, keys)
            for s3 in (stranger, reader):
                assert error_of(s3.get_object, Bucket="plain", Key="gone", VersionId="null") == DENIED
                s3.head_object(Bucket="plain", Key="kept", VersionId="null")
                s3.head_object(Bucket="versioned", Key="gone", VersionId=ids["versioned"])
            assert error_of(stranger.list_object_versions, Bucket="plain") == DENIED
            assert stranger.list_object_versions(Bucket="versioned")["DeleteMarkers"]
        volume.s3.head_object(Bucket="plain", Key="gone", VersionId="null")
        mc(volume, "cp other/plain/kept copy", "reader")


def test_administrators_keys_and_quotas_stay_in_mcs_hands(volume):
    own = document(statement("Allow", "GetObject", "one/*"))
    (volume.folder / "own.json").write_text(own)

    def seen():
        info = json.loads(mc(volume, "admin user svcacct info --json peer named"))
        roots = [json.loads(it)["accessKey"] for it in mc(volume, f"admin user svcacct ls --json peer {volume.access_key}").splitlines()]
        return info["name"], info["description"], info["policy"], roots

    with volume.on_minio(program("minio")):
        mc(volume, "mb peer/one")
        mc(volume, "quota set peer/one --size 1MiB")
        add_user(volume, "second", "consoleAdmin")
        add_user(volume, "app", "readwrite")
        mc(volume, f"admin user svcacct add peer {volume.access_key} --access-key deploy --secret-key {SECRET}")
        mc(volume, "admin user svcacct add peer app --access-key named --name backup --description nightly --policy own.json")
        before = seen()

    with volume.serving():
        assert seen() == before
        for key in ("second", "deploy"):
            mc(volume, f"admin user add other by-{key} {SECRET}", key)
            mc(volume, f"admin policy attach other readonly --user by-{key}", key)
        mc(volume, "admin user svcacct add other app", "app")
        with pytest.raises(AssertionError, match="Access Denied"):
            mc(volume, "admin user list other", "app")
        assert error_of(volume.s3.put_object, Bucket="one", Key="large", Body=bytes(2 << 20))[1] == "QuotaExceeded"
        mc(volume, "quota set other/one --size 1GiB", "second")
        volume.s3.put_object(Bucket="one", Key="large", Body=bytes(2 << 20))


@pytest.mark.parametrize("is_silo", [False, True])
def test_silos_reading_is_reported_and_offered(volume, is_silo):
    (volume.folder / "hides.json").write_text(document(statement("Allow", "DeleteObject", "one/*")))
    with volume.on_minio(program("minio")):
        mc(volume, "mb --with-versioning peer/one")
        version = {"Bucket": "one", "Key": "a", "VersionId": volume.s3.put_object(Bucket="one", Key="a")["VersionId"]}
        mc(volume, "admin policy create peer hides hides.json")
        add_user(volume, "app", "hides")

    with volume.serving(RINGFORT_TAKEOVER_SILO=str(is_silo).lower()) as process:
        notes = [it for it in process.log_path.read_text().splitlines() if "RINGFORT_TAKEOVER_SILO" in it]
        assert ["policy hides" in it for it in notes] == ([] if is_silo else [True])
        mc(volume, "admin policy create peer hides hides.json")
        app = volume.client("app", SECRET)
        app.delete_object(Bucket="one", Key="a")
        if is_silo:
            assert error_of(app.delete_object, **version) == DENIED
        else:
            app.delete_object(**version)
