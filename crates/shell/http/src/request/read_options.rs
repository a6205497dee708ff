//! Parses the blocking, consistency and caching options of a read: `?index`, `?wait`, `?stale` and
//! so on.

use std::time::Duration;

use http::{HeaderMap, header::CACHE_CONTROL};
use server::{Consistency, ReadOptions};
use syntax::duration::GoDuration;

use crate::{error::HttpError, uri::query::Params};

/// The agent's settings for blocking queries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WaitLimits {
    /// `default_query_time`: the wait time if the request has no `?wait`.
    pub(crate) default: Duration,
    /// `max_query_time`: the maximum wait time.
    pub(crate) max: Duration,
    /// `http_config.use_cache`: if `false`, `?cached` is ignored.
    pub(crate) use_cache: bool,
    pub(crate) discovery_max_stale: Duration,
}

/// The blocking, consistency and caching options of a read request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadRequest {
    /// Index that the result must exceed before a blocking read returns. With 0, the read returns
    /// immediately.
    pub(crate) min_index: u64,
    /// Maximum time to block, before jitter is added.
    pub(crate) wait: Duration,
    pub(crate) consistency: Consistency,
    /// Maximum staleness for a [`Consistency::Stale`] read. If it is exceeded, the read is
    /// forwarded to the leader.
    pub(crate) max_stale: Option<Duration>,
    /// `true` if the request has `?cached` and the cache is enabled.
    pub(crate) cached: bool,
    /// `Cache-Control: max-age`: the maximum age of a result that counts as a cache hit.
    pub(crate) max_age: Option<Duration>,
}

impl ReadRequest {
    /// Parses the options, and rejects a request for a datacenter other than `datacenter`.
    pub(crate) fn parse(
        params: &Params,
        headers: &HeaderMap,
        limits: WaitLimits,
        datacenter: &str,
    ) -> Result<Self, HttpError> {
        require_datacenter(params, datacenter)?;
        let min_index = match params.get("index") {
            "" => 0,
            text => text.parse().map_err(|_| HttpError::bad_request("Invalid index"))?,
        };
        let wait = match params.get("wait") {
            "" => Duration::ZERO,
            text => parse_wait(text).ok_or_else(|| HttpError::bad_request("Invalid wait time"))?,
        };
        let wait = if wait.is_zero() { limits.default } else { wait };
        let max_stale = match params.get("max_stale") {
            "" => None,
            text => Some(parse_non_negative(text).ok_or_else(|| {
                HttpError::bad_request(format!("Invalid max_stale value {text:?}"))
            })?)
            .filter(|age| !age.is_zero()),
        };
        let stale = params.has("stale") || max_stale.is_some();
        let (consistent, cached) =
            (params.has("consistent"), limits.use_cache && params.has("cached"));
        let conflict = |first: &str| {
            let text = format!("Cannot specify ?{first} with ?consistent, conflicting semantics.");
            Err(HttpError::bad_request(text))
        };
        if stale && consistent {
            return conflict("stale");
        }
        if cached && consistent {
            return conflict("cached");
        }
        let max_age = parse_max_age(headers)?;
        Ok(Self {
            min_index,
            wait: wait.min(limits.max),
            consistency: match (consistent, stale && !params.has("leader")) {
                (true, _) => Consistency::Consistent,
                (false, true) => Consistency::Stale,
                (false, false) => Consistency::Default,
            },
            max_stale,
            cached,
            max_age,
        })
    }

    /// Applies `discovery_max_stale` to a catalog or health read that names no consistency mode.
    pub(crate) fn with_discovery_max_stale(
        self,
        path: &str,
        params: &Params,
        max_stale: Duration,
    ) -> Self {
        const MODES: [&str; 5] = ["stale", "max_stale", "consistent", "leader", "cached"];
        let applies = !max_stale.is_zero()
            && ["/v1/catalog/", "/v1/health/"].iter().any(|prefix| path.starts_with(prefix))
            && !MODES.iter().any(|mode| params.has(mode));
        if applies {
            Self { consistency: Consistency::Stale, max_stale: Some(max_stale), ..self }
        } else {
            self
        }
    }

    /// Forces the read to go to the leader, as peering reads require.
    pub(crate) const fn on_leader(self) -> Self {
        Self { consistency: Consistency::Default, max_stale: None, ..self }
    }

    /// Returns `default` if the request has no `?wait` parameter (`is_wait_absent`), and the parsed
    /// wait time otherwise.
    pub(crate) const fn wait_or(&self, default: Duration, is_wait_absent: bool) -> Duration {
        if is_wait_absent { default } else { self.wait }
    }

    /// Forces a stale read from the local store.
    pub(crate) const fn stale(self) -> Self {
        Self { consistency: Consistency::Stale, max_stale: None, ..self }
    }

    /// Disables blocking.
    pub(crate) const fn non_blocking(self) -> Self {
        Self { min_index: 0, ..self }
    }

    /// Converts the request to options for the cluster client. `jitter` is between 0 and 1 and
    /// extends the wait time by up to 1/16, so that blocking queries that started together do not
    /// all time out together.
    pub(crate) fn to_read_options(self, jitter: f64) -> ReadOptions {
        ReadOptions {
            min_index: self.min_index,
            wait: self.wait + self.wait.mul_f64(jitter.clamp(0.0, 1.0) / 16.0),
            consistency: self.consistency,
        }
    }
}

/// Rejects a request for another datacenter.
pub(crate) fn require_datacenter(params: &Params, datacenter: &str) -> Result<(), HttpError> {
    require_local_datacenter(
        params.value("datacenter").unwrap_or_else(|| params.get("dc")),
        datacenter,
    )
}

/// Rejects a datacenter name other than the local one. An empty name means the local one.
pub(crate) fn require_local_datacenter(requested: &str, local: &str) -> Result<(), HttpError> {
    if requested.is_empty() || requested.eq_ignore_ascii_case(local) {
        Ok(())
    } else {
        Err(HttpError::internal("No path to datacenter"))
    }
}

/// Parses `?wait`. A negative duration yields zero, which selects the default wait time.
fn parse_wait(text: &str) -> Option<Duration> {
    let duration: GoDuration = text.parse().ok()?;
    Some(duration.to_std().unwrap_or_default())
}

/// Parses a non-negative duration.
fn parse_non_negative(text: &str) -> Option<Duration> {
    text.parse::<GoDuration>().ok()?.to_std()
}

/// Parses `max-age` from `Cache-Control`. An invalid `max-age` or `stale-if-error` is an error.
/// Other directives are ignored, because a replicated store needs no revalidation.
fn parse_max_age(headers: &HeaderMap) -> Result<Option<Duration>, HttpError> {
    let Some(value) = headers.get(CACHE_CONTROL) else { return Ok(None) };
    let text = String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase();
    let mut max_age = None;
    for directive in text.split(',').map(str::trim) {
        let (name, seconds) = directive.split_once('=').unwrap_or((directive, ""));
        if !matches!(name, "max-age" | "stale-if-error") {
            continue;
        }
        let invalid = |_| HttpError::bad_request("Invalid Cache-Control header.");
        let seconds = Duration::from_secs(seconds.parse().map_err(invalid)?);
        if name == "max-age" {
            max_age = Some(seconds);
        }
    }
    Ok(max_age)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: WaitLimits = WaitLimits {
        default: Duration::from_secs(300),
        max: Duration::from_secs(600),
        use_cache: true,
        discovery_max_stale: Duration::ZERO,
    };

    fn parse_query(query: &str) -> Result<ReadRequest, (u16, String)> {
        parse_with_headers(query, &HeaderMap::new())
    }

    fn parse_with_headers(query: &str, headers: &HeaderMap) -> Result<ReadRequest, (u16, String)> {
        ReadRequest::parse(&Params::parse(query).unwrap(), headers, LIMITS, "dc1")
            .map_err(|failure| (failure.status.as_u16(), failure.text))
    }

    #[test]
    fn wait_has_default_and_maximum() {
        let wait = |query| parse_query(query).unwrap().wait.as_secs();
        assert_eq!((wait(""), wait("wait=10s"), wait("wait=1h")), (300, 10, 600));
        assert_eq!((wait("wait=0s"), wait("wait=-5s")), (300, 300));
        assert_eq!(parse_query("index=12&wait=1m").unwrap().min_index, 12);
    }

    #[test]
    fn jitter_adds_up_to_a_sixteenth() {
        let request = parse_query("wait=16s").unwrap();
        assert_eq!(request.to_read_options(0.0).wait, Duration::from_secs(16));
        assert_eq!(request.to_read_options(1.0).wait, Duration::from_secs(17));
    }

    #[test]
    fn invalid_values_yield_consul_errors() {
        assert_eq!(parse_query("index=x"), Err((400, "Invalid index".into())));
        assert_eq!(parse_query("index=-1"), Err((400, "Invalid index".into())));
        assert_eq!(parse_query("wait=10"), Err((400, "Invalid wait time".into())));
        assert_eq!(parse_query("max_stale=x"), Err((400, "Invalid max_stale value \"x\"".into())));
        assert_eq!(parse_query("dc=dc9"), Err((500, "No path to datacenter".into())));
        assert!(parse_query("dc=DC1").is_ok());
    }

    #[test]
    fn parses_consistency_modes_and_rejects_conflicts() {
        let consistency = |query| parse_query(query).unwrap().consistency;
        assert_eq!(consistency(""), Consistency::Default);
        assert_eq!(consistency("stale"), Consistency::Stale);
        assert_eq!(consistency("stale&leader"), Consistency::Default);
        assert_eq!(consistency("max_stale=10s"), Consistency::Stale);
        assert_eq!(consistency("consistent="), Consistency::Consistent);
        let conflict = "Cannot specify ?stale with ?consistent, conflicting semantics.";
        assert_eq!(parse_query("stale&consistent"), Err((400, conflict.into())));
        let conflict = "Cannot specify ?cached with ?consistent, conflicting semantics.";
        assert_eq!(parse_query("cached&consistent"), Err((400, conflict.into())));
        assert_eq!(parse_query("stale").unwrap().on_leader().consistency, Consistency::Default);
    }

    #[test]
    fn ignores_cached_if_cache_is_disabled() {
        let off = WaitLimits { use_cache: false, ..LIMITS };
        let params = Params::parse("cached&consistent").unwrap();
        let request = ReadRequest::parse(&params, &HeaderMap::new(), off, "dc1").unwrap();
        assert!(!request.cached && parse_query("cached").unwrap().cached);
    }

    #[test]
    fn rejects_invalid_cache_control() {
        let with = |value: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(CACHE_CONTROL, value.parse().unwrap());
            parse_with_headers("cached", &headers).map(|request| request.max_age)
        };
        let seconds = |seconds| Some(Duration::from_secs(seconds));
        assert_eq!(with("Max-Age=30, must-revalidate, stale-if-error=10"), Ok(seconds(30)));
        assert_eq!(with("no-cache"), Ok(None));
        assert_eq!(with("max-age=x"), Err((400, "Invalid Cache-Control header.".into())));
        assert_eq!(with("max-age"), Err((400, "Invalid Cache-Control header.".into())));
    }
}
