//! Draws reads of every kind.

use super::Draw;
use crate::model::Query;
use holdfast_fsm::view::Position;

impl Draw<'_> {
    /// A query with its page size.
    pub fn query(&mut self) -> (Query, usize) {
        let (name, limit) = (self.name(), self.one_of("page", &[8, 1, 2, 3, 0]));
        let after = self.choices.chance("after", 500).then(|| name.clone());
        let query = match self.choices.between("query", 0, 17) {
            0 => Query::Key(self.key()),
            1 | 2 => {
                let prefix = self.one_of("prefix", &["", "x", "x1", "k", "_holdfast/"]);
                Query::Scan(prefix.into(), self.maybe("after-key", 400, Self::key))
            }
            3 => Query::Expiring,
            4 => Query::Topic(name),
            5 => Query::Topics(after),
            6 => Query::Schemas(name, self.one_of("version", &[0, 1, 2, 3])),
            7 => Query::Placements(name, self.one_of("partition", &[0, 1, 2])),
            8 => Query::OwnedBy(self.owner()),
            9 => Query::Links(after),
            10 => self.tombstone().map_or(Query::Members, Query::Tombstone),
            11 => {
                let after = self.tombstone().filter(|_| after.is_some());
                Query::Reapable(after, self.keep_ms(), self.one_of("now", &[0, self.now + 1000]))
            }
            12 => Query::Members,
            13 => Query::Response(self.ticket()),
            14 => Query::Streams(after),
            15 => Query::Events(name, Position::Of(self.name())),
            _ => {
                let version = self.model.streams.live.get(&name).map_or(0, |it| it.version);
                Query::Events(name, Position::After(self.choices.between("from", 0, version + 2)))
            }
        };
        (query, limit)
    }
}
