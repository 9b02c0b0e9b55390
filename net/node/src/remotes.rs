//! Where the records of remote clusters are stored. The service changes them, and a restore compares them.

/// The prefix of the keys of remotes. The rest of a key is the remote's name.
pub const REMOTES: &str = "_holdfast/remotes/remote/";
/// The prefix of the keys of feeds.
pub const FEEDS: &str = "_holdfast/remotes/feed/";
