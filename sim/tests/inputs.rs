//! Commands reject a file that is too large to hold in memory.
#![expect(clippy::disallowed_methods, reason = "the command reads files")]

use std::process::Command;

#[test]
fn an_oversized_file_is_rejected_with_its_limit() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    file.as_file().set_len((256 << 20) + 1).expect("a sparse file");
    for (command, limit) in [
        ("replay", "64 MiB"),
        ("shrink", "64 MiB"),
        ("check-history", "256 MiB"),
        ("experiment", "64 KiB"),
    ] {
        let mut program = Command::new(env!("CARGO_BIN_EXE_holdfast-sim"));
        let output = program.arg(command).arg(file.path()).output().expect("it starts");
        assert_eq!(output.status.code(), Some(2), "{command}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(limit), "{command}");
    }
}

#[test]
fn a_file_in_another_encoding_keeps_its_released_exit_status() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::io::Write::write_all(&mut file.as_file(), b"caf\xe9").expect("it is written");
    for (command, status) in [("replay", 3), ("check-history", 3), ("experiment", 2)] {
        let mut program = Command::new(env!("CARGO_BIN_EXE_holdfast-sim"));
        let output = program.arg(command).arg(file.path()).output().expect("it starts");
        assert_eq!(output.status.code(), Some(status), "{command}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("UTF-8"), "{command}");
    }
}

#[test]
fn a_file_with_a_byte_order_mark_gives_the_same_result() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let run = |command: &str, bytes: &[u8]| {
        std::fs::write(file.path(), bytes).expect("it is written");
        let mut program = Command::new(env!("CARGO_BIN_EXE_holdfast-sim"));
        let output = program.arg(command).arg(file.path()).output().expect("it starts");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    // Each error quotes the text, and nothing is simulated.
    for (command, text) in
        [("replay", "holdfast-tape 1\nprofile typo\n"), ("experiment", "typo = 1\n")]
    {
        let expected = run(command, text.as_bytes());
        assert!(expected.contains("typo"), "{expected}");
        let marked = format!("\u{feff}{text}");
        let wide = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
        assert_eq!(run(command, marked.as_bytes()), expected);
        assert_eq!(run(command, &wide), expected);
    }
}
