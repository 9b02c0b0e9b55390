//! Reads of large ranges on a view: shorter pages, reserved memory, and the index of keys.

use crate::common::mvcc_pages::replica;
use crate::common::replica::{Replica, all, delete, put};
use holdfast_fsm::mvcc::{KeyRange, Range};
use holdfast_log::MemDisk;

#[test]
fn count_at_a_past_revision_excludes_keys_created_since() {
    let mut replica = replica(&MemDisk::new(), 1 << 20);
    let write = |replica: &mut Replica, n: u32| replica.commit(&put(&format!("{n:04}"), "v", 0));
    let past = (0..1000).map(|n| write(&mut replica, 2 * n)).fold(0, u64::max);
    let page = Range { limit: Some(10), revision: Some(past), ..Range::of(all()) };
    assert_eq!(replica.range(&page).count, 1000);
    replica.commit(&delete(KeyRange::prefix("150")));
    [801, 1502, 1999].into_iter().for_each(|n| _ = write(&mut replica, n));
    assert_eq!(replica.range(&page).count, 1000);
    assert_eq!(replica.range(&Range { revision: None, ..page }).count, 998);
}
