//! Writes names into advised commands. The name of a topic or a node may start with a hyphen.

/// An option with its value, such as `--topic orders`.
#[must_use]
pub fn option(flag: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{flag}{separator}{value}")
}

/// The only positional argument of a command, together with its options, which may be empty.
#[must_use]
pub fn arguments(name: &str, options: &str) -> String {
    let words = match name.starts_with('-') {
        true => format!("{options} -- {name}"),
        false => format!("{name} {options}"),
    };
    words.trim().to_owned()
}
