//! Envoy configuration: resources rendered from a plan, and the delta xDS protocol, without I/O.
