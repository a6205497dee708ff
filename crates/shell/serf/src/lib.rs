//! Runs the gossip state machine on UDP and TCP sockets.
