//! The field numbers of etcd's messages. In a method, the fields of the response follow the semicolon.

macro_rules! fields {
    ($($message:ident { $($($number:literal $field:ident),*);* })*) => {$(
        #[doc = concat!("The fields of `", stringify!($message), "`.")]
        pub mod $message {$($(
            #[doc = concat!("Field ", $number, ".")]
            pub const $field: crate::Field = crate::Field($number);
        )*)*}
    )*};
}

fields! {
    response { 1 HEADER }
    header { 2 MEMBER_ID, 3 REVISION }
    kv { 1 KEY, 2 CREATE_REVISION, 3 MOD_REVISION, 4 VERSION, 5 VALUE }
    range { 1 KEY, 2 END, 3 LIMIT, 4 REVISION, 5 SORT_ORDER, 7 SERIALIZABLE, 9 COUNT_ONLY; 2 KVS, 3 MORE, 4 COUNT }
    put { 1 KEY, 2 VALUE, 3 LEASE, 6 IGNORE_LEASE }
    delete { 1 KEY, 2 END; 2 DELETED }
    txn { 1 COMPARE, 2 SUCCESS, 3 FAILURE; 2 SUCCEEDED, 3 RESPONSES }
    compare { 1 RESULT, 2 TARGET, 3 KEY, 4 VERSION, 7 VALUE }
    op { 1 RANGE, 2 PUT, 3 DELETE, 4 TXN }
    watch { 1 CREATE, 2 CANCEL; 3 CREATED, 4 CANCELED, 5 COMPACT_REVISION, 6 CANCEL_REASON, 7 FRAGMENT, 11 EVENTS }
    create { 1 KEY, 3 START_REVISION, 6 PREV_KV, 7 WATCH_ID, 8 FRAGMENT }
    event { 1 TYPE, 2 KV, 3 PREV_KV }
    lease { ; 2 ID, 3 TTL }
    leases { ; 2 LEASES }
    ttl { 2 WITH_KEYS; 4 GRANTED, 5 KEYS }
    lock { 2 LEASE; 2 KEY }
    campaign { 2 LEASE, 3 VALUE; 2 LEADER }
    proclaim { 2 VALUE }
    leader { ; 2 KV }
    members { ; 2 MEMBERS }
    member { 1 ID, 4 CLIENT_URLS }
    status { ; 2 VERSION, 4 LEADER, 11 STORAGE_VERSION, 12 QUOTA }
    snapshot { ; 2 REMAINING_BYTES, 3 BLOB }
    health { ; 1 STATUS }
    auth { 2 PASSWORD; 2 TOKEN }
}
