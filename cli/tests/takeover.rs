//! The takeover's commands, on small volumes that MinIO wrote. compat-tests compare the store's answers with MinIO's.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]

use std::fs;
use std::io::Read as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

const KMS: &str = "MINIO_KMS_SECRET_KEY";
const KEY: &str = "test:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
const CONSENT: &str = "RINGFORT_TAKEOVER_CONSENT";

/// A folder with MinIO's drives, which are named by numbers from 0.
struct Machine {
    top: tempfile::TempDir,
    variables: Vec<(&'static str, String)>,
}

impl Machine {
    fn with(fixture: &str) -> Self {
        let top = tempfile::tempdir().unwrap();
        let archive = format!(
            "{}/../gateway/minio-volume/fixtures/{fixture}.tar.gz",
            env!("CARGO_MANIFEST_DIR")
        );
        let unpacked = Command::new("tar")
            .args(["xzf", &archive])
            .current_dir(&top)
            .status();
        assert!(unpacked.unwrap().success());
        Self {
            top,
            variables: Vec::new(),
        }
    }

    fn at(&self, path: &str) -> PathBuf {
        self.top.path().join(path)
    }

    fn set(&mut self, name: &'static str, value: &str) {
        self.variables.push((name, value.to_owned()));
    }

    /// Checks the exit code and a part of the output, and returns the consent code in it.
    #[track_caller]
    fn run(&self, line: &str, code: i32, says: &str) -> String {
        let output = Command::new(env!("CARGO_BIN_EXE_ringfort"))
            .args(line.split(' '))
            .current_dir(&self.top)
            .env("MINIO_ROOT_USER", "root-user")
            .env("MINIO_ROOT_PASSWORD", "root-secret")
            .env("XDG_STATE_HOME", env!("CARGO_TARGET_TMPDIR"))
            .env("RINGFORT_PARTITIONS", "4")
            .env("RINGFORT_DISK_RESERVE_MIB", "1")
            .envs(self.variables.clone())
            .output()
            .unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            output.status.code() == Some(code) && said.contains(says),
            "{}: {said}",
            output.status
        );
        let (_, rest) = said.rsplit_once(&format!("{CONSENT}=")).unwrap_or_default();
        rest.lines().next().unwrap_or_default().to_owned()
    }

    /// Writes as MinIO would: the key gets the body of another one of the same size.
    fn overwrite(&self, key: &str, metadata: &[u8]) {
        fs::create_dir_all(self.at(key)).unwrap();
        fs::write(self.at(key).join("xl.meta"), metadata).unwrap();
    }
}

#[test]
fn the_clean_up_leaves_the_store_and_a_marker() {
    let machine = Machine::with("single");
    machine.run("takeover run --dry-run 0", 0, "no obstacle");
    machine.run("takeover clean-up 0", 2, "no complete takeover");
    assert!(!machine.at("0/.ringfort").exists());
    for line in ["takeover run 0", "takeover clean-up 0"] {
        machine.run(line, 0, "");
        machine.run(line, 0, "");
    }
    // A kill can leave this.
    fs::write(machine.at("0/.minio.sys/pool.bin"), "").unwrap();
    machine.run("takeover clean-up 0", 0, "are deleted");
    let count = |path| machine.at(path).read_dir().unwrap().count();
    assert_eq!([count("0"), count("0/.minio.sys")], [2, 0]);
    machine.run("node rebuild-index --data 0", 0, "");
    machine.run("extract --disk 0 --to out --list", 0, "parts.txt");
}

#[test]
fn a_volume_that_has_changed_needs_consent() {
    let mut machine = Machine::with("single");
    machine.run("takeover run new --takeover-from 0", 0, "is complete");
    assert!(!machine.at("0/.ringfort").exists());
    machine.overwrite(
        "0/names/a_",
        &fs::read(machine.at("0/names/a0/xl.meta")).unwrap(),
    );
    machine.run("takeover clean-up new", 4, r#"These differ: ["names/"]"#);
    machine.set(CONSENT, &machine.run("takeover run new", 4, "have changed"));
    machine.run("takeover run new", 0, "is complete");

    fs::remove_dir_all(machine.at("0/.minio.sys/config/iam/users")).unwrap();
    machine.run("takeover run new", 4, "iam/users/alice");
    fs::remove_dir_all(machine.at("0")).unwrap();
    machine.run("takeover run new", 0, "");
}

#[test]
fn consent_to_the_stores_state_covers_the_clean_up_but_no_newer_object() {
    let mut machine = Machine::with("single");
    // The fixture's last write, which MinIO makes only after the takeover here.
    let newer = fs::read(machine.at("0/locked/key/xl.meta")).unwrap();
    fs::remove_dir_all(machine.at("0/locked/key")).unwrap();
    machine.run("takeover run 0", 0, "");
    machine.overwrite("0/locked/key", &newer);
    machine.set(CONSENT, &machine.run("takeover run 0", 4, "locked/"));
    for _ in 0..2 {
        machine.run("takeover clean-up 0", 4, "never had");
        assert!(machine.at("0/locked/key/xl.meta").exists() && !machine.at("0/names").exists());
    }
}

#[test]
fn a_record_and_a_consent_of_release_0_6_still_count() {
    let mut machine = Machine::with("single");
    machine.run("takeover run 0", 0, "");
    let path = machine.at("0/.ringfort/takeover.json");
    let read = || serde_json::from_slice::<serde_json::Value>(&fs::read(&path).unwrap()).unwrap();
    let (current, mut old) = (read(), read());
    old.as_object_mut().unwrap().remove("meanings").unwrap();
    fs::write(&path, old.to_string()).unwrap();
    machine.run("takeover run 0", 0, "is complete");
    assert_eq!(read(), current);

    fs::write(&path, old.to_string()).unwrap();
    fs::remove_dir_all(machine.at("0/.minio.sys/config/iam/users")).unwrap();
    machine.run("takeover run 0", 4, "only settings");
    machine.set(CONSENT, "7146f16a7044615f");
    machine.run("takeover run 0", 0, "is complete");
    // That release's question did not mention the clean-up.
    machine.set(
        CONSENT,
        &machine.run("takeover clean-up 0", 4, "only settings"),
    );
    machine.run("takeover clean-up 0", 0, "are deleted");
}

#[test]
fn the_clean_up_refuses_while_minio_runs() {
    let machine = Machine::with("single");
    machine.run("takeover run 0", 0, "");
    // The shell's command line is then like MinIO's. It says that it has started, and ends with its input.
    fs::write(machine.at("server"), "echo; read line").unwrap();
    fs::write(machine.at("variables"), "export MINIO_VOLUMES=\"{0...1}\"").unwrap();
    let absolute = machine.at("0").display().to_string();
    for (folder, variable, code, says) in [
        ("0", ("UNUSED", ""), 1, "MinIO still runs"),
        ("other", ("MINIO_VOLUMES", &absolute), 1, "MinIO still runs"),
        (
            "other",
            ("MINIO_CONFIG_ENV_FILE", "variables"),
            1,
            "MinIO still runs",
        ),
        ("other", ("UNUSED", "0"), 0, "are deleted"),
    ] {
        assert!(machine.at("0/names").exists());
        let mut minio = Command::new("sh")
            .args(["server", folder])
            .envs([variable])
            .current_dir(&machine.top)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        minio.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        machine.run("takeover clean-up 0", code, says);
        minio.wait().unwrap();
    }
}

#[test]
fn a_tiered_body_needs_no_room() {
    let mut machine = Machine::with("remote");
    machine.set(
        CONSENT,
        &machine.run("takeover run --dry-run 0", 4, "the tier COLD"),
    );
    // Only `replicated/marked` counts, with its marker.
    machine.run("takeover run --dry-run 0", 0, "versions=2 bytes=5");
}

/// A later release must take the same fingerprint, or its first start would ask for consent. Only a new fixture changes these.
#[test]
fn the_fingerprint_is_stable() {
    let machine = Machine::with("single");
    machine.run("takeover run 0", 0, "");
    let record = fs::read_to_string(machine.at("0/.ringfort/takeover.json")).unwrap();
    for hash in [
        "2199343759870840542",
        "10340693937320934822",
        r#"locked/.metadata.bin": 5213165586791860121"#,
        r#"config.json": 4680463602530379163"#,
        r#"policy.json": 17700351128096484377"#,
        r#"identity.json": 12816965296859590249"#,
        r#"history/": 11472477777073149029"#,
    ] {
        assert!(record.contains(hash), "{record}");
    }
}

#[test]
fn the_clean_up_keeps_what_the_store_lacks() {
    let mut machine = Machine::with("single");
    let other = fs::read(machine.at("0/names/a0/xl.meta")).unwrap();
    // The fixture's last write, which MinIO makes only after the takeover here.
    let newer = fs::read(machine.at("0/locked/key/xl.meta")).unwrap();
    fs::remove_dir_all(machine.at("0/locked/key")).unwrap();
    fs::write(machine.at("0/bodies/large/stray"), "theirs").unwrap();
    let code = machine.run("takeover run 0", 4, "large/stray");
    machine.run("server --check --data 0", 2, "contains MinIO's data");
    machine.run("takeover clean-up 0", 2, "no complete takeover");
    machine.set(CONSENT, &code);
    machine.run("takeover run 0", 0, "is complete");
    fs::write(machine.at("0/bodies/later.log"), "no write of MinIO").unwrap();
    machine.run("takeover clean-up 0", 4, "large/stray");
    assert!(!machine.at("0/bodies/large/xl.meta").exists());

    machine.overwrite("0/names/a_", &other);
    machine.overwrite("0/locked/key", &newer);
    machine.set(
        CONSENT,
        &machine.run("takeover clean-up 0", 4, ": 1 of MinIO's files"),
    );
    assert!(machine.at("0/names/a_/xl.meta").exists());
    machine.run("takeover clean-up 0", 4, "never had");
    assert!(!machine.at("0/names").exists());
    for kept in [
        "0/bodies/large/stray",
        "0/locked/key/xl.meta",
        "0/.minio.sys/format.json",
    ] {
        assert!(machine.at(kept).exists(), "{kept}");
    }
}

#[test]
fn the_clean_up_keeps_a_stray_file_whose_name_is_not_utf8() {
    use std::os::unix::ffi::OsStrExt as _;

    let mut machine = Machine::with("single");
    let stray = machine
        .at("0/names")
        .join(std::ffi::OsStr::from_bytes(b"caf\xe9"));
    fs::write(&stray, "theirs").unwrap();
    machine.set(CONSENT, &machine.run("takeover run 0", 4, "plain file"));
    machine.run("takeover run 0", 0, "");
    machine.run("takeover clean-up 0", 4, "never had");
    assert!(stray.exists());
}

#[test]
fn harmless_variables_do_not_stop_a_takeover() {
    let mut machine = Machine::with("single");
    machine.set("MINIO_POLICY_NAME", "for-a-script");
    machine.set("MINIO_CONFIG_ENV_FILE", "config.env");
    machine.set("MINIO_KMS_SECRET_KEY_FILE", "kms_master_key");
    machine.run("server --check 0", 0, "ignoring MINIO_KMS_SECRET_KEY_FILE");
    machine.set("MINIO_KMS_SECRET_KEY_FILE", "typo");
    machine.run("server --check 0", 2, "does not exist");
}

#[test]
fn no_store_is_created_while_a_variable_names_another_volume() {
    let mut machine = Machine::with("single");
    machine.set("MINIO_ENDPOINTS", "{0...1}");
    for line in ["server --check ./new", "server --check --data new"] {
        machine.run(line, 2, "MinIO's data is in 0");
    }
}

#[test]
fn minio_volumes_wins_over_the_arguments_but_moves_no_store() {
    for (variable, value) in [
        ("MINIO_VOLUMES", "0"),
        ("MINIO_CONFIG_ENV_FILE", "variables"),
    ] {
        let mut machine = Machine::with("single");
        fs::write(machine.at("variables"), "MINIO_VOLUMES=0").unwrap();
        machine.set(variable, value);
        machine.run("server --check --data new", 2, "MinIO's data is in 0");
        machine.run("takeover run ./existing --takeover-from 0", 0, "");
        machine.run("takeover run ./existing", 0, "is complete");
        assert!(!machine.at("0/.ringfort").exists());
        machine.run("takeover run ./new", 0, "is complete");
        assert!(machine.at("0/.ringfort").exists() && !machine.at("new").exists());
    }
    let mut machine = Machine::with("single");
    machine.set("MINIO_VOLUMES", "./empty");
    machine.run("takeover run 0", 0, "is complete");
    assert!(!machine.at("empty").exists());
}

#[test]
fn a_protection_that_is_lost_needs_consent_also_in_a_new_store_or_later() {
    let mut machine = Machine::with("single");
    machine.run("server --check new{1...3}", 0, "are valid");
    machine.run(
        "server --check new{1...2}",
        4,
        "With 1 disk lost, it loses objects",
    );
    machine.set("MINIO_RIDDLE", "hidden-value");
    machine.run("server --check --data new", 0, "ignoring MINIO_RIDDLE");
    machine.run("server --check ./new", 4, "MINIO_RIDDLE has no effect");

    machine.set("MINIO_API_ROOT_ACCESS", "off");
    machine.set(CONSENT, &machine.run("takeover run 0", 4, "root key"));
    machine.run("takeover run 0", 0, "is complete");
    machine.set(CONSENT, "");
    machine.run("server --check 0", 0, "are valid");
    machine.set("MINIO_POLICY_PLUGIN_URL", "http://127.0.0.1:1");
    machine.run("server --check 0", 4, "asks no plugin");
}

#[test]
fn a_damaged_store_prevents_the_clean_up() {
    use std::os::unix::fs::FileExt as _;

    let machine = Machine::with("single");
    machine.run("takeover run 0", 0, "");
    let files = machine
        .at("0/.ringfort/disk1")
        .read_dir()
        .unwrap()
        .flatten();
    // Damaging every large chunk hits the live ones too. docs/internals/formats.md describes a record's head.
    let is_large_chunk = |head: &[u8]| {
        head.starts_with(b"RFr1\x03") && u32::from_le_bytes(head[20..24].try_into().unwrap()) > 8192
    };
    let mut damaged = 0;
    for segment in files.filter(|it| it.file_name().to_string_lossy().starts_with("segment-")) {
        let bytes = fs::read(segment.path()).unwrap();
        for (_, index) in bytes.chunks(64).zip(0..).filter(|it| is_large_chunk(it.0)) {
            let file = fs::OpenOptions::new().write(true).open(segment.path());
            file.unwrap()
                .write_all_at(&[0; 16], index * 64 + 4096)
                .unwrap();
            damaged += 1;
        }
    }
    assert!(damaged > 0);
    machine.run("takeover clean-up 0", 1, "cannot read all its objects");
    assert!(machine.at("0/bodies/large/xl.meta").exists());
}

#[test]
fn a_set_keeps_its_code_and_its_key() {
    let mut machine = Machine::with("set");
    machine.run("takeover run {0...3}", 2, KMS);
    machine.set(KMS, KEY);
    let numbers = "with 2 of its 4 drives lost. This store serves with at most 1 disk lost";
    machine.set(CONSENT, &machine.run("takeover run {0...3}", 4, numbers));
    machine.run("takeover run {0...3}", 0, "must stay set");
    // The first consent does not cover the clean-up.
    machine.run("takeover clean-up {0...3}", 4, numbers);
    assert!(machine.at("0/sealed").exists());
    let made = fs::read_to_string(machine.at("0/.ringfort/server.json")).unwrap();
    assert!(
        made.replace(char::is_whitespace, "")
            .contains(r#""code":[2,2]"#),
        "{made}"
    );
    machine.run("extract --disk {0...3} --to with --bucket sealed", 0, "");

    machine.set(KMS, "");
    machine.run("server --check {0...3}", 2, "missing or has changed");
    machine.run("extract --disk {0...3} --to without --bucket sealed", 1, "");
    fs::write(machine.at("kit"), "# no keys\n").unwrap();
    machine.run(
        "extract --disk {0...3} --to none --kms-key-file kit",
        2,
        KMS,
    );
}

#[test]
fn a_key_that_comes_later_is_no_master_key() {
    let mut machine = Machine::with("single");
    machine.run("takeover run 0", 0, "");
    machine.set(KMS, KEY);
    machine.run("server --check 0", 0, "ignoring MINIO_KMS_SECRET_KEY");
    machine.set("MINIO_ROOT_USER", "another");
    machine.run("server --check 0", 2, "set it to `root-user`");
}

#[test]
fn absent_drives_and_wider_rights_need_consent_before_a_store_exists() {
    let mut machine = Machine::with("set");
    machine.set(KMS, KEY);
    machine.run("takeover run 0 1 2 unmounted", 4, "drives are absent");
    machine.set("MINIO_API_ROOT_ACCESS", "off");
    machine.run("takeover run {0...3}", 4, "the root key will work");
    assert!(!machine.at("0/.ringfort").exists());
}

#[test]
fn no_new_store_is_silently_empty() {
    let machine = Machine::with("single");
    machine.run("server --check 0/names", 0, "the new store is empty");
    machine.run(
        "server --check new --takeover-from typo",
        2,
        "mount the right volume",
    );
    fs::create_dir(machine.at("0/.rustfs.sys")).unwrap();
    machine.run("server --check 0", 2, "RustFS");
}
