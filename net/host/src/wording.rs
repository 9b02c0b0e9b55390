//! Words each remedy for the program that runs the host.

use holdfast_consensus::fault::{NEVER_OLDER, REPLACEMENT};
use holdfast_log::CORRUPTION_REMEDY;

/// How a message asks for an empty member. Each front end adds its command or method.
const SET_ASIDE: &str = "set its Raft state aside";

/// The interface through which a member is operated.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum FrontEnd {
    /// The `holdfast` executable.
    #[default]
    Executable,
    /// The `holdfast` crate.
    Crate,
    /// This crate's [`Host`](crate::Host).
    Host,
}

/// A membership change that a message recommends.
#[derive(Copy, Clone)]
pub(crate) enum Change {
    Join,
    Leave,
    Replace,
}

/// A remedy whose wording depends on the front end.
#[derive(Copy, Clone)]
pub(crate) enum Advice {
    AwaitJoin,
    ReplaceThisMember,
    ResolveDispute,
    EnableTlsHere,
    #[cfg_attr(not(feature = "tls"), allow(dead_code, reason = "only a host with TLS gives it"))]
    EnableTlsThere,
}

impl FrontEnd {
    /// The command or method that makes a change. `name` may be empty.
    pub(crate) fn command(self, change: Change, name: &str) -> String {
        let (subcommand, method, request) = match change {
            Change::Join => ("join", "join", "Join"),
            Change::Leave => ("leave", "remove", "Leave"),
            Change::Replace => ("replace", "replace", "Replace"),
        };
        match (self, name) {
            (Self::Executable, "") => format!("`holdfast cluster {subcommand}`"),
            (Self::Executable, _) => format!("`holdfast cluster {subcommand} {name}`"),
            (Self::Crate, "") => format!("`Host::{method}`"),
            (Self::Crate, _) => format!("`Host::{method}(\"{name}\")`"),
            (Self::Host, _) => format!("`Host::change_members` with `{request}`"),
        }
    }

    /// Like [`Self::command`], as an instruction.
    pub(crate) fn invoke(self, change: Change, name: &str) -> String {
        let verb = if self == Self::Executable { "run" } else { "call" };
        format!("{verb} {}", self.command(change, name))
    }

    /// Returns a hint at a diagnostic command, or nothing for a front end that has no commands.
    pub(crate) fn hint(self, hint: &str) -> &str {
        if self == Self::Executable { hint } else { "" }
    }

    /// The instruction that empties a stopped member, and keeps its files and its partition records.
    #[must_use]
    pub fn set_aside(self) -> String {
        let how = match self {
            Self::Executable => "`holdfast recover DIR --set-aside`",
            Self::Crate => "`Builder::set_aside`",
            Self::Host => "rename its directory",
        };
        format!("{SET_ASIDE} ({how})")
    }

    /// Words a node's message for a program that embeds the node. Its other commands apply there too.
    #[must_use]
    pub fn for_broker(text: &str) -> String {
        Self::Executable
            .translate(text)
            .replace(&Self::Executable.set_aside(), &Self::Crate.set_aside())
    }

    /// Invariant: nobody is told to empty a directory, which may be the only correct copy.
    pub(crate) fn advise(self, advice: Advice) -> String {
        let (join, replace) = (self.command(Change::Join, ""), self.command(Change::Replace, ""));
        let caller = if self == Self::Host { "the leader" } else { "another member" };
        match (advice, self) {
            (Advice::AwaitJoin, Self::Executable) => format!(
                "this node is empty and is waiting to join a cluster ({join}); if it had data before, stop it and put \
                 its directory back; to form a new cluster, start every member with cluster_state = \"new\""
            ),
            (Advice::AwaitJoin, _) => format!(
                "this member is empty and is waiting for the leader to add it ({join}, or {replace} if it has lost its \
                 directory); to create a new cluster, start every initial member with `bootstrap(true)`"
            ),
            (Advice::ReplaceThisMember, Self::Executable) => {
                format!("{}, start the node, and run {replace} with its name", self.set_aside())
            }
            (Advice::ReplaceThisMember, _) => format!(
                "keep this directory, {}, start the member, and call {replace} on {caller}", self.set_aside()
            ),
            (Advice::ResolveDispute, Self::Executable) => "Log compaction and partition removal are paused until a \
                majority agrees: start the members that are down, or replace the one whose data is wrong".into(),
            (Advice::ResolveDispute, Self::Host) => "Log compaction is paused until a majority agrees: start the \
                members that are down, or replace the one whose data is wrong, and keep its directory".into(),
            (Advice::ResolveDispute, Self::Crate) => "Log compaction is paused until a majority agrees: start the \
                members that are down. If none is, `apply` depends on a clock, on randomness or on the order of a \
                `HashMap`: fix it, and recover the cluster from the member whose state you want to keep".into(),
            (Advice::EnableTlsHere, Self::Executable) => "give this one a [tls] table as well, or set tls.plaintext = \
                \"accept\" there until it has one".into(),
            (Advice::EnableTlsHere, _) => "give this one `Builder::tls` as well".into(),
            (Advice::EnableTlsThere, Self::Executable) => "configure [tls] on that node, or set tls.plaintext = \
                \"accept\" here until then".into(),
            (Advice::EnableTlsThere, _) => "use `Builder::tls` on that node".into(),
        }
    }

    /// Translates text from a released string field, a peer or a fenced directory. Such text has no room for a typed
    /// remedy, and is worded for the executable.
    #[must_use]
    pub fn translate(self, text: &str) -> String {
        let complete = |text: &str| {
            let plain = text.replace(&Self::Executable.set_aside(), SET_ASIDE);
            plain.replace(&self.set_aside(), SET_ASIDE).replace(SET_ASIDE, &self.set_aside())
        };
        if self == Self::Executable {
            return complete(text);
        }
        let replacement = format!(
            "If that is not possible, and a majority of the other members is running, replace this member: {}",
            self.advise(Advice::ReplaceThisMember)
        );
        let repair = format!(
            "nothing was changed; repair the disk or put the data directory back in its latest state, {NEVER_OLDER}. \
             {replacement}"
        );
        let text = text.replace(REPLACEMENT, &replacement).replace(CORRUPTION_REMEDY, &repair);
        let mut text = text.replace(", compare it with another member's (`holdfast log diff`)", "");
        for change in [Change::Join, Change::Leave, Change::Replace] {
            let command = Self::Executable.command(change, "");
            while let Some((before, rest)) = text.split_once(command.trim_end_matches('`'))
                && let Some((name, after)) = rest.split_once('`')
            {
                text = match before.strip_suffix("run ") {
                    Some(before) => format!("{before}{}{after}", self.invoke(change, name.trim())),
                    None => format!("{before}{}{after}", self.command(change, name.trim())),
                };
            }
        }
        complete(&text)
    }
}

/// True if text from a released string field recommends replacing this member.
#[must_use]
pub fn advises_replacement(text: &str) -> bool {
    text.contains(REPLACEMENT) || text.contains(CORRUPTION_REMEDY)
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::duty::membership::Unfulfilled;
    use std::fs;
    use std::path::Path;

    /// The lines of product code under `path`, without comments. A continued string literal is one line.
    fn code_lines(path: &Path) -> Vec<String> {
        if path.is_dir() {
            let entries = fs::read_dir(path).expect("a source directory");
            return entries.flat_map(|it| code_lines(&it.expect("an entry").path())).collect();
        }
        let name = path.to_string_lossy();
        if !name.ends_with(".rs") || name.ends_with("tests.rs") || path.ends_with(file!()) {
            return Vec::new();
        }
        let source = fs::read_to_string(path).expect("a source file");
        let lines = source.lines().map(str::trim).take_while(|it| !it.ends_with("mod tests {"));
        let code: Vec<_> = lines.filter(|line| !line.starts_with("//")).collect();
        code.join("\n").replace("\\\n", "").lines().map(|it| it.replace("\\\"", "\"")).collect()
    }

    fn names_a_command_or_flag(text: &str) -> bool {
        ["`holdfast ", "holdfast cluster ", " --", "`--"]
            .iter()
            .any(|start| text.split(start).skip(1).any(|rest| rest.starts_with(char::is_lowercase)))
    }

    #[test]
    fn no_message_recommends_a_command_to_an_embedder() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let crates = ["consensus", "log", "log/disk", "fsm/durable", "net/env", "net/host"];
        let lines = crates.map(|name| code_lines(&root.join(name).join("src"))).concat();
        assert!(lines.iter().any(|line| names_a_command_or_flag(line)), "the node has remedies");
        for line in lines.iter().filter(|line| !line.contains(".hint(")) {
            let text = FrontEnd::Crate.translate(line);
            assert!(!names_a_command_or_flag(&text), "let `FrontEnd` word this remedy: {text}");
        }
    }

    #[test]
    fn an_embedder_keeps_the_directory_of_a_replaced_member() {
        for released in [REPLACEMENT, CORRUPTION_REMEDY] {
            let once = FrontEnd::Executable.translate(released);
            assert!(once.contains("--set-aside") && FrontEnd::Executable.translate(&once) == once);
            for text in [FrontEnd::Crate, FrontEnd::Host].map(|it| it.translate(released)) {
                assert!(text.contains("keep this directory") && !text.contains("move "), "{text}");
            }
        }
    }

    #[test]
    fn a_command_becomes_a_method_call() {
        let message = Unfulfilled::Alive { name: "n2".into() }.to_string();
        assert!(message.ends_with("run `holdfast cluster leave n2`"), "{message}");
        assert!(FrontEnd::Crate.translate(&message).ends_with("call `Host::remove(\"n2\")`"));
        assert!(
            FrontEnd::Host
                .translate(&message)
                .ends_with("call `Host::change_members` with `Leave`")
        );
    }
}
