//! Tells a denied caller why its token was not verified. Envoy logs that only at debug level.

use mesh::jwt::Provider;

use crate::proto::{
    AccessLogFilter, ComparisonFilter, HeaderValue, HeaderValueOption, LocalReplyConfig,
    ResponseMapper, RuntimeUInt32, StatusCodeFilter,
};

pub(super) const METADATA_NAMESPACE: &str = "envoy.filters.http.jwt_authn";
const MAX_NAME_BYTES: usize = 128;

/// Returns the metadata key for the reason that a provider verified no token.
pub(in crate::render) fn key(provider: &str) -> String {
    format!("jwt_failure_{provider}")
}

/// Returns the rule that adds each provider's reason to Envoy's own responses with status 403.
pub(in crate::render) fn local_reply(providers: &[Provider]) -> Option<LocalReplyConfig> {
    let headers_to_add: Vec<_> = providers.iter().filter_map(|it| header(&it.name)).collect();
    if headers_to_add.is_empty() {
        return None;
    }
    let value = Some(RuntimeUInt32 { default_value: 403, runtime_key: "consul.jwt_status".into() });
    let status_code_filter = Some(StatusCodeFilter {
        comparison: Some(ComparisonFilter { value, ..Default::default() }),
    });
    let filter = Some(AccessLogFilter { status_code_filter, ..Default::default() });
    Some(LocalReplyConfig { mappers: vec![ResponseMapper { filter, headers_to_add }] })
}

/// Returns the response header that reports why `provider` verified no token. Returns `None` if the
/// provider's name is too long, or has special characters, which cannot be escaped.
fn header(provider: &str) -> Option<HeaderValueOption> {
    let is_plain = provider.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it));
    (is_plain && provider.len() <= MAX_NAME_BYTES).then(|| {
        let header = HeaderValue {
            key: format!("x-consul-jwt-error-{provider}"),
            value: format!("%DYNAMIC_METADATA({METADATA_NAMESPACE}:{}:message)%", key(provider)),
        };
        HeaderValueOption { header: Some(header), ..Default::default() }
    })
}
