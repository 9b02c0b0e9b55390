//! Conventions that apply to the whole command tree: grouped help, synonyms, and connection flags before the
//! subcommand.

use super::data::shown;
use super::{Cli, ClientArgs};
use clap::builder::{Resettable, StyledStr};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Args, Command, CommandFactory, FromArgMatches};
use std::ffi::OsString;

/// The sections of `holdfast --help`.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Server", &["dev", "serve", "config", "init", "cert"]),
    ("Data", &["kv", "lock", "stream", "topic", "schema", "link", "remote"]),
    ("Cluster", &["status", "health", "cluster", "node", "partition", "broker"]),
    ("Access", &["login", "whoami", "logout", "user", "role", "token"]),
    ("Backup", &["export", "verify", "restore", "import", "recover"]),
    ("Inspection", &["log", "snapshot", "explain-restart"]),
    ("Other", &["bench", "completion"]),
];

/// A subcommand that has one verb of a row as its name or alias accepts the other verbs too.
const SYNONYMS: [&[&str]; 5] = [
    &["create", "add"],
    &["list", "ls"],
    &["describe", "show", "get"],
    &["alter", "update"],
    &["delete", "remove", "del", "rm"],
];

/// Advice for commands that do not exist, most of them etcdctl's. They are not aliases, because their arguments or
/// effects differ. A pattern matches the first words of a command line, and the first match applies.
#[rustfmt::skip]
const HINTS: &[(&str, &str)] = &[
    ("cluster|member|node remove|delete|del|rm",
        "`holdfast cluster leave` for a running member, or `holdfast cluster forget` for a lost one"),
    ("member|node add|join", "`holdfast cluster join`"),
    ("member promote", "`holdfast cluster promote`"),
    ("member update", "`holdfast serve` with the new address"),
    ("member|members", "`holdfast cluster status`"),
    ("move-leader", "`holdfast cluster transfer`"),
    ("endpoint|cluster health", "`holdfast health`"),
    ("endpoint|alarm", "`holdfast status`"),
    ("snapshot save", "`holdfast export`"),
    ("snapshot status", "`holdfast verify`"),
    ("snapshot restore", "`holdfast restore`"),
    ("backup", "`holdfast export`"),
    ("get", "`holdfast kv get`"),
    ("put|set", "`holdfast kv put`"),
    ("del|delete|rm", "`holdfast kv delete`"),
    ("list|ls", "`holdfast kv list`"),
    ("watch", "`holdfast kv watch`"),
    ("txn", "`holdfast kv txn`"),
    ("lease", "`holdfast kv put --ttl`, or etcdctl"),
    ("elect", "`holdfast lock`, or etcdctl"),
    ("compact|compaction", "`holdfast cluster rules --keep-history`, or etcdctl"),
    ("defrag", "etcdctl, after `holdfast cluster etcd`"),
    ("check perf", "`holdfast bench`"),
    ("auth status", "`holdfast whoami`"),
    ("auth", "`holdfast user add --admin`, which turns authentication on permanently"),
    ("user grant-role|revoke-role", "`holdfast user roles`, which replaces all roles"),
    ("user get|show|describe", "`holdfast user list`"),
    ("role add|create|grant-permission|revoke-permission", "`holdfast role set`, which replaces all grants"),
    ("role get|show|describe", "`holdfast role list`"),
    ("start|run", "`holdfast serve`, or `holdfast dev` for a local cluster"),
    ("version", "`holdfast --version`"),
    ("help", "`holdfast --help`"),
];

/// Advice for flags of Kafka's tools and etcdctl, for which clap would suggest an unrelated flag.
const FLAG_HINTS: [(&str, &str); 3] = [
    ("--bootstrap-server", "use `--endpoint`"),
    ("--keys-only", "use `holdfast kv list`"),
    ("--replication-factor", "a partition has one owner, and Holdfast replicates only metadata"),
];

/// The command tree of `holdfast`.
#[doc(hidden)]
#[must_use]
pub fn command() -> Command {
    let root = with_conventions(Cli::command());
    let (header, literal) = (*root.get_styles().get_header(), *root.get_styles().get_literal());
    // clap has only one heading for subcommands, so the template lists them.
    let mut help = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS {
        help += &format!("\n{header}{title} commands:{header:#}\n");
        for name in names {
            let about = root.find_subcommand(name).and_then(Command::get_about);
            let about = about.expect("a group lists only documented commands");
            help += &format!("  {literal}{name:15}{literal:#}  {about}\n");
        }
    }
    root.help_template(format!("{help}\n{header}Options:{header:#}\n{{options}}{{after-help}}"))
}

fn with_conventions(command: Command) -> Command {
    let mut names: Vec<_> = command.get_all_aliases().collect();
    names.push(command.get_name());
    let rows = SYNONYMS.into_iter().filter(|row| row.iter().any(|verb| names.contains(verb)));
    let aliases: Vec<_> = rows.flatten().filter(|verb| !names.contains(verb)).collect();
    command.aliases(aliases).mut_args(without_variable).mut_subcommands(with_conventions)
}

/// Stops clap from reading a flag's variable, because it treats an empty one as a value and keeps the quotes and line
/// endings of env files. The help still names the variable.
fn without_variable(arg: Arg) -> Arg {
    let Some(name) = arg.get_env() else { return arg };
    let extend =
        |help: &StyledStr| StyledStr::from(format!("{} [env: {}]", help.ansi(), name.display()));
    let [short, long] =
        [arg.get_help(), arg.get_long_help()].map(|it| Resettable::from(it.map(extend)));
    arg.env(Resettable::Reset).help(short).long_help(long)
}

/// Parses a command line that starts with the program's name.
pub(super) fn parse(args: &[OsString]) -> Result<Cli, clap::Error> {
    let mut root = command();
    let args = flags_after_subcommand(&root, args);
    let matches = root.try_get_matches_from_mut(&args).map_err(|error| {
        let hint = match error.kind() {
            ErrorKind::InvalidSubcommand => hint(&args),
            ErrorKind::UnknownArgument => flag_hint(&error),
            _ => None,
        };
        hint.map(|hint| root.error(error.kind(), hint)).unwrap_or(error)
    })?;
    Cli::from_arg_matches(&matches).map_err(|e| e.format(&mut root))
}

/// Escapes the argument that an error quotes.
pub(super) fn escaped(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidValue, ContextKind::InvalidSubcommand]
    {
        let Some(ContextValue::String(typed)) = error.get(kind) else { continue };
        let escaped = shown(typed.as_bytes(), false);
        if escaped != *typed {
            error.insert(kind, ContextValue::String(escaped));
            // A tip would quote it again.
            error.remove(ContextKind::Suggested);
        }
    }
    error
}

/// Moves the flags of [`ClientArgs`] that precede the last subcommand to just after it.
///
/// clap's global flags would not do: `serve` and the offline tools would silently accept them, and an `--endpoint`
/// after the subcommand would replace an earlier one instead of adding to it.
fn flags_after_subcommand(root: &Command, args: &[OsString]) -> Vec<OsString> {
    let client = ClientArgs::augment_args(Command::new("client"));
    let words_of_flag = |word: &OsString| {
        let word = word.to_string_lossy();
        let name = word.strip_prefix("--")?.split('=').next()?;
        let flag = client.get_arguments().find(|flag| {
            flag.get_long() == Some(name)
                || flag.get_all_aliases().is_some_and(|all| all.contains(&name))
        })?;
        Some(if flag.get_action().takes_values() && !word.contains('=') { 2 } else { 1 })
    };
    let (program, mut rest) = args.split_at(args.len().min(1));
    let (mut command, mut path, mut flags) = (root, program.to_vec(), Vec::new());
    while command.has_subcommands() {
        if let Some(subcommand) = rest.first().and_then(|word| command.find_subcommand(word)) {
            path.push(rest[0].clone());
            (command, rest) = (subcommand, &rest[1..]);
        } else if let Some(count) = rest.first().and_then(words_of_flag) {
            let (flag, after) = rest.split_at(rest.len().min(count));
            flags.extend_from_slice(flag);
            rest = after;
        } else {
            // No command will run. Without the flags, clap reports the missing or unknown subcommand.
            return [&path, rest].concat();
        }
    }
    [&path, &flags, rest].concat()
}

fn flag_hint(error: &clap::Error) -> Option<String> {
    let typed = error.get(ContextKind::InvalidArg)?.to_string();
    let (flag, advice) = FLAG_HINTS.iter().find(|(flag, _)| *flag == typed)?;
    Some(format!("unexpected argument '{flag}' found; {advice}"))
}

fn hint(args: &[OsString]) -> Option<String> {
    HINTS.iter().find_map(|(pattern, advice)| {
        let mut words = args.iter().skip(1);
        let typed = pattern.split(' ').map(|choices| {
            let word = words.next()?;
            choices.split('|').find(|choice| word == choice)
        });
        let typed = typed.collect::<Option<Vec<_>>>()?.join(" ");
        Some(format!("unrecognized subcommand '{typed}'; use {advice}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_name_existing_commands() {
        let mut root = command();
        for line in HINTS.iter().flat_map(|(_, advice)| advice.split('`').skip(1).step_by(2)) {
            let kind = root.try_get_matches_from_mut(line.split(' ')).err().map(|e| e.kind());
            assert!(
                !matches!(kind, Some(ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument)),
                "{line}"
            );
        }
    }
}
