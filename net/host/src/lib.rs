//! A production host for any Holdfast state machine: transport, bootstrap, membership and Raft groups.
#![forbid(unsafe_code)]
