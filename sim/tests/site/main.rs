//! The site that `book/site` builds, in a browser and from a plain file server. `.ci/run --turn site` runs these tests.
#![forbid(unsafe_code)]
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "these tests drive real processes"
)]

#[path = "../system/browser/chromium.rs"]
mod chromium;
mod exercises;
mod navigation;
mod page;
mod phone;
mod pictures;
mod player;
mod replay;
mod session;
