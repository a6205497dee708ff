//! Verifies the tenancy of a request whose token a client agent has never resolved.
//!
//! Most tokens supply no tenancy, and their requests must work as `acl.down_policy` says. So the
//! request runs in the fallback, and its result is withheld if the token proves to mean another.

use http::StatusCode;
use model::acl::Subject;
use parking_lot::Mutex;
use server::Identity;

use crate::{error::HttpError, request::tenancy::RequestedTenancy};

/// The lookups of one request in which the fallback stood in for the token's tenancy.
#[derive(Default)]
pub(crate) struct AssumedTenancy(Mutex<Vec<(RequestedTenancy, Subject)>>);

impl AssumedTenancy {
    pub(crate) fn record(&self, requested: &RequestedTenancy, subject: Subject) {
        self.0.lock().push((requested.clone(), subject));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub(crate) fn is_wrong_for(&self, identity: &Identity, agent_partition: &str) -> bool {
        self.0.lock().iter().any(|(requested, subject)| {
            let request = requested.about(*subject, agent_partition);
            identity.tenancy_of(&request) != request.fallback()
        })
    }

    pub(crate) fn error() -> HttpError {
        HttpError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "no server was reachable to find the token's partition and namespace; repeat the \
             request, or name both",
        )
    }
}
