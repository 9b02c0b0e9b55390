//! Replaces the certificate authority in a build without the `dev-tls` feature.

use std::io;
use std::path::{Path, PathBuf};

pub(crate) enum Authority {}

impl Authority {
    pub(crate) fn open(_dir: &Path) -> io::Result<Self> {
        Err(io::Error::other(
            "this binary was built without the `dev-tls` feature; omit the flag, or use a full build",
        ))
    }

    pub(crate) fn file(&self) -> PathBuf {
        match *self {}
    }

    pub(crate) fn issue(&self, _name: &str) -> io::Result<(PathBuf, PathBuf)> {
        match *self {}
    }
}
