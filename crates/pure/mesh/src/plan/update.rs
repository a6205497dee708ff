//! The messages that keep a proxy's configuration current.

use std::sync::Arc;

use model::Secret;

use super::{Endpoints, EndpointsQuery, Identity, Plan};

/// The parts of a proxy's configuration that changed since the previous update.
///
/// The first update has a plan. An update with a plan also has the endpoints and leaves that the
/// previous plan did not name, so the receiver's state is complete after each update. The receiver
/// forgets those that the new plan does not name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Update {
    pub plan: Option<Arc<Plan>>,
    pub endpoints: Vec<(EndpointsQuery, Arc<Endpoints>)>,
    /// `None` if the leaf cannot be obtained, for example for lack of a permission. The filter
    /// chains and clusters that need it then carry no traffic.
    pub leaves: Vec<(Identity, Option<Arc<Leaf>>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// The leaf, followed by its intermediates.
    pub chain_pem: String,
    pub key_pem: Secret<String>,
}
