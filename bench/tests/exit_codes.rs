//! The load generator as a program. This test also makes `cargo test` build it for `compat-tests`.

use std::process::Command;

#[test]
fn a_wrong_option_is_exit_code_2_with_a_reason() {
    let done = Command::new(env!("CARGO_BIN_EXE_ringfort-bench"))
        .args(["--access-key=a", "--secret-key=s", "--concurrency=0"])
        .output()
        .unwrap();
    assert_eq!(done.status.code(), Some(2));
    assert_eq!(done.stderr, b"--concurrency must be at least 1\n");
}

#[test]
fn a_failed_start_names_the_option_to_check() {
    for (wrong, advice) in [
        (
            ["--endpoint=http://127.0.0.1:0/path", "--keep"],
            "http://HOST:PORT",
        ),
        (
            ["--endpoint=http://127.0.0.1:0", "--keep"],
            "check --endpoint",
        ),
        (
            ["--endpoint=http://127.0.0.1:0", "--pids=0"],
            "check --pids",
        ),
    ] {
        let done = Command::new(env!("CARGO_BIN_EXE_ringfort-bench"))
            .args(["--access-key=a", "--secret-key=s"])
            .args(wrong)
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&done.stderr);
        assert!(
            done.status.code() == Some(1) && said.contains(advice),
            "{said}"
        );
    }
}
