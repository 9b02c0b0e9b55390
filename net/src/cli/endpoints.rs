//! Which endpoints a command uses: `--endpoint`, `HOLDFAST_ENDPOINT`, those of the last login, the
//! node in `HOLDFAST_DATA_DIR`, or the cluster of `holdfast dev`, in that order. `--data-dir` overrides them all.

use super::context::context;
use super::credentials::variable;
use super::{DEV_ENDPOINTS, Failure};
use holdfast_node::client::authority;
use holdfast_node::text::tidy;

const VARIABLE: &str = "HOLDFAST_ENDPOINT";

/// Where a list of endpoints came from.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Flag,
    Variable,
    Login,
    Local,
    Dev,
}

impl Source {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Flag => "--endpoint",
            Self::Variable => VARIABLE,
            Self::Login => "the last login",
            Self::Local => "the data directory",
            Self::Dev => "the defaults of `holdfast dev`",
        }
    }
}

/// Sets the comma-separated endpoints of the last login, once at startup.
pub(super) fn set_last_login(list: &str) {
    context().last_login.get_or_init(|| list.to_owned());
}

/// Sends every request to this local node, because only it knows the secret in its data directory.
pub(super) fn set_local(endpoint: String) {
    context().local_endpoint.get_or_init(|| endpoint);
}

/// The endpoints of a command with these `--endpoint` flags. The list is never empty.
pub(super) fn select(flags: &[String]) -> (Vec<String>, Source) {
    if let Some(endpoint) = context().local_endpoint.get() {
        return (vec![endpoint.clone()], Source::Local);
    }
    choose(flags, variable(VARIABLE).as_deref(), context().last_login.get().map(String::as_str))
}

/// As [`select`], but rejects an endpoint that is not a URL.
pub(super) fn checked(flags: &[String]) -> Result<Vec<String>, Failure> {
    let (endpoints, source) = select(flags);
    for endpoint in &endpoints {
        authority(endpoint).map_err(|e| Failure::usage(format!("{}: {e}", source.name())))?;
    }
    Ok(endpoints)
}

/// Rejects `HOLDFAST_ENDPOINTS` if no endpoint is given otherwise: the command would go to another cluster.
pub(super) fn reject_plural(flags: &[String]) -> Result<(), Failure> {
    check_plural(select(flags).1, variable("HOLDFAST_ENDPOINTS").is_some())
}

fn check_plural(source: Source, is_set: bool) -> Result<(), Failure> {
    if is_set && matches!(source, Source::Login | Source::Dev) {
        return Err(Failure::usage(format!(
            "HOLDFAST_ENDPOINTS is not supported: set {VARIABLE} (without the S), or pass --endpoint"
        )));
    }
    Ok(())
}

fn choose(flags: &[String], variable: Option<&str>, login: Option<&str>) -> (Vec<String>, Source) {
    let (list, source) = match (variable, login) {
        _ if !flags.is_empty() => (flags.join(","), Source::Flag),
        (Some(list), _) => (list.to_owned(), Source::Variable),
        (None, Some(list)) => (list.to_owned(), Source::Login),
        (None, None) => (DEV_ENDPOINTS.join(","), Source::Dev),
    };
    let mut endpoints = Vec::new();
    for endpoint in list.split([',', '\n']).map(|part| tidy(part).0.to_owned()) {
        if !endpoint.is_empty() && !endpoints.contains(&endpoint) {
            endpoints.push(endpoint);
        }
    }
    // `--endpoint "$UNSET"` must fail as invalid, and not fall back to another cluster.
    if endpoints.is_empty() {
        endpoints.push(list);
    }
    (endpoints, source)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plural_variable_is_rejected_unless_endpoints_are_given() {
        for source in [Source::Login, Source::Dev] {
            let failure = check_plural(source, true).expect_err("a usage error");
            assert!(failure.status == 2 && failure.message.contains("set HOLDFAST_ENDPOINT "));
            assert!(check_plural(source, false).is_ok());
        }
        assert!(check_plural(Source::Flag, true).is_ok());
        assert!(check_plural(Source::Variable, true).is_ok());
    }
}
