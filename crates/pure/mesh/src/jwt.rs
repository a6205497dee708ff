//! JWT requirements of intentions.
//!
//! A proxy first verifies the tokens of a request for each [`Provider`], and rejects nothing at
//! that stage. Intentions then compare their requirements with the verified claims:
//!
//! ```text
//! request ─► Provider::tokens ─► Provider::check ─► KeySet::candidates ─► signature ─► Verified
//! ```
//!
//! Envoy's `jwt_authn` filter is the reference for every step, including its oddities, so that a
//! token gets the same verdict from both proxies. The built-in proxy supplies the clock, loads the
//! keys and verifies the signature.

mod keys;
mod location;
mod provider;
mod remote;
mod requirement;
mod token;

pub use keys::{Key, KeySet};
pub use location::{Location, Token};
pub(crate) use provider::check_claim_paths;
pub use provider::{Keys, Provider, providers};
pub use remote::{RemoteKeys, Roots};
pub(crate) use requirement::unmet_reason;
pub use requirement::{Verified, describe};
