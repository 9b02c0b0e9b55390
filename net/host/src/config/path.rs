//! Paths as people write them into files and variables, where no shell expands them.

use super::{ConfigError, wrong};
use std::path::{Path, PathBuf};

/// The absolute path that is meant: `~/` is the home directory, and a relative path lies in the working
/// directory. What exists under exactly the name that was given is meant by it.
///
/// # Errors
/// A variable, or another user's home, in a path that does not exist: nothing would expand it, and a
/// directory of that name would be made.
pub fn whole(key: &str, path: &Path) -> Result<PathBuf, ConfigError> {
    let home = std::env::var_os("HOME").filter(|home| !home.is_empty());
    let meant = meant(path, home.as_deref().map(Path::new)).map_err(|why| wrong(key, why))?;
    std::path::absolute(&meant)
        .map_err(|e| wrong(key, format!("{} has no absolute path: {e}", meant.display())))
}

fn meant(path: &Path, home: Option<&Path>) -> Result<PathBuf, String> {
    if path.symlink_metadata().is_ok() {
        return Ok(path.to_owned());
    }
    let text = path.to_string_lossy();
    let shown = path.display();
    if let Some(rest) = text.strip_prefix('~') {
        return match (rest.strip_prefix('/').or(rest.is_empty().then_some("")), home) {
            (Some(_), Some(home)) => Ok(home.join(path.strip_prefix("~").unwrap_or(path))),
            (Some(_), None) => Err(format!(
                "{shown} needs a home directory, and HOME is not set; write the path out"
            )),
            (None, _) => Err(format!("{shown}: only ~/ is expanded; write the path out")),
        };
    }
    let variable = text.match_indices('$').any(|(at, _)| {
        text[at + 1..]
            .starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, '_' | '{' | '('))
    });
    if variable {
        return Err(format!(
            "{shown}: variables are not expanded here; write the path out (a directory that really has this name must exist)"
        ));
    }
    Ok(path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_shell_would_expand_is_expanded_or_refused() {
        let home = Some(Path::new("/home/ann"));
        let path = |text: &str| meant(Path::new(text), home);
        assert_eq!(path("~/holdfast"), Ok("/home/ann/holdfast".into()));
        assert_eq!(path("~"), Ok("/home/ann".into()));
        for bad in ["$HOME/x", "${DATA}/x", "/data/$NODE", "/data/$(hostname)", "~bob/x"] {
            let why = path(bad).expect_err(bad);
            assert!(why.contains("write the path out"), "{why}");
        }
        assert!(meant(Path::new("~/x"), None).expect_err("no home").contains("HOME"));
        for plain in ["/srv/a~b", "/srv/price$", "/srv/5$5", "data"] {
            assert_eq!(path(plain), Ok(plain.into()));
        }
    }

    #[test]
    fn a_directory_that_is_there_keeps_its_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let odd = dir.path().join("$HOME");
        assert!(meant(&odd, None).is_err());
        std::fs::create_dir(&odd).expect("made");
        assert_eq!(meant(&odd, None), Ok(odd), "the data of an earlier start are in it");
    }

    #[test]
    fn a_relative_path_is_shown_whole() {
        let path = whole("data_dir", Path::new("data")).expect("good");
        assert!(path.is_absolute() && path.ends_with("data"), "{}", path.display());
    }
}
