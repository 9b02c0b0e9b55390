//! The methods of the API, and what replaces those that are not implemented.

use super::call::Call;
use super::format::Format;
use super::status::{Code, Result, Status};
use super::{cluster, election, health, kv, lease, snapshot, watch};
use crate::limits::Class;
use axum::response::Response;
use futures_util::future::BoxFuture;

pub(super) struct Method {
    pub(super) path: &'static str,
    /// Its paths in the JSON gateway, after the version.
    gateway: &'static [&'static str],
    pub(super) class: Class,
    pub(super) handler: fn(Call) -> BoxFuture<'static, Result<Response>>,
}

pub(super) const UNARY: &str = "unary";

impl Method {
    /// False if errors can keep their own text: the Go client repeats the call anyway, or it is meant for one member.
    pub(super) fn needs_redirect(&self) -> bool {
        let keep = ["KV/Range", "Maintenance/", "Cluster/", "Health/"];
        self.kind() == UNARY && !keep.iter().any(|it| self.path.contains(it))
    }

    /// Its `grpc_type` in the metrics.
    pub(super) fn kind(&self) -> &'static str {
        match self.path {
            "/etcdserverpb.Watch/Watch" | "/etcdserverpb.Lease/LeaseKeepAlive" => "bidi_stream",
            "/v3electionpb.Election/Observe"
            | "/etcdserverpb.Maintenance/Snapshot"
            | "/grpc.health.v1.Health/Watch" => "server_stream",
            _ => UNARY,
        }
    }
}

macro_rules! methods {
    ($($path:literal $class:ident $handler:path, $($gateway:literal)*;)*) => {
        pub(super) static METHODS: &[Method] = &[$(Method {
            path: $path,
            gateway: &[$($gateway),*],
            class: Class::$class,
            handler: |call| Box::pin($handler(call)),
        }),*];
    };
}

methods! {
    "/etcdserverpb.KV/Range"              Request kv::range,             "kv/range";
    "/etcdserverpb.KV/Put"                Request kv::put,               "kv/put";
    "/etcdserverpb.KV/Txn"                Request kv::txn,               "kv/txn";
    "/etcdserverpb.KV/DeleteRange"        Request kv::delete,            "kv/deleterange";
    "/etcdserverpb.KV/Compact"            Request kv::compact,           "kv/compaction";
    "/etcdserverpb.Watch/Watch"           Wait    watch::watch,          "watch";
    "/etcdserverpb.Lease/LeaseGrant"      Request lease::grant,          "lease/grant";
    "/etcdserverpb.Lease/LeaseRevoke"     Request lease::revoke,         "lease/revoke" "kv/lease/revoke";
    "/etcdserverpb.Lease/LeaseKeepAlive"  Renewal lease::keep_alive,     "lease/keepalive";
    "/etcdserverpb.Lease/LeaseTimeToLive" Request lease::time_to_live,   "lease/timetolive" "kv/lease/timetolive";
    "/etcdserverpb.Lease/LeaseLeases"     Request lease::list,           "lease/leases" "kv/lease/leases";
    "/v3lockpb.Lock/Lock"                 Lock    election::lock,        "lock/lock";
    "/v3lockpb.Lock/Unlock"               Request election::unlock,      "lock/unlock";
    "/v3electionpb.Election/Campaign"     Lock    election::campaign,    "election/campaign";
    "/v3electionpb.Election/Proclaim"     Request election::proclaim,    "election/proclaim";
    "/v3electionpb.Election/Resign"       Request election::resign,      "election/resign";
    "/v3electionpb.Election/Leader"       Request election::leader,      "election/leader";
    "/v3electionpb.Election/Observe"      Wait    election::observe,     "election/observe";
    "/etcdserverpb.Maintenance/Status"    Probe   cluster::status,       "maintenance/status";
    "/etcdserverpb.Maintenance/Alarm"     Request cluster::alarm,        "maintenance/alarm";
    "/etcdserverpb.Maintenance/Snapshot"  Request snapshot::snapshot,    "maintenance/snapshot";
    "/etcdserverpb.Cluster/MemberList"    Request cluster::members,      "cluster/member/list";
    "/etcdserverpb.Auth/Authenticate"     Login   cluster::authenticate, "auth/authenticate";
    "/etcdserverpb.Maintenance/Defragment" Request cluster::defragment,  "maintenance/defragment";
    "/grpc.health.v1.Health/Check"        Probe   health::check,         ;
    "/grpc.health.v1.Health/Watch"        HealthWatch health::watch,     ;
}

/// The start of a gRPC method, the start of its gateway path, and what to do instead. The first match applies.
#[rustfmt::skip]
const REPLACED: &[(&str, &str, &str)] = &[
    ("KV/RangeStream", "kv/rangestream", "use `Range`, with a limit if the range is large"),
    ("Cluster/MemberAdd", "cluster/member/add", "use `holdfast cluster join`"),
    ("Cluster/MemberRemove", "cluster/member/remove", "use `holdfast cluster leave` or `holdfast cluster forget`"),
    ("Cluster/MemberUpdate", "cluster/member/update", "restart `holdfast serve` with the new address"),
    ("Cluster/MemberPromote", "cluster/member/promote", "use `holdfast cluster promote`"),
    ("Maintenance/MoveLeader", "maintenance/transfer-leadership", "use `holdfast cluster transfer`"),
    ("Maintenance/Hash", "maintenance/hash", "`holdfast status` shows the digest of each member"),
    ("Maintenance/Downgrade", "maintenance/downgrade", "see `holdfast serve --upgrade-entry-types`"),
    ("Auth/User", "auth/user/", "use `holdfast user`"),
    ("Auth/Role", "auth/role/", "use `holdfast role`"),
    ("Auth/AuthStatus", "auth/status", "use `holdfast whoami`"),
    ("Auth/", "auth/", "`holdfast user add NAME --admin --data-dir DIR` turns authentication on permanently"),
];

/// The position of a method in [`METHODS`].
pub(super) fn find(format: Format, path: &str) -> Result<usize> {
    let found = METHODS.iter().position(|method| match format {
        Format::Grpc => method.path == path,
        Format::Json => method.gateway.contains(&path),
    });
    found.ok_or_else(|| missing(path))
}

fn missing(path: &str) -> Status {
    let name = path.trim_prefix("/etcdserverpb.");
    let replaced =
        REPLACED.iter().find(|(grpc, json, _)| name.starts_with(grpc) || name.starts_with(json));
    let advice = replaced.map_or("see `holdfast --help`", |(.., advice)| advice);
    Code::Unimplemented.with(format!("Holdfast does not implement {name}; {advice}"))
}
