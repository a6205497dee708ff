//! Consul's gossip protocols, memberlist and Serf, as state machines without I/O.
