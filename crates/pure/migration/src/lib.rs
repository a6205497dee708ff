//! The replacement of a Consul cluster's servers, as state machines without I/O.
