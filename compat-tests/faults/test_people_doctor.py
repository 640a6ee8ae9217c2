"""`doctor` and `user test` find the people of a store, even in a process that lacks their settings."""

from harness.directory import running, sign_in
from harness.people import serving
from harness.process import wait_until


def test_a_process_without_the_settings_reports_missing_people(tmp_path):
    with running("slapd", tmp_path) as directory, serving(tmp_path / "store", [*directory.flags(), "--people-account=firm"]) as store:

        def codes():
            return [it["code"] for it in store.ringfort("doctor", codes=(0, 1))["findings"]]

        ann = directory.add_person("ann")
        staff = directory.add_group("staff", ann)
        store.ringfort("account", "create", "firm")
        store.ringfort("group", "create", "staff", "--account", "firm")
        store.ringfort("group", "add-user", "staff", "--link", f"ldap:{staff}", "--account", "firm")
        sign_in(f"http://{store.endpoint}", "ann")
        assert "people-missing" not in codes()
        directory.remove(ann)
        wait_until(lambda: "people-missing" in codes(), "the finding", 60, 0.5)

        store.stop()
        store.process.restart_argv = [it for it in store.process.argv if not it.startswith(("--ldap-", "--people-"))]
        store.start()
        assert "people-missing" in codes()
        test = store.ringfort("user", "test", "ann", codes=(1,))
        assert (test["account"], test["user"], "--ldap-url" in test["problems"][0]) == ("firm", "ann", True)
