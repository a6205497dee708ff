//! Validation of prepared queries.

use syntax::duration::{DurationError, GoDuration};

use super::{PreparedQuery, TemplateError};
use crate::{Str, acl::REDACTED, catalog::MetaError, catalog::validate_meta_filter};

/// An invalid prepared query. The messages match Consul's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidQuery {
    #[error("Must be bound to a session")]
    MissingSession,
    #[error(
        "Bad Token '{REDACTED}', it looks like a query definition with a redacted token was submitted"
    )]
    RedactedToken,
    #[error("Must provide a Service name to query")]
    MissingService,
    #[error("Bad NearestN '{0}', must be >= 0")]
    NegativeNearestN(i64),
    #[error("Targets cannot be populated with NearestN or Datacenters")]
    ConflictingFailover,
    #[error("SamenessGroup cannot be set with Failover or Peer")]
    SamenessGroup,
    #[error(transparent)]
    Meta(#[from] MetaError),
    #[error("Bad DNS TTL '{text}': {cause}")]
    InvalidTtl { text: Str, cause: DurationError },
    #[error("DNS TTL '{0}', must be >=0")]
    NegativeTtl(i64),
    #[error(transparent)]
    Template(#[from] TemplateError),
}

impl PreparedQuery {
    /// Runs all validation that does not depend on other rows, returning the first violation.
    pub fn validate(&self) -> Result<(), InvalidQuery> {
        if !self.is_named() && self.session.is_empty() {
            return Err(InvalidQuery::MissingSession);
        }
        if self.token.expose() == REDACTED {
            return Err(InvalidQuery::RedactedToken);
        }
        let service = &self.service;
        let failover = &self.service.failover;
        if service.service.is_empty() {
            return Err(InvalidQuery::MissingService);
        }
        if failover.nearest_n < 0 {
            return Err(InvalidQuery::NegativeNearestN(failover.nearest_n));
        }
        let has_datacenters = failover.nearest_n > 0 || !failover.datacenters.is_empty();
        if has_datacenters && !failover.targets.is_empty() {
            return Err(InvalidQuery::ConflictingFailover);
        }
        validate_meta_filter(&service.node_meta)?;
        let has_targets = has_datacenters || !failover.targets.is_empty();
        if !service.sameness_group.is_empty() && (has_targets || !service.peer.is_local()) {
            return Err(InvalidQuery::SamenessGroup);
        }
        if !self.dns.ttl.is_empty() {
            let ttl: Result<GoDuration, _> = self.dns.ttl.parse();
            let ttl = ttl
                .map_err(|cause| InvalidQuery::InvalidTtl { text: self.dns.ttl.clone(), cause })?;
            if ttl < GoDuration::ZERO {
                return Err(InvalidQuery::NegativeTtl(ttl.0));
            }
        }
        if self.is_template() {
            // Render with the shortest name the template can match.
            self.render(&self.name)?;
        }
        Ok(())
    }
}
