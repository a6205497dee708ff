//! Response headers that report the peering's state and the age of imported data. Imported data is
//! still served while the stream is down, so clients can use these headers to detect staleness.

use std::sync::Arc;

use model::{
    Scope, Tenancy, Timestamp,
    acl::{Access, Names, Permission, Resource},
    peering::{
        Freshness, LiveStatus, StoredPeering,
        headers::{AGE, FRESHNESS, INDEX, STATE, SYNCED, TROUBLE, VERIFY_COMPLETED},
    },
    tenancy::default_name,
};
use state::query::PeerState;

use crate::{
    call::Call,
    error::HttpError,
    response::{meta::Meta, reply::Reply},
};

/// Maximum length of a peering error message in a header, in characters.
const MAX_ERROR_HEADER_CHARS: usize = 400;

impl Call {
    /// Adds the peering headers if the request has `?peer=` and the caller may see the peering.
    /// `rows` is the query metadata of the imported rows.
    pub(crate) async fn with_peer_meta(
        &self,
        reply: Reply,
        rows: &Meta,
    ) -> Result<Reply, HttpError> {
        if self.peer().is_empty() {
            return Ok(reply);
        }
        PeeringLookup::requested(self)?.add_headers(reply, rows).await
    }
}

/// Reads the peering from which a request's rows were imported.
pub(crate) struct PeeringLookup<'c> {
    pub(super) call: &'c Call,
    scope: Scope,
}

impl<'c> PeeringLookup<'c> {
    /// Selects the peer of `scope`, regardless of `?peer=`.
    pub(crate) const fn new(call: &'c Call, scope: Scope) -> Self {
        Self { call, scope }
    }

    /// Selects the peer of `?peer=`.
    pub(crate) fn requested(call: &'c Call) -> Result<Self, HttpError> {
        Ok(Self::new(call, call.scope().catalog_scope()?))
    }

    /// Adds the peering headers if the caller may see the peering.
    pub(crate) async fn add_headers(&self, reply: Reply, rows: &Meta) -> Result<Reply, HttpError> {
        if !self.is_visible()? {
            return Ok(reply);
        }
        Ok(match self.read().await? {
            Some((mut stored, meta)) => {
                if let Some(live) = &mut Arc::make_mut(&mut stored).live {
                    live.freshness = freshness_at(live, rows.read_at);
                }
                with_peering_headers(reply, &stored, meta.now)
            }
            None => reply.with_warning(&format!("there is no peering \"{}\"", self.scope.peer)),
        })
    }

    /// Returns `true` if the caller may see the peering, through either `peering:read` or read
    /// access to imported services.
    pub(super) fn is_visible(&self) -> Result<bool, HttpError> {
        let identity = self.call.identity()?;
        let permission = Permission {
            resource: Resource::Peering,
            access: Access::Read,
            names: Names::Unnamed,
            tenancy: Tenancy::of_partition(&self.scope.partition),
        };
        Ok(identity.allows(&permission)
            || identity.can_read_service(&self.scope, &default_name(), &"".into()))
    }

    /// Reads the current state of the peering.
    pub(super) async fn read(&self) -> Result<Option<(Arc<StoredPeering>, Meta)>, HttpError> {
        let query = PeerState { scope: self.scope.clone() };
        let (stored, meta) = Box::pin(self.call.read_non_blocking(&query)).await?.into_parts();
        Ok(stored.map(|stored| (stored, meta)))
    }
}

/// Returns the freshness of imported rows that were read at `read_at`.
///
/// Only a verification (a round trip to the peer) from before the read applies, because a later one
/// may cover newer rows. If there is no such verification, the rows are reported as unverified.
fn freshness_at(live: &LiveStatus, read_at: Timestamp) -> Option<Freshness> {
    let is_older = |proof: &Freshness| match proof {
        Freshness::Verified { at, .. } => at.0 < read_at.0,
        Freshness::Unverified { .. } => true,
    };
    let candidates = [live.freshness, live.previous_proof];
    candidates.into_iter().flatten().find(is_older).or_else(|| match live.freshness? {
        Freshness::Verified { at, .. } | Freshness::Unverified { at } => {
            Some(Freshness::Unverified { at })
        }
    })
}

/// Adds the peering state and freshness headers.
pub(crate) fn with_peering_headers(reply: Reply, stored: &StoredPeering, now: Timestamp) -> Reply {
    let reply = reply.with_header(STATE, stored.peering.state.as_str());
    let Some(freshness) = stored.live.as_ref().and_then(|live| live.freshness) else {
        return reply;
    };
    let reply = reply
        .with_header(FRESHNESS, freshness.as_str())
        .with_header(AGE, &freshness.age_millis(now).to_string());
    match freshness.index() {
        Some(index) => reply.with_header(INDEX, &index.to_string()),
        None => reply,
    }
}

/// Adds the peering state and freshness headers, plus headers for the sync status and the last
/// error. Used for responses that describe the peering itself.
pub(crate) fn with_full_peering_headers(
    reply: Reply,
    stored: &StoredPeering,
    now: Timestamp,
) -> Reply {
    let reply = with_peering_headers(reply, stored, now);
    let Some(live) = &stored.live else { return reply };
    let reply = reply.with_header(SYNCED, if live.synced { "true" } else { "false" });
    let reply = match live.last_verified_request {
        Some(number) => reply.with_header(VERIFY_COMPLETED, &number.to_string()),
        None => reply,
    };
    match &live.trouble {
        Some(trouble) => reply.with_header(TROUBLE, &sanitize_header_value(trouble)),
        None => reply,
    }
}

/// Reduces an error message to one truncated line of printable ASCII, for use in a header.
fn sanitize_header_value(text: &str) -> String {
    let visible = |c: char| if c.is_ascii_graphic() { c } else { ' ' };
    text.chars().take(MAX_ERROR_HEADER_CHARS).map(visible).collect()
}

#[cfg(test)]
mod tests {
    use model::PeeringState;
    use serde_json::json;

    use super::*;

    fn header_values(state: PeeringState, freshness: Option<Freshness>) -> Vec<String> {
        let mut stored: StoredPeering =
            serde_json::from_value(json!({"peering": {"ID": "1", "Name": "east"}})).unwrap();
        stored.peering.state = state;
        stored.live = Some(LiveStatus { freshness, ..LiveStatus::default() });
        let reply =
            with_peering_headers(Reply::empty_ok(), &stored, Timestamp::from_millis(10_000));
        [STATE, FRESHNESS, AGE, INDEX]
            .iter()
            .filter_map(|name| Some(reply.headers.get(*name)?.to_str().unwrap().to_owned()))
            .collect()
    }

    #[test]
    fn verified_freshness_has_age_and_index() {
        let proof = Freshness::Verified { at: Timestamp::from_millis(4_000), index: 12 };
        assert_eq!(
            header_values(PeeringState::Failing, Some(proof)),
            ["FAILING", "verified", "6000", "12"]
        );
    }

    #[test]
    fn ignores_proof_received_after_rows_were_read() {
        let at = Timestamp::from_millis;
        let proof = Freshness::Verified { at: at(4_000), index: 12 };
        let mut live = LiveStatus { freshness: Some(proof), ..LiveStatus::default() };
        let last_contact = Some(Freshness::Unverified { at: at(4_000) });
        assert_eq!(freshness_at(&live, at(4_001)), Some(proof));
        assert_eq!(freshness_at(&live, at(4_000)), last_contact);
        assert_eq!(freshness_at(&live, at(3_000)), last_contact);
        let before = Freshness::Verified { at: at(2_000), index: 3 };
        live.previous_proof = Some(before);
        assert_eq!(freshness_at(&live, at(4_000)), Some(before));
        assert_eq!(freshness_at(&live, at(1_000)), last_contact);
    }

    #[test]
    fn heard_freshness_has_no_index() {
        let last_contact = Freshness::Unverified { at: Timestamp::from_millis(12_000) };
        assert_eq!(
            header_values(PeeringState::Active, Some(last_contact)),
            ["ACTIVE", "heard", "0"]
        );
    }

    #[test]
    fn omits_age_if_peer_was_never_contacted() {
        assert_eq!(header_values(PeeringState::Pending, None), ["PENDING"]);
    }
}
