//! Tests of the client and the acceptor together, over in-memory connections in virtual time.

mod agent_ca;
mod calls;
mod exclusion;
mod fixture;
mod tls;
mod untrusted_input;
