//! The operations that clients can request, independent of any protocol.
