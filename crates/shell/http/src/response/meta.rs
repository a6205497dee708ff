//! Query metadata in response headers: index, staleness and cache status.

use http::{HeaderMap, HeaderName, HeaderValue, header::AGE};
use model::Timestamp;
use server::{Consistency, WithMeta};

use crate::response::cached::CacheStatus;

const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
const KNOWN_LEADER: HeaderName = HeaderName::from_static("x-consul-knownleader");
const LAST_CONTACT: HeaderName = HeaderName::from_static("x-consul-lastcontact");
const CONSISTENCY: HeaderName = HeaderName::from_static("x-consul-effective-consistency");
const BACKEND: HeaderName = HeaderName::from_static("x-consul-query-backend");
pub(crate) const FILTERED_BY_ACLS: HeaderName =
    HeaderName::from_static("x-consul-results-filtered-by-acls");
const CACHE: HeaderName = HeaderName::from_static("x-cache");

/// The metadata of one query result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    /// The result's index, never 0. Clients pass it as `?index=` to wait for the next change.
    pub(crate) index: u64,
    pub(crate) known_leader: bool,
    /// Milliseconds since the responding server's last contact with the leader.
    pub(crate) last_contact: u128,
    /// Time of the read, according to the responding server's clock. The result includes all writes
    /// committed before this time.
    pub(crate) read_at: Timestamp,
    /// Time at which the response was produced, according to the responding server's clock.
    pub(crate) now: Timestamp,
    /// `leader`, `stale` or `consistent`; set only by endpoints that support consistency modes.
    pub(crate) consistency: Option<&'static str>,
    /// Set if a stale result exceeded `max_stale`, and the read was repeated through the leader.
    pub(crate) exceeded_max_stale: bool,
    /// Set if ACLs removed rows from the result.
    pub(crate) filtered_by_acls: bool,
    /// The cache status; set only by endpoints that support `?cached`.
    pub(crate) cached: Option<CacheStatus>,
}

impl Meta {
    /// Extracts the metadata of a query result.
    pub(crate) fn from_result<R>(result: &WithMeta<R>) -> Self {
        Self {
            index: result.index.max(1),
            known_leader: result.known_leader,
            last_contact: result.last_contact.as_millis(),
            read_at: result.at,
            now: result.now,
            filtered_by_acls: result.filtered_by_acls,
            consistency: None,
            exceeded_max_stale: false,
            cached: None,
        }
    }

    /// Sets the effective consistency mode.
    pub(crate) const fn with_consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = Some(match consistency {
            Consistency::Default => "leader",
            Consistency::Stale => "stale",
            Consistency::Consistent => "consistent",
        });
        self
    }

    pub(crate) fn write_headers(&self, headers: &mut HeaderMap) {
        let known_leader = if self.known_leader { "true" } else { "false" };
        headers.insert(INDEX, HeaderValue::from(self.index));
        headers.insert(KNOWN_LEADER, HeaderValue::from_static(known_leader));
        let last_contact = u64::try_from(self.last_contact).unwrap_or(u64::MAX);
        let last_contact = match last_contact {
            // Fast path: the leader's value needs no allocation.
            0 => HeaderValue::from_static("0"),
            millis => HeaderValue::from(millis),
        };
        headers.insert(LAST_CONTACT, last_contact);
        headers.insert(BACKEND, HeaderValue::from_static("blocking-query"));
        if let Some(consistency) = self.consistency {
            headers.insert(CONSISTENCY, HeaderValue::from_static(consistency));
        }
        if self.filtered_by_acls {
            headers.insert(FILTERED_BY_ACLS, HeaderValue::from_static("true"));
        }
        if let Some(cached) = self.cached {
            write_cache_status(cached, headers);
        }
    }
}

/// Writes the `X-Cache` and `Age` headers.
pub(crate) fn write_cache_status(cached: CacheStatus, headers: &mut HeaderMap) {
    match cached {
        CacheStatus::Miss => {
            headers.insert(CACHE, HeaderValue::from_static("MISS"));
        }
        CacheStatus::Hit(age) => {
            headers.insert(CACHE, HeaderValue::from_static("HIT"));
            headers.insert(AGE, HeaderValue::from(age));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_meta() -> Meta {
        let read_at = Timestamp::from_millis(5);
        Meta {
            index: 7,
            known_leader: true,
            last_contact: 0,
            read_at,
            now: read_at,
            filtered_by_acls: false,
            consistency: None,
            exceeded_max_stale: false,
            cached: None,
        }
    }

    fn header_lines(meta: &Meta) -> Vec<String> {
        let mut headers = HeaderMap::new();
        meta.write_headers(&mut headers);
        let mut lines: Vec<_> = headers
            .iter()
            .map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()))
            .collect();
        lines.sort();
        lines
    }

    #[test]
    fn headers_match_golden() {
        assert_eq!(
            header_lines(&sample_meta()),
            [
                "x-consul-index: 7",
                "x-consul-knownleader: true",
                "x-consul-lastcontact: 0",
                "x-consul-query-backend: blocking-query",
            ]
        );
        let lines = header_lines(&sample_meta().with_consistency(Consistency::Default));
        assert_eq!(lines[0], "x-consul-effective-consistency: leader");
        let hit = header_lines(&Meta { cached: Some(CacheStatus::Hit(2)), ..sample_meta() });
        assert_eq!((&*hit[0], &*hit[1]), ("age: 2", "x-cache: HIT"));
    }
}
