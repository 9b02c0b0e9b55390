//! Remembers recently removed members, so that a repeated removal can be told from a mistyped name.

use crate::node::Node;
use crate::node::rules::replace_key;
use bytes::Bytes;
use holdfast_consensus::MemberId;

/// A JSON list of names and member ids, oldest first.
const KEY: &str = "_holdfast/removed";
const KEPT: usize = 128;

impl Node {
    /// True if a member with this name or id was removed recently, as far as this replica knows.
    pub(crate) async fn was_member(&self, word: &str) -> bool {
        self.former().await.is_some_and(|(_, words)| words.iter().any(|known| known == word))
    }

    /// Records a member that is about to be removed. A failure costs only the exit status of a repeated command.
    pub(crate) async fn note_former(&self, member: MemberId, name: &str) {
        let Some((before, mut words)) = self.former().await else { return };
        let id = member.to_string();
        if words.contains(&id) {
            return;
        }
        words.extend([name.to_owned(), id]);
        words.drain(..words.len().saturating_sub(KEPT));
        let value = serde_json::Value::from(words).to_string().into_bytes();
        if !replace_key(self, KEY.to_owned(), before, value).await {
            tracing::debug!("the removal of {name} was not recorded");
        }
    }

    async fn former(&self) -> Option<(Option<Bytes>, Vec<String>)> {
        let view = self.view()?.clone();
        let row = tokio::task::spawn_blocking(move || view.kv_get(KEY.as_bytes())).await;
        let value = row.ok()?.ok()?.value.map(|row| row.value);
        let words = value.as_ref().and_then(|value| serde_json::from_slice(value).ok());
        Some((value, words.unwrap_or_default()))
    }
}
