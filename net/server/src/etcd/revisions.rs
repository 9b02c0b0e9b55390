//! Translates the revisions in messages with the cluster's [`Skips`].

use super::api::Api;
use super::status::{Code, Result};
use bytes::Bytes;
use holdfast_node::error::Error;
use holdfast_service::mvcc::Skips;

/// A message, or a field of one. The name of a field tells whether it is a revision.
pub(super) trait Revisions {
    /// Replaces every positive revision. `translate` also gets the name of its field.
    fn translate(&mut self, _name: &str, _translate: &mut impl FnMut(&str, u64) -> u64) {}
}

impl Revisions for () {}
impl Revisions for bool {}
impl Revisions for i32 {}
impl Revisions for String {}
impl Revisions for Bytes {}

impl Revisions for u64 {
    fn translate(&mut self, name: &str, translate: &mut impl FnMut(&str, u64) -> u64) {
        if *self > 0 && (name.ends_with("revision") || name == "rev") {
            *self = translate(name, *self);
        }
    }
}

impl Revisions for i64 {
    fn translate(&mut self, name: &str, translate: &mut impl FnMut(&str, u64) -> u64) {
        if let Ok(mut number) = u64::try_from(*self) {
            number.translate(name, translate);
            *self = number.cast_signed();
        }
    }
}

impl<T: Revisions> Revisions for Option<T> {
    fn translate(&mut self, name: &str, translate: &mut impl FnMut(&str, u64) -> u64) {
        self.iter_mut().for_each(|it| it.translate(name, translate));
    }
}

impl<T: Revisions> Revisions for Vec<T> {
    fn translate(&mut self, name: &str, translate: &mut impl FnMut(&str, u64) -> u64) {
        self.iter_mut().for_each(|it| it.translate(name, translate));
    }
}

impl Api {
    /// Turns the revisions of a request into indexes.
    pub(super) fn incoming<M: Revisions>(&self, request: M) -> Result<M> {
        let translated = self.translated(request, |skips, name, revision| match name {
            "revision" | "start_revision" => skips.position(revision),
            _ => skips.index(revision),
        });
        Ok(translated.map_err(Error::not_committed)?)
    }

    /// Turns the indexes of a response into revisions. After an error, the request may have had its effect.
    pub(super) fn outgoing<M: Revisions>(&self, response: M) -> Result<M> {
        let translated = self.translated(response, |skips, _, index| skips.revision(index));
        translated.map_err(|why| Code::Unavailable.with(why.message))
    }

    /// Reads the store only if the message has a revision.
    fn translated<M: Revisions>(
        &self,
        mut message: M,
        translate: impl Fn(&Skips, &str, u64) -> u64,
    ) -> std::result::Result<M, Error> {
        let mut skips = None;
        message.translate("", &mut |name, number| {
            let skips = skips.get_or_insert_with(|| self.service.revision_skips());
            skips.as_ref().map_or(number, |skips| translate(skips, name, number))
        });
        skips.transpose().map(|_| message)
    }
}
