//! Users, and the errors that etcd's API gives them.

use crate::common::etcd_client::*;
use crate::common::{PASSWORD, done, fed, wait_for_owner};
use std::path::Path;

pub(crate) const DENIED: &str = "7 etcdserver: permission denied";
pub(crate) const NO_USER: &str = "3 etcdserver: user name is empty";
pub(crate) const INVALID_TOKEN: &str = "16 etcdserver: invalid auth token";

/// Runs a command as the owner of a data directory.
pub(crate) fn administer(data: &Path, command: &str) {
    wait_for_owner(data);
    let args: Vec<_> =
        command.split(' ').chain(["--data-dir", data.to_str().expect("UTF-8")]).collect();
    done(&fed(data, &args, PASSWORD));
}

/// `root` is an administrator, and `bob` may write under `app/`.
pub(crate) fn add_users(data: &Path) {
    administer(data, "user add root --admin");
    administer(data, "role set app --grant write:keys:app/*");
    administer(data, "user add bob --role app");
}
