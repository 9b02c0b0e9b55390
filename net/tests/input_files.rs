//! Files that commands read, as people save and join them.

use crate::common::{Dev, Testbed, binary, done, feed, holdfast, stderr};

#[test]
fn events_are_the_visible_lines_of_a_file() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    dev.must(&["stream", "create", "s"]);
    let append = |input: &[u8]| {
        feed(binary().args(dev.args(0, &["stream", "append", "s", "--lines", "-"])), input)
    };
    let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let accepted = [
        Vec::from("a b\nc"),
        Vec::from("a b\r\rc\n\n"),
        Vec::from("\u{feff}a b\r\n\u{feff}c\r\n"),
        Vec::from("\u{feff}a b\r\u{feff}\u{feff}c\r\u{feff}"),
        utf16("\u{feff}a b\r\n\u{feff}c\r\n"),
    ];
    for input in &accepted {
        done(&append(input));
    }
    for (input, remedy) in [
        (utf16("a b\r\nc\r\n"), "save it as UTF-8"),
        (Vec::from("\u{feff}a b\u{feff}c"), "add the missing line break"),
    ] {
        let output = append(&input);
        assert_eq!(output.status.code(), Some(1));
        assert!(stderr(&output).contains(remedy), "{}", stderr(&output));
    }
    assert_eq!(dev.must(&["stream", "read", "s"]), "a b\nc\n".repeat(accepted.len()));
}

#[test]
fn an_endless_ledger_or_file_of_logins_is_rejected() {
    let _testbed = Testbed::start();
    let said = stderr(&holdfast(&["bench", "--check", "/dev/zero"]));
    assert!(said.contains("line 1 is longer than 1 MiB"), "{said}");

    let home = tempfile::tempdir().expect("a directory");
    let folder = home.path().join("holdfast");
    std::fs::create_dir(&folder).expect("created");
    std::os::unix::fs::symlink("/dev/zero", folder.join("tokens.json")).expect("linked");
    let output = binary().env("XDG_CONFIG_HOME", home.path()).arg("whoami").output();
    let said = stderr(&output.expect("it runs"));
    assert!(said.contains("it is too large"), "{said}");
}
