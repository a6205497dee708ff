//! Request parsing: tokens, tenancy, read options and bodies.

pub(crate) mod assumed_tenancy;
pub(crate) mod body;
pub(crate) mod body_budget;
pub(crate) mod client_address;
pub(crate) mod datacenter_alias;
pub(crate) mod decode;
pub(crate) mod read_options;
pub(crate) mod scope;
pub(crate) mod subject;
pub(crate) mod tenancy;
pub(crate) mod token;
pub(crate) mod upload;
