//! Broker registrations and leases, as the API uses them.

pub(crate) use holdfast_controller::records::brokers::{
    Broker, Registration as Record, all, lease_key, member_named as bearer, record_key,
};
