//! DNS: a question → a query to the store; its answer → records.
//!
//! [`Responder`] takes a packet and gives a packet. What it cannot know itself, addresses of names
//! outside of the zones, comes back as a [`Step`] for the listener to carry out.
#![warn(missing_docs)]

mod domain_name;
mod record;
mod request;

mod place;

mod name;
mod reverse;
mod zone;

mod address;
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

pub use answer::{Execute, Moment, Resolved, Wanted};
pub use domain_name::DomainName;
pub use draft::{Draft, Rcode};
pub use name::{Asked, parse};
pub use place::{Cluster, Place};
pub use record::{Authority, Data, Record, RecordType, Service};
pub use request::{Edns, Request, Subnet, Transport};
pub use respond::{Responder, Step, Unfinished};
pub use source::{Lookup, Source};
pub use zone::{InvalidDomain, Zone};
