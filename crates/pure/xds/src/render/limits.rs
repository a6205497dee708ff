//! The filters that limit a chain's connections and requests.
//!
//! Each holds its own counter or bucket. A bucket must not be part of a route, because the chains
//! of all peers share an export's routes.

use std::time::Duration;

use mesh::plan::{FilterChain, Forwarding};

use super::{older, rbac};
use crate::{
    proto::{self, Any, Filter, fractional_percent::Denominator},
    release::Release,
};

const RATE_PREFIX: &str = "peer_rate_limit";

/// Returns the filters that decide whether a connection is accepted. One that is over the
/// connection limit takes no token.
pub(super) fn network_filters(chain: &FilterChain, envoy: Release) -> Vec<Filter> {
    let mut filters = Vec::new();
    if !chain.required_names.is_empty() {
        let mut rules = rbac::other_server_names(&chain.required_names);
        older::adapt_rules(&mut rules, envoy);
        let stat_prefix = "peer_server_name".into();
        let config = proto::NetworkRbac { rules: Some(rules), stat_prefix, matcher: None };
        filters.push(filter("network.rbac", "RBAC", &config));
    }
    if let Some(max) = chain.max_connections.filter(|max| *max > 0) {
        let config = proto::ConnectionLimit {
            stat_prefix: "inbound_connection_limit".into(),
            max_connections: Some(max.into()),
        };
        filters.push(filter("network.connection_limit", "ConnectionLimit", &config));
    }
    if let (Some(rate), Forwarding::Tcp { .. }) = (chain.max_rate, &chain.forwarding) {
        let token_bucket = Some(bucket(rate));
        let config = proto::NetworkRateLimit { stat_prefix: RATE_PREFIX.into(), token_bucket };
        filters.push(filter("network.local_ratelimit", "LocalRateLimit", &config));
    }
    filters
}

/// Returns the HTTP filter that responds with 429 beyond `rate` requests per second.
pub(super) fn request_filter(rate: u32) -> Filter {
    // By default, the filter neither counts nor rejects any request.
    let all = || {
        let denominator = Denominator::Hundred.into();
        let default_value = Some(proto::FractionalPercent { numerator: 100, denominator });
        Some(proto::RuntimeFractionalPercent { default_value })
    };
    let config = proto::HttpRateLimit {
        stat_prefix: RATE_PREFIX.into(),
        token_bucket: Some(bucket(rate)),
        filter_enabled: all(),
        filter_enforced: all(),
    };
    filter("http.local_ratelimit", "LocalRateLimit", &config)
}

fn bucket(rate: u32) -> proto::TokenBucket {
    let fill_interval = Some(proto::duration(Duration::from_secs(1)));
    proto::TokenBucket { max_tokens: rate, tokens_per_fill: Some(rate), fill_interval }
}

fn filter(name: &str, message: &str, config: &impl proto::Message) -> Filter {
    let config = Any::pack(&format!("envoy.extensions.filters.{name}.v3.{message}"), config);
    Filter::inline(&format!("envoy.filters.{name}"), config)
}
