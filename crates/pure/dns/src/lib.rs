//! Consul's DNS interface, without I/O.
//!
//! [`Responder`] turns a request packet into a response packet:
//!
//! 1. [`codec`] decodes the untrusted packet into a [`Request`].
//! 2. The [`Zone`] determines whether the name is in a served zone, a reverse lookup, or external.
//! 3. [`parse`] turns the labels into a lookup: service, node, prepared query, virtual IP and so
//!    on, with its partition, namespace and peer or datacenter.
//! 4. The lookup becomes queries to the state store, and their results become the records of a
//!    [`Draft`]. Instances are drawn at random until the response is full.
//! 5. The draft is truncated to the transport's size limit and encoded.
//!
//! Names outside the zones, including CNAME targets, need a recursor. The responder returns such
//! work as a [`Step`] for the listener to perform. The time and the random seed are inputs too, so
//! answers are deterministic.

mod domain_name;
mod record;
mod request;

mod location;

mod name;
mod reverse;
mod zone;

mod address;
mod candidates;
mod lookup;
mod source;
mod text;
mod ttl;

mod answer;
mod draft;

pub mod codec;
mod truncate;

pub mod recurse;
mod respond;

pub use answer::{AnswerContext, ExecuteQuery, PreparedQueryCall, Resolved};
pub use candidates::CandidateCache;
pub use domain_name::DomainName;
pub use draft::{Draft, Rcode};
pub use location::{Cluster, Group, Location};
pub use name::{ParsedName, parse};
pub use record::{Authority, Record, RecordData, RecordType, Service};
pub use request::{Edns, Request, Subnet, Transport};
pub use respond::{PendingAnswer, Responder, Step};
pub use source::{Lookup, ReadFailure, SharedRows, Source, unshared};
pub use zone::{InvalidDomain, Zone};
