//! The remedy of a failure as data. The released error types have room only for its text.

/// What resolves a failure to open a state.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Advice {
    /// The data is intact, but needs another build.
    RunCompatibleBuild,
    /// The state differs from the majority's.
    Replace,
}

/// An error with its remedy, if one is known.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct Advised<E> {
    /// Its message describes the remedy too.
    pub error: E,
    /// The remedy.
    pub advice: Option<Advice>,
}

impl<E> Advised<E> {
    /// An error about data that this build cannot read.
    pub(crate) const fn incompatible(error: E) -> Self {
        Self { error, advice: Some(Advice::RunCompatibleBuild) }
    }

    /// Converts the error, and keeps the remedy.
    pub fn map<F>(self, convert: impl FnOnce(E) -> F) -> Advised<F> {
        Advised { error: convert(self.error), advice: self.advice }
    }
}

impl<E> From<E> for Advised<E> {
    fn from(error: E) -> Self {
        Self { error, advice: None }
    }
}
