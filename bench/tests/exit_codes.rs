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
