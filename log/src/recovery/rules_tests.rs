use super::*;

/// Every combination of the numbers below `shape`.
fn combinations(shape: &[usize]) -> Vec<Vec<usize>> {
    shape.iter().fold(vec![Vec::new()], |all, size| {
        let with = |one: &Vec<usize>| {
            let one = one.clone();
            (0..*size).map(move |value| [one.clone(), vec![value]].concat())
        };
        all.iter().flat_map(with).collect()
    })
}

/// Returns the names of the matching rows, without using the lookup table.
fn covering<V, const N: usize>(rows: &[Row<V, N>], facts: &[usize]) -> Vec<&'static str> {
    let covers =
        |row: &&Row<V, N>| row.covers.iter().zip(facts).all(|(set, value)| set >> value & 1 == 1);
    rows.iter().filter(covers).map(|row| row.name).collect()
}

const DURABILITY: [Durability; 2] = [Durability::Durable, Durability::Unconfirmed];
const READ_RESULTS: [ReadResult; 4] =
    [ReadResult::Valid, ReadResult::Unchained, ReadResult::Invalid, ReadResult::Blank];
const PRECEDING: [Preceding; 3] = [Preceding::Valid, Preceding::Corrupt, Preceding::EndOfLog];
const INDEXED_AS: [IndexedAs; 4] =
    [IndexedAs::Entry, IndexedAs::Control, IndexedAs::BatchHeader, IndexedAs::Nothing];
const LATER_HARD_STATE: [LaterHardState; 2] = [LaterHardState::Yes, LaterHardState::No];
const HEADER_STATES: [HeaderState; 6] = [
    HeaderState::BothValid,
    HeaderState::OneValid,
    HeaderState::Invalid,
    HeaderState::Zero,
    HeaderState::NewerFormat,
    HeaderState::NoFile,
];

fn record_facts(facts: &[usize]) -> RecordFacts {
    RecordFacts {
        durability: DURABILITY[facts[0]],
        read_result: READ_RESULTS[facts[1]],
        preceding: PRECEDING[facts[2]],
        indexed_as: INDEXED_AS[facts[3]],
        later_hard_state: LATER_HARD_STATE[facts[4]],
    }
}

fn segment_facts(facts: &[usize]) -> SegmentFacts {
    SegmentFacts {
        header_state: HEADER_STATES[facts[0]],
        age: [Age::Older, Age::Newest][facts[1]],
        has_records: [HasRecords::Yes, HasRecords::No][facts[2]],
        known_synced: [KnownSynced::Yes, KnownSynced::No][facts[3]],
        length: [Length::Full, Length::Short][facts[4]],
        tail_copy: [TailCopy::Complete, TailCopy::Partial][facts[5]],
    }
}

#[test]
fn record_facts_match_exactly_one_row() {
    let all = combinations(&RECORD_SHAPE);
    assert_eq!(all.len(), 192);
    for facts in &all {
        assert_eq!(
            covering(RECORD_ROWS, facts),
            [for_record(record_facts(facts)).name],
            "{:?}",
            record_facts(facts)
        );
    }
    let used = |name| all.iter().any(|facts| for_record(record_facts(facts)).name == name);
    assert!(RECORD_ROWS.iter().all(|row| used(row.name)), "no row is superfluous");
}

#[test]
fn segment_facts_match_exactly_one_row() {
    let all = combinations(&SEGMENT_SHAPE);
    assert_eq!(all.len(), 192);
    for facts in &all {
        let (facts, rows) = (segment_facts(facts), covering(SEGMENT_ROWS, facts));
        assert_eq!(rows, [for_segment(facts).name], "{facts:?}");
    }
    let used = |name| all.iter().any(|facts| for_segment(segment_facts(facts)).name == name);
    assert!(SEGMENT_ROWS.iter().all(|row| used(row.name)), "no row is superfluous");
}

#[test]
fn row_check_detects_gaps_and_overlaps() {
    let row = |covers| Row { name: "X", covers, verdict: RecordVerdict::Keep, why: "" };
    assert_eq!(matching_rows(&[row([1])], &[2], 1).1, 0, "a gap");
    assert_eq!(matching_rows(&[row([1]), row([3])], &[2], 0).1, 2, "an overlap");
    assert_eq!(matching_rows(&[row([1]), row([2])], &[2], 1), (1, 1));
}

/// Checks the safety properties for every combination of facts.
#[test]
fn record_rules_are_safe() {
    for facts in combinations(&RECORD_SHAPE) {
        let facts = record_facts(&facts);
        let row = for_record(facts);
        let below = facts.durability == Durability::Durable;
        let verifies = facts.read_result == ReadResult::Valid;
        match row.verdict {
            // Torn writes occur only after D, and corruption only before it.
            RecordVerdict::Truncate | RecordVerdict::Ignore => assert!(!below, "{facts:?}"),
            RecordVerdict::CorruptEntry
            | RecordVerdict::CorruptRange
            | RecordVerdict::Restore
            | RecordVerdict::Superseded => {
                assert!(below && facts.preceding != Preceding::EndOfLog, "{facts:?}");
                assert!(!verifies, "{facts:?}");
            }
            // A member is fenced only if no later hard state exists.
            RecordVerdict::Fence => {
                assert!(below && facts.later_hard_state == LaterHardState::No, "{facts:?}")
            }
            RecordVerdict::Keep => assert!(facts.preceding != Preceding::EndOfLog, "{facts:?}"),
            RecordVerdict::Impossible => {
                assert!(facts.preceding != Preceding::Valid, "{facts:?}");
            }
        }
        // If the corrupt record may have been the last hard state, the member must be fenced.
        let hard = matches!(facts.indexed_as, IndexedAs::BatchHeader | IndexedAs::Nothing);
        let lost = !verifies && below && facts.preceding == Preceding::Valid;
        if lost
            && hard
            && facts.later_hard_state == LaterHardState::No
            && facts.read_result != ReadResult::Unchained
        {
            assert_eq!(row.verdict, RecordVerdict::Fence, "{facts:?}");
        }
    }
}

#[test]
fn segment_rules_are_safe() {
    for facts in combinations(&SEGMENT_SHAPE) {
        let facts = segment_facts(&facts);
        let row = for_segment(facts);
        let header = matches!(facts.header_state, HeaderState::BothValid | HeaderState::OneValid);
        match row.verdict {
            // Only the newest segment can be empty, and only if D does not reach it.
            SegmentVerdict::RemoveEmpty => assert!(
                facts.header_state == HeaderState::Zero
                    && facts.length == Length::Full
                    && facts.age == Age::Newest
                    && facts.has_records == HasRecords::No
                    && facts.known_synced == KnownSynced::No,
                "{facts:?}"
            ),
            // A copy is discarded only if it was never reported to Raft.
            SegmentVerdict::RedoCopy => assert!(
                facts.tail_copy == TailCopy::Partial
                    && facts.known_synced == KnownSynced::No
                    && facts.age == Age::Newest,
                "{facts:?}"
            ),
            SegmentVerdict::Reject => assert_eq!(facts.header_state, HeaderState::NewerFormat),
            SegmentVerdict::Lost => {
                assert!(facts.header_state == HeaderState::NoFile && facts.age == Age::Older)
            }
            SegmentVerdict::Read | SegmentVerdict::ReadWithOneHeader => {
                assert!(header, "{facts:?}")
            }
            SegmentVerdict::ReadViaSuccessor => {
                assert!(!header && facts.age == Age::Older, "{facts:?}")
            }
            SegmentVerdict::Fence | SegmentVerdict::Impossible => {}
        }
        // A shortened newest segment may have contained anything.
        if header && facts.age == Age::Newest && facts.length == Length::Short {
            assert_eq!(row.verdict, SegmentVerdict::Fence, "{facts:?}");
        }
    }
}

/// The tables as `tables.md` prints them.
fn markdown_tables() -> String {
    let mut text = String::from(
        "| row | durability | read result | preceding | side index | later hard state | verdict | why |\n|---|---|---|---|---|---|---|---|\n",
    );
    for row in RECORD_ROWS {
        let cells = [
            names(&DURABILITY, row.covers[0]),
            names(&READ_RESULTS, row.covers[1]),
            names(&PRECEDING, row.covers[2]),
            names(&INDEXED_AS, row.covers[3]),
            names(&LATER_HARD_STATE, row.covers[4]),
        ];
        let (name, verdict) = (row.name, words(&format!("{:?}", row.verdict)));
        text += &format!("| {name} | {} | {verdict} | {} |\n", cells.join(" | "), row.why);
    }
    text += "\n| row | header | age | has records | known synced | length | tail copy | verdict | why |\n|---|---|---|---|---|---|---|---|---|\n";
    for row in SEGMENT_ROWS {
        let cells = [
            names(&HEADER_STATES, row.covers[0]),
            names(&[Age::Older, Age::Newest], row.covers[1]),
            names(&[HasRecords::Yes, HasRecords::No], row.covers[2]),
            names(&[KnownSynced::Yes, KnownSynced::No], row.covers[3]),
            names(&[Length::Full, Length::Short], row.covers[4]),
            names(&[TailCopy::Complete, TailCopy::Partial], row.covers[5]),
        ];
        let (name, verdict) = (row.name, words(&format!("{:?}", row.verdict)));
        text += &format!("| {name} | {} | {verdict} | {} |\n", cells.join(" | "), row.why);
    }
    text
}

fn names<T: std::fmt::Debug>(values: &[T], set: u8) -> String {
    let covered = values.iter().enumerate().filter(|(n, _)| set >> n & 1 == 1);
    let words: Vec<String> = covered.map(|(_, v)| words(&format!("{v:?}"))).collect();
    if words.len() == values.len() { "any".into() } else { words.join(", ") }
}

/// `CorruptEntry` as `corrupt entry`.
fn words(name: &str) -> String {
    let spaced =
        |c: char| if c.is_uppercase() { format!(" {}", c.to_lowercase()) } else { c.into() };
    name.chars().map(spaced).collect::<String>().trim().to_owned()
}

#[test]
fn book_tables_match_the_rules() {
    let page = include_str!("tables.md");
    assert!(
        page.contains(&markdown_tables()),
        "log/src/recovery/tables.md must contain these tables:\n{}",
        markdown_tables()
    );
}
