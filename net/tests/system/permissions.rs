//! Who may read a data directory.

use crate::common::{Dev, done, eventually, holdfast};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap_or_else(|e| panic!("{}: {e}", path.display())).permissions().mode()
        & 0o777
}

#[test]
fn state_is_private_and_partition_data_is_closed_to_other_accounts() {
    let dir = tempfile::tempdir().expect("a directory");
    let (data, image) = (dir.path().join("n1"), dir.path().join("image"));
    let dev = Dev::start(dir.path(), 1, &[]);
    let image = image.to_str().expect("UTF-8");
    for words in [&["stream", "create", "s", "--timeout", "60"][..], &["export", image]] {
        dev.must(words);
    }
    let port = dev.http;
    dev.stop();
    let mut private = vec![data.join("log"), data.join("store"), data.join("groups/1000/log")];
    for path in &private {
        assert_eq!(mode(path), 0o700, "{}", path.display());
    }
    let plain = dir.path().join("plain");
    fs::create_dir(&plain).expect("created");
    // The group keeps what the umask gives it.
    assert_eq!(mode(&data), mode(&plain) & 0o750);
    assert_eq!(mode(&data.join("data")), mode(&plain) & 0o770);
    assert_eq!(mode(&data.join("data/topics")), mode(&plain));

    let imported = dir.path().join("imported");
    let target = imported.to_str().expect("UTF-8");
    done(&holdfast(&["import", image, "--name", "n1", "--data-dir", target]));
    assert_eq!(mode(&imported), mode(&plain) & 0o750);
    assert_eq!(mode(&imported.join("snap")), 0o700);

    // As an earlier release left them.
    private.push(data.join("before-recovery-1/snap"));
    for path in &private {
        fs::create_dir_all(path).expect("created");
        fs::set_permissions(path, Permissions::from_mode(0o755)).expect("changed");
    }
    let set_modes = |mode| {
        for name in ["data", "data/topics"] {
            fs::set_permissions(data.join(name), Permissions::from_mode(mode)).expect("changed");
        }
    };
    set_modes(0o755);
    let dev = Dev::start_at(dir.path(), 1, port, &[]);
    eventually("all are private", || private.iter().all(|path| mode(path) == 0o700).then_some(()));
    assert_eq!(mode(&data.join("data")), 0o750);
    dev.stop();

    // The umask 002 lets the directory's own group write, which needs no access for others.
    set_modes(0o775);
    Dev::start_at(dir.path(), 1, port, &[]).stop();
    assert_eq!(mode(&data.join("data")), 0o770);

    // A broker with another user writes here.
    set_modes(0o777);
    Dev::start_at(dir.path(), 1, port, &[]).stop();
    assert_eq!(mode(&data.join("data")), 0o777);
}
