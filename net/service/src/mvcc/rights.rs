//! Checks ranges of keys against grants, which name a key or a prefix. A range must lie within one grant.
//!
//! A lease has no owner. Renewing it, revoking it or attaching a key takes the right to write all of its keys.

use holdfast_fsm::mvcc::{KeyRange, LeaseId, MvccCommand, Op, RangeEnd, Txn};
use holdfast_fsm::rules::KV_RESERVED;
use holdfast_node::auth::caller::Caller;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::error::Error;

/// The key, or the longest prefix, that covers a range.
fn cover(KeyRange { start, end }: &KeyRange) -> Subject<'_> {
    let end = match end {
        RangeEnd::Single => return Subject::Key(start),
        RangeEnd::Unbounded => return Subject::Keys(b""),
        RangeEnd::Before(end) => end,
    };
    let shared = start.iter().zip(end).take_while(|(a, b)| a == b).count();
    match (&start[shared..], &end[shared..]) {
        ([], [0]) => Subject::Key(start),
        ([first, ..], [last]) if first.checked_add(1) == Some(*last) => {
            Subject::Keys(&start[..=shared])
        }
        _ => Subject::Keys(&start[..shared]),
    }
}

pub(super) fn must_access(caller: &Caller, access: Access, keys: &KeyRange) -> Result<(), Error> {
    match cover(keys) {
        // The store treats this range as empty.
        Subject::Key(key) | Subject::Keys(key) if key.starts_with(KV_RESERVED) => {
            caller.must(access, Subject::Keys(b""))
        }
        subject => caller.must(access, subject),
    }
}

/// Requires the rights for every part of every branch.
pub(super) fn must_run(caller: &Caller, txn: &Txn) -> Result<(), Error> {
    txn.compare.iter().try_for_each(|it| must_access(caller, Access::Read, &it.keys))?;
    txn.ops().try_for_each(|op| match op {
        Op::Range(range) => must_access(caller, Access::Read, &range.keys),
        Op::Put(put) => caller.must(Access::Write, Subject::Key(&put.key)),
        Op::Delete(delete) => must_access(caller, Access::Write, &delete.keys),
        Op::Txn(nested) => must_run(caller, nested),
    })
}

/// The leases that a command revokes or attaches a key to, in any branch. A caller that may write all keys needs no check.
pub(super) fn leases_to_check(caller: &Caller, command: &MvccCommand) -> Vec<LeaseId> {
    fn attached(txn: &Txn, leases: &mut Vec<LeaseId>) {
        for op in txn.ops() {
            match op {
                // A put that keeps the key's lease attaches nothing.
                Op::Put(put) => leases.extend(put.lease.filter(|id| *id != 0)),
                Op::Txn(nested) => attached(nested, leases),
                Op::Range(_) | Op::Delete(_) => {}
            }
        }
    }
    let mut leases = Vec::new();
    match command {
        _ if caller.may(Access::Write, Subject::Keys(b"")) => {}
        MvccCommand::Txn(txn) => attached(txn, &mut leases),
        MvccCommand::Revoke { lease, .. } => leases.push(*lease),
        _ => {}
    }
    leases.sort_unstable();
    leases.dedup();
    leases
}

/// The end of the widest grant that gives this access to the key, or `None` if no grant does.
pub(super) fn granted_until(caller: &Caller, access: Access, key: &[u8]) -> Option<RangeEnd> {
    caller.may(access, Subject::Key(key)).then(|| {
        let mut prefixes = (0..=key.len()).map(|length| &key[..length]);
        let shortest = prefixes.find(|prefix| caller.may(access, Subject::Keys(prefix)));
        shortest.map_or(RangeEnd::Single, |prefix| KeyRange::prefix(prefix.to_vec()).end)
    })
}

/// The error for a lease with a key that the caller may not access. It names no key, because the caller may not know of it.
pub(super) fn foreign_lease(caller: &Caller, access: Access) -> Error {
    caller.forbidden(access, "all keys of the lease")
}

/// Using leases takes this access to at least one key.
pub(super) fn must_use_leases(caller: &Caller, access: Access) -> Result<(), Error> {
    let is_allowed = caller.grants.iter().any(|grant| grant.allows_some_key(access));
    is_allowed.ok_or_else(|| caller.forbidden(access, "any key"))
}

#[cfg(test)]
mod model_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_node::auth::caller::Principal;

    #[test]
    fn the_keys_of_a_lease_are_skipped_to_the_end_of_their_widest_grant() {
        let grants = ["write:keys:a/b/*", "write:keys:a/*", "write:keys:c", "read:keys:*"];
        let grants = grants.iter().map(|it| it.parse().unwrap()).collect();
        let caller = Caller { who: Principal::Anybody, grants };
        let until = |key: &str| granted_until(&caller, Access::Write, key.as_bytes());
        assert_eq!(until("a/b/1"), Some(RangeEnd::Before("a0".into())));
        assert_eq!(until("c"), Some(RangeEnd::Single));
        assert_eq!([until("a0"), until("c1")], [None, None]);
        assert_eq!(granted_until(&caller, Access::Read, b"z"), Some(RangeEnd::Unbounded));
    }

    #[test]
    fn a_range_is_allowed_exactly_if_its_grant_covers_every_key_in_it() {
        let longer = |keys: &[Vec<u8>]| {
            let last = [&b""[..], b"\0", b"a", b"b", b"c", b"\xff"];
            keys.iter().flat_map(|key| last.map(|last| [key, last].concat())).collect::<Vec<_>>()
        };
        let bounds = longer(&longer(&[b"a".to_vec(), b"b".to_vec()]));
        let keys = longer(&bounds);
        for grant in ["read:keys:a*", "read:keys:ab*", "read:keys:ab"] {
            let caller = Caller { who: Principal::Anybody, grants: vec![grant.parse().unwrap()] };
            let denied = |key: &&Vec<u8>| !caller.may(Access::Read, Subject::Key(key));
            let denied: Vec<_> = keys.iter().filter(denied).collect();
            for start in &bounds {
                let ends = bounds.iter().filter(|end| *end > start);
                let ends = ends.map(|end| RangeEnd::Before(end.clone().into()));
                for end in ends.chain([RangeEnd::Single, RangeEnd::Unbounded]) {
                    let range = KeyRange { start: start.clone().into(), end };
                    let is_denied = must_access(&caller, Access::Read, &range).is_err();
                    let leaks = denied.iter().any(|key| range.contains(key));
                    assert_eq!(is_denied, leaks, "{grant}: {range:?}");
                }
            }
        }
    }
}
