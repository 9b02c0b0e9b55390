//! The messages of the API, by field number. Unknown fields are ignored.
//!
//! The members of a `oneof` are ordinary fields here, and numbers that are never negative in a response are unsigned.
//! Neither changes the encoding.

use super::declare::messages;
use super::json::{Json, Names, is_field, write_field};
use bytes::Bytes;
use holdfast_service::mvcc::{KeyRange, KeyValue, RangeEnd};
use serde_json::Value;

type Empty = ();

messages! {
    Header { 1 cluster_id: u64, 2 member_id: u64, 3 revision: u64, 4 raft_term: u64 }
    /// The response of every method that returns nothing else.
    Done { 1 header: Header }
    Record { 1 key: Bytes, 2 create_revision: u64, 3 mod_revision: u64, 4 version: u64, 5 value: Bytes, 6 lease: i64 }

    RangeRequest {
        1 key: Bytes, 2 range_end: Bytes, 3 limit: i64, 4 revision: i64,
        5 sort_order: {NONE ASCEND DESCEND}, 6 sort_target: {KEY VERSION CREATE MOD VALUE},
        7 serializable: bool, 8 keys_only: bool, 9 count_only: bool,
        10 min_mod_revision: i64, 11 max_mod_revision: i64, 12 min_create_revision: i64, 13 max_create_revision: i64,
    }
    RangeResponse { 1 header: Header, 2 kvs: [Record], 3 more: bool, 4 count: u64 }
    PutRequest {
        1 key: Bytes, 2 value: Bytes, 3 lease: i64, 4 prev_kv: bool, 5 ignore_value: bool, 6 ignore_lease: bool,
    }
    PutResponse { 1 header: Header, 2 prev_kv: Record }
    DeleteRequest { 1 key: Bytes, 2 range_end: Bytes, 3 prev_kv: bool }
    DeleteResponse { 1 header: Header, 2 deleted: u64, 3 prev_kvs: [Record] }
    Compare {
        1 result: {EQUAL GREATER LESS NOT_EQUAL}, 2 target: {VERSION CREATE MOD VALUE LEASE}, 3 key: Bytes,
        4 version: i64, 5 create_revision: i64, 6 mod_revision: i64, 7 value: Bytes, 8 lease: i64, 64 range_end: Bytes,
    }
    RequestOp {
        1 request_range: RangeRequest, 2 request_put: PutRequest,
        3 request_delete_range: DeleteRequest, 4 request_txn: TxnRequest,
    }
    ResponseOp {
        1 response_range: RangeResponse, 2 response_put: PutResponse,
        3 response_delete_range: DeleteResponse, 4 response_txn: TxnResponse,
    }
    TxnRequest { 1 compare: [Compare], 2 success: [RequestOp], 3 failure: [RequestOp] }
    TxnResponse { 1 header: Header, 2 succeeded: bool, 3 responses: [ResponseOp] }
    CompactRequest { 1 revision: i64 }

    WatchRequest { 1 create_request: WatchCreate, 2 cancel_request: WatchCancel, 3 progress_request: Empty }
    WatchCreate {
        1 key: Bytes, 2 range_end: Bytes, 3 start_revision: i64, 4 progress_notify: bool,
        5 filters: [{NOPUT NODELETE}], 6 prev_kv: bool, 7 watch_id: i64, 8 fragment: bool,
    }
    WatchCancel { 1 watch_id: i64 }
    WatchResponse {
        1 header: Header, 2 watch_id: i64, 3 created: bool, 4 canceled: bool, 5 compact_revision: u64,
        6 cancel_reason: String, 7 fragment: bool, 11 events: [Event],
    }
    Event { 1 kind "type": {PUT DELETE}, 2 kv: Record, 3 prev_kv: Record }

    GrantRequest { 1 ttl: i64, 2 id: i64 }
    /// Names a lease to revoke, renew or list.
    Lease { 1 id "ID": i64 }
    TimeToLiveRequest { 1 id: i64, 2 keys: bool }
    /// The response to a grant or a renewal.
    LeaseResponse { 1 header: Header, 2 id "ID": i64, 3 ttl "TTL": u64 }
    TimeToLiveResponse {
        1 header: Header, 2 id "ID": i64, 3 ttl "TTL": i64, 4 granted_ttl "grantedTTL": u64, 5 keys: [Bytes],
    }
    LeasesResponse { 1 header: Header, 2 leases: [Lease] }

    LockRequest { 1 name: Bytes, 2 lease: i64 }
    LockResponse { 1 header: Header, 2 key: Bytes }
    UnlockRequest { 1 key: Bytes }
    LeaderKey { 1 name: Bytes, 2 key: Bytes, 3 rev: u64, 4 lease: i64 }
    CampaignRequest { 1 name: Bytes, 2 lease: i64, 3 value: Bytes }
    CampaignResponse { 1 header: Header, 2 leader: LeaderKey }
    ProclaimRequest { 1 leader: LeaderKey, 2 value: Bytes }
    ResignRequest { 1 leader: LeaderKey }
    LeaderRequest { 1 name: Bytes }
    LeaderResponse { 1 header: Header, 2 kv: Record }

    MembersRequest { 1 linearizable: bool }
    Member { 1 id "ID": u64, 2 name: String, 4 client_urls "clientURLs": [String], 5 is_learner "isLearner": bool }
    MembersResponse { 1 header: Header, 2 members: [Member] }
    StatusResponse {
        1 header: Header, 2 version: String, 3 db_size "dbSize": u64, 4 leader: u64, 5 raft_index "raftIndex": u64,
        6 raft_term "raftTerm": u64, 7 raft_applied_index "raftAppliedIndex": u64, 8 errors: [String],
        9 db_size_in_use "dbSizeInUse": u64, 10 is_learner "isLearner": bool, 11 storage_version "storageVersion": String,
        12 db_size_quota "dbSizeQuota": u64, 13 downgrade_info "downgradeInfo": Empty,
    }
    SnapshotResponse { 1 header: Header, 2 remaining_bytes: u64, 3 blob: Bytes }
    HealthRequest { 1 service: String }
    HealthResponse { 1 status: {UNKNOWN SERVING NOT_SERVING SERVICE_UNKNOWN} }
    AlarmRequest { 1 action: {GET ACTIVATE DEACTIVATE} }
    AlarmMember { 1 member_id "memberID": u64, 2 alarm: {NONE NOSPACE CORRUPT} }
    AlarmResponse { 1 header: Header, 2 alarms: [AlarmMember] }
    AuthenticateRequest { 1 name: String, 2 password: String }
    AuthenticateResponse { 1 header: Header, 2 token: String }
}

impl From<KeyValue> for Record {
    fn from(KeyValue { key, value, created, modified, version, lease }: KeyValue) -> Self {
        Self { key, create_revision: created, mod_revision: modified, version, value, lease }
    }
}

/// The keys that `key` and `range_end` select.
pub(super) fn key_range(start: Bytes, end: Bytes) -> KeyRange {
    let end = match *end {
        [] => RangeEnd::Single,
        [0] => RangeEnd::Unbounded,
        _ => RangeEnd::Before(end),
    };
    KeyRange { start, end }
}

/// Raises a negative number to zero.
pub(super) fn unsigned(number: i64) -> u64 {
    number.max(0).unsigned_abs()
}
