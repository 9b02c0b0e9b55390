//! Words each remedy for the program that runs the host.

use holdfast_consensus::fault::{HasRemedy, Remedy};

/// The interface through which a member is operated.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum FrontEnd {
    /// The `holdfast` executable.
    #[default]
    Executable,
    /// A node inside a broker. The commands of the executable apply to it, but its program empties the directory.
    Broker,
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
    const fn has_commands(self) -> bool {
        matches!(self, Self::Executable | Self::Broker)
    }

    /// The command or method that makes a change. `name` may be empty.
    pub(crate) fn command(self, change: Change, name: &str) -> String {
        let (subcommand, method, request) = match change {
            Change::Join => ("join", "join", "Join"),
            Change::Leave => ("leave", "remove", "Leave"),
            Change::Replace => ("replace", "replace", "Replace"),
        };
        match (self, name) {
            (Self::Executable | Self::Broker, "") => format!("`holdfast cluster {subcommand}`"),
            (Self::Executable | Self::Broker, _) => {
                format!("`holdfast cluster {subcommand} {name}`")
            }
            (Self::Crate, "") => format!("`Host::{method}`"),
            (Self::Crate, _) => format!("`Host::{method}(\"{name}\")`"),
            (Self::Host, _) => format!("`Host::change_members` with `{request}`"),
        }
    }

    /// Like [`Self::command`], as an instruction.
    pub(crate) fn invoke(self, change: Change, name: &str) -> String {
        let verb = if self.has_commands() { "run" } else { "call" };
        format!("{verb} {}", self.command(change, name))
    }

    /// Returns a hint at a diagnostic command, or nothing for a front end that has no commands.
    pub(crate) fn hint(self, hint: &str) -> &str {
        if self.has_commands() { hint } else { "" }
    }

    /// The instruction that empties a stopped member, and keeps its files and its partition records.
    #[must_use]
    pub fn set_aside(self) -> String {
        format!("set its Raft state aside ({})", self.set_aside_command())
    }

    const fn set_aside_command(self) -> &'static str {
        match self {
            Self::Executable => "`holdfast recover DIR --set-aside`",
            Self::Broker | Self::Crate => "`Builder::set_aside`",
            Self::Host => "rename its directory",
        }
    }

    /// Invariant: nobody is told to empty a directory, which may be the only correct copy.
    pub(crate) fn advise(self, advice: Advice) -> String {
        let (join, replace) = (self.command(Change::Join, ""), self.command(Change::Replace, ""));
        let caller = if self == Self::Host { "the leader" } else { "another member" };
        match (advice, self) {
            (Advice::AwaitJoin, Self::Executable | Self::Broker) => format!(
                "this node is empty and is waiting to join a cluster ({join}); if it had data before, stop it and put \
                 its directory back; to form a new cluster, stop every member, run `holdfast init` for each, and start \
                 them again"
            ),
            (Advice::AwaitJoin, _) => format!(
                "this member is empty and is waiting for the leader to add it ({join}, or {replace} if it has lost its \
                 directory); to create a new cluster, start every initial member with `bootstrap(true)`"
            ),
            (Advice::ReplaceThisMember, Self::Executable | Self::Broker) => {
                format!("{}, start the node, and run {replace} with its name", self.set_aside())
            }
            (Advice::ReplaceThisMember, _) => format!(
                "keep this directory, {}, start the member, and call {replace} on {caller}", self.set_aside()
            ),
            (Advice::ResolveDispute, Self::Executable | Self::Broker) => "Clients are rejected until a majority agrees, so \
                start the members that are down. If that does not decide it, compare the states with `holdfast export --local`. \
                Then remove the lost members with `holdfast cluster forget`, and those whose state is wrong with `holdfast cluster \
                leave`, which ends the dispute".into(),
            (Advice::ResolveDispute, Self::Host) => "Calls are rejected until a majority agrees, so start the members that \
                are down. If that does not decide it, remove the members that are lost, and then those whose state is wrong. \
                Keep their directories".into(),
            (Advice::ResolveDispute, Self::Crate) => "Calls are rejected until a majority agrees, so start the members that \
                are down. If that does not decide it, `apply` depends on a clock, on randomness or on the order of a \
                `HashMap`. Fix the cause. Then remove the members whose state is wrong, which ends the dispute, or recover \
                the cluster from the member whose state you want to keep".into(),
            (Advice::EnableTlsHere, Self::Executable | Self::Broker) => "give this one a [tls] table as well, or set tls.plaintext = \
                \"accept\" and insecure_plaintext there until it has one".into(),
            (Advice::EnableTlsHere, _) => "give this one `Builder::tls` as well".into(),
            (Advice::EnableTlsThere, Self::Executable | Self::Broker) => "configure [tls] on that node, or set tls.plaintext = \
                \"accept\" and insecure_plaintext here until then".into(),
            (Advice::EnableTlsThere, _) => "use `Builder::tls` on that node".into(),
        }
    }

    /// The message of an error, followed by the commands or methods for its remedy.
    pub fn explain(self, error: &impl HasRemedy) -> String {
        let how = error.remedy().map(|remedy| self.how(&remedy)).unwrap_or_default();
        format!("{error}{how}")
    }

    /// Continues a message that recommends `remedy`. A message about another member ends with that recommendation.
    fn how(self, remedy: &Remedy) -> String {
        let replace = |diagnosis| {
            let steps = self.advise(Advice::ReplaceThisMember);
            format!("{}. To replace this member, {steps}", self.hint(diagnosis))
        };
        match remedy {
            Remedy::FreeSpace | Remedy::RunCompatibleBuild => String::new(),
            Remedy::Replace => replace(""),
            Remedy::VerifyLog => replace(". To look at the log, run `holdfast log verify`"),
            Remedy::CompareLogs => replace(". To compare the logs, run `holdfast log diff`"),
            Remedy::SetAside => format!(" ({})", self.set_aside_command()),
            Remedy::AcceptReturningAccess => match self {
                Self::Executable => ": pass --accept-returning-access".to_owned(),
                Self::Broker => ": call `Builder::accept_returning_access(true)`".to_owned(),
                // An application's state has no users.
                Self::Crate | Self::Host => String::new(),
            },
            Remedy::AddMember(name) => format!(": {}", self.invoke(Change::Join, name)),
            Remedy::RemoveMember(name) => format!(": {}", self.invoke(Change::Leave, name)),
            Remedy::ReplaceMember(name) => format!(": {}", self.invoke(Change::Replace, name)),
            Remedy::SeparateNamesakes(name) => {
                let replace = self.command(Change::Replace, name);
                format!(" ({replace} or {})", self.command(Change::Leave, ""))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::duty::membership::Unfulfilled;
    use holdfast_consensus::fault::Problem;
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
    fn only_the_front_end_names_a_command() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let lines_of = |name: &str| code_lines(&root.join(name).join("src"));
        assert!(lines_of("net/node").iter().any(|line| names_a_command_or_flag(line)));
        let crates = ["consensus", "log", "log/disk", "fsm/durable", "net/env", "net/host"];
        for line in crates.map(lines_of).concat().iter().filter(|line| !line.contains(".hint(")) {
            assert!(!names_a_command_or_flag(line), "let `FrontEnd` word this remedy: {line}");
        }
    }

    #[test]
    fn an_embedder_keeps_the_directory_of_a_replaced_member() {
        for remedy in [Remedy::Replace, Remedy::VerifyLog, Remedy::CompareLogs] {
            let problem = Problem::new("it is corrupt", remedy);
            assert!(FrontEnd::Executable.explain(&problem).contains("--set-aside"));
            assert!(FrontEnd::Broker.explain(&problem).contains("`Builder::set_aside`"));
            for text in [FrontEnd::Crate, FrontEnd::Host].map(|it| it.explain(&problem)) {
                assert!(text.contains("keep this directory") && !text.contains("move "), "{text}");
                assert!(!names_a_command_or_flag(&text), "{text}");
            }
        }
    }

    #[test]
    fn each_front_end_words_a_membership_change() {
        let alive = Unfulfilled::Alive { name: "n2".into() };
        let ends_with = |front_end: FrontEnd, end| front_end.explain(&alive).ends_with(end);
        assert!(ends_with(FrontEnd::Executable, "or remove it: run `holdfast cluster leave n2`"));
        assert!(ends_with(FrontEnd::Crate, "call `Host::remove(\"n2\")`"));
        assert!(ends_with(FrontEnd::Host, "call `Host::change_members` with `Leave`"));
    }
}
