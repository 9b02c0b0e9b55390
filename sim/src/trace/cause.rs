//! Finds the transition that explains a data loss, which the final check reports much later.

use super::figure::{FINAL_CHECK, FROM_TRASH, SETUP_DONE, is_marker};
use super::{Decision, Item, Recording, What};

/// The property that a scenario loses no record.
pub(crate) const DATA_LOSS: &str = "no-live-data-destroyed";

/// Returns the position of the first deletion after the setup. In a run without a setup, it is the
/// last deletion in the topic that lost records.
pub(super) fn of_data_loss(recording: &Recording) -> Option<usize> {
    let (_, evidence) = recording.violation().filter(|(property, _)| *property == DATA_LOSS)?;
    let items = &recording.items;
    let end = items.iter().position(|item| is_marker(item, FINAL_CHECK)).unwrap_or(items.len());
    let items = &items[..end];
    if items.iter().any(|item| is_marker(item, SETUP_DONE)) {
        return after_setup(items);
    }
    let names_topic =
        |text: &str| text.split(' ').any(|word| evidence.contains(&format!(" of {word},")));
    items.iter().rposition(|item| deletion(item).is_some_and(names_topic))
}

/// Returns the position of the first deletion after the setup, if there are both.
pub(crate) fn after_setup(items: &[Item]) -> Option<usize> {
    let setup = items.iter().position(|item| is_marker(item, SETUP_DONE))?;
    (setup..items.len()).find(|at| deletion(&items[*at]).is_some())
}

/// Returns the description of a deletion, unless it only empties the trash.
fn deletion(item: &Item) -> Option<&str> {
    match &item.what {
        What::Guard(Decision::Destroys | Decision::Permits, text) if !text.contains(FROM_TRASH) => {
            Some(text)
        }
        _ => None,
    }
}
