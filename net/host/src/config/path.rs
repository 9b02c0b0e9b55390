//! Expands paths from configuration files and environment variables, which no shell has expanded.

use super::{ConfigError, wrong};
use std::path::{Path, PathBuf};

/// Returns the absolute path. `~/` is the home directory, and a relative path starts at the working
/// directory. A path that exists literally is not expanded.
///
/// # Errors
/// The path does not exist and contains a variable or another user's home. Neither is expanded, so
/// a directory with that literal name would be created.
pub fn absolute(key: &str, path: &Path) -> Result<PathBuf, ConfigError> {
    let home = holdfast_env::process::var_os("HOME").filter(|home| !home.is_empty());
    let expanded = expand(path, home.as_deref().map(Path::new)).map_err(|why| wrong(key, why))?;
    std::path::absolute(&expanded)
        .map_err(|e| wrong(key, format!("{} has no absolute path: {e}", expanded.display())))
}

fn expand(path: &Path, home: Option<&Path>) -> Result<PathBuf, String> {
    if path.symlink_metadata().is_ok() {
        return Ok(path.to_owned());
    }
    let text = path.to_string_lossy();
    let shown = path.display();
    if let Some(rest) = text.strip_prefix('~') {
        return match (rest.strip_prefix('/').or(rest.is_empty().then_some("")), home) {
            (Some(_), Some(home)) => Ok(home.join(path.trim_prefix("~"))),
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
    fn shell_syntax_is_expanded_or_rejected() {
        let home = Some(Path::new("/home/ann"));
        let path = |text: &str| expand(Path::new(text), home);
        assert_eq!(path("~/holdfast"), Ok("/home/ann/holdfast".into()));
        assert_eq!(path("~"), Ok("/home/ann".into()));
        for bad in ["$HOME/x", "${DATA}/x", "/data/$NODE", "/data/$(hostname)", "~bob/x"] {
            let why = path(bad).expect_err(bad);
            assert!(why.contains("write the path out"), "{why}");
        }
        assert!(expand(Path::new("~/x"), None).expect_err("no home").contains("HOME"));
        for plain in ["/srv/a~b", "/srv/price$", "/srv/5$5", "data"] {
            assert_eq!(path(plain), Ok(plain.into()));
        }
    }

    #[test]
    fn existing_path_is_not_expanded() {
        let dir = tempfile::tempdir().expect("a directory");
        let odd = dir.path().join("$HOME");
        assert!(expand(&odd, None).is_err());
        std::fs::create_dir(&odd).expect("made");
        assert_eq!(expand(&odd, None), Ok(odd), "the data of an earlier start are in it");
    }

    #[test]
    fn relative_path_becomes_absolute() {
        let path = absolute("data_dir", Path::new("data")).expect("good");
        assert!(path.is_absolute() && path.ends_with("data"), "{}", path.display());
    }
}
