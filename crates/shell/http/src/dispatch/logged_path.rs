//! Redacts token secrets from request paths for logging. Legacy clients put the secret in the path,
//! and users may pass a secret instead of an accessor ID by mistake.

use std::borrow::Cow;

use http::Request;
use model::{Caller, Tenancy, tenancy::default_name};
use state::query;
use syntax::sanitize::redact_tokens;

use crate::{
    api::HttpApi,
    request::tenancy::RequestedTenancy,
    uri::{
        path,
        percent::{decode_path, decode_unreserved},
        query::Params,
    },
};

/// A request's path, which is searched for tokens only if a log needs it.
pub(crate) struct LoggedPath(String);

impl LoggedPath {
    /// Returns the path with any possible secret replaced by `…`.
    pub(crate) fn redacted(&self) -> Cow<'_, str> {
        redact_tokens(&self.0)
    }
}

impl HttpApi {
    /// Captures the path. Call this before the handler, which may delete the token that it names.
    pub(crate) fn logged_path<B>(&self, request: &Request<B>) -> LoggedPath {
        LoggedPath(self.path_without_ids(request).into_owned())
    }

    /// Returns the path without a secret in the position of a token's ID.
    fn path_without_ids<'r, B>(&self, request: &'r Request<B>) -> Cow<'r, str> {
        let raw = request.uri().path();
        // Normalize as routing does, which tolerates redundant slashes and escapes.
        let normalized = decode_unreserved(raw);
        let normalized = path::canonical_redirect(&normalized).map_or(normalized, Cow::Owned);
        if let Some(id) = normalized.strip_prefix("/v1/cluster/join-token/")
            && !model::join::JoinTokenInfo::is_id(id)
        {
            return "/v1/cluster/join-token/…".into();
        }
        let Some((resource, rest)) =
            normalized.strip_prefix("/v1/acl/").and_then(|rest| rest.split_once('/'))
        else {
            let is_api = normalized.starts_with("/v1/");
            return if is_api { raw.into() } else { self.redacted_ui_path(raw).into() };
        };
        let is_public = match resource {
            "auth-method" | "binding-rule" | "policy" | "role" | "templated-policy" => true,
            "token" => {
                let id = rest.split('/').next().unwrap_or_default();
                id == "self" || self.is_accessor_id(id, request)
            }
            _ => false,
        };
        if is_public { normalized } else { format!("/v1/acl/{resource}/…").into() }
    }

    /// Returns `true` if `id` is the accessor ID of a token in the request's tenancy.
    fn is_accessor_id<B>(&self, id: &str, request: &Request<B>) -> bool {
        let params = Params::parse(request.uri().query().unwrap_or_default()).unwrap_or_default();
        let Ok(requested) = RequestedTenancy::parse(&params, request.headers()) else {
            return false;
        };
        let tenancy = Tenancy {
            partition: requested.partition.map_or_else(
                || self.agent().local().node().partition.clone(),
                |partition| partition.name,
            ),
            namespace: requested.namespace.map_or_else(default_name, |namespace| namespace.name),
        };
        self.has_token(tenancy, id)
    }

    /// Returns a UI path with everything after `acls/tokens/` replaced by `…`, because that part
    /// may be a token secret. Accessor IDs, the `create` page and KV keys are not redacted. The
    /// page need not exist, as the UI may be disabled or mounted elsewhere.
    pub(crate) fn redacted_ui_path(&self, raw: &str) -> String {
        let segments: Vec<&str> = raw.split('/').filter(|segment| !segment.is_empty()).collect();
        let segment_is = |segment: &str, name: &str| {
            decode_path(segment).is_ok_and(|segment| segment.eq_ignore_ascii_case(name))
        };
        let is_list = |pair: &[&str]| matches!(pair, [a, b] if segment_is(a, "acls") && segment_is(b, "tokens"));
        let found = segments.windows(2).position(is_list);
        let Some((list, [id, rest @ ..])) =
            found.and_then(|index| segments.split_at_checked(index + 2))
        else {
            return raw.to_owned();
        };
        let ui_path = raw.strip_prefix(&*self.agent().config().ui.content_path);
        let is_public = ui_path.and_then(|path| ui::Page::parse(path, "")).is_some_and(|page| {
            // A KV key may be named `acls/tokens/x`, and the audit log must show it.
            let canonical = page.path();
            let section = canonical.split('/').filter(|it| !it.starts_with(['_', '~', ':'])).nth(1);
            section == Some("kv")
                || rest.is_empty() && (*id == "create" || self.has_token(page.location.tenancy, id))
        });
        if is_public { raw.to_owned() } else { format!("/{}/…", list.join("/")) }
    }

    /// Looks up an accessor ID in the local store. A client agent has none, and redacts every ID.
    fn has_token(&self, tenancy: Tenancy, id: &str) -> bool {
        if self.agent().server().is_none() {
            return false;
        }
        let query = query::TokenGet { tenancy, accessor: id.into() };
        let found = self.agent().cluster().query_stale(&Caller::Agent, &query);
        matches!(found, Ok(Some(_)))
    }
}
