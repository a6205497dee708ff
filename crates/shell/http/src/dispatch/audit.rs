//! Records requests and their callers in the audit log.

use std::borrow::Cow;

use agent::{AuditGuard, AuditIdentity};
use http::{
    Request,
    header::{HOST, USER_AGENT},
};
use model::Caller;

use super::logged_path::LoggedPath;
pub(crate) use crate::request::client_address::ClientAddress;
use crate::{api::HttpApi, request::token, uri::query::Params, web};

impl HttpApi {
    /// Returns the request's caller if its token must be resolved before the audit record can name
    /// it.
    pub(crate) fn unresolved_auditor<B>(&self, request: &Request<B>) -> Option<Caller> {
        let agent = self.agent();
        if !agent.audit().is_enabled() || !agent.cluster().acls_enabled() {
            return None;
        }
        let params = Params::parse(request.uri().query().unwrap_or_default()).unwrap_or_default();
        let secret = token::find(&params, request.headers())?.secret;
        let caller = agent.agent_tokens().caller(Some(secret));
        agent.cluster().identify(&caller).is_err().then_some(caller)
    }

    /// Starts an audit record if auditing is enabled and the request is for the API or a UI page
    /// with cluster data.
    pub(crate) fn begin_audit<B>(
        &self,
        request: &Request<B>,
        path: &LoggedPath,
    ) -> Option<Box<AuditGuard>> {
        let agent = self.agent();
        if !agent.audit().is_enabled() {
            return None;
        }
        let path = &*path.redacted();
        let mut params =
            Params::parse(request.uri().query().unwrap_or_default()).unwrap_or_default();
        let endpoint = if ["/v1/", "/api/"].iter().any(|start| path.starts_with(start)) {
            Cow::Borrowed(path)
        } else {
            let page = web::requested_page(self, path, &params)?;
            // UI pages ignore a token in the URL.
            params = Params::default();
            // A request for a live update stream names its page in the query string, so the page
            // path must be redacted too.
            Cow::Owned(self.redacted_ui_path(&page))
        };
        let secret = token::find(&params, request.headers()).map(|token| token.secret);
        // An unknown token is recorded without an identity; the response reports the error.
        let identity = agent.cluster().identify(&agent.agent_tokens().caller(secret));
        let auditor = identity.map(|identity| AuditIdentity::from(&*identity)).unwrap_or_default();
        let header = |name| {
            let value = request.headers().get(name);
            String::from_utf8_lossy(value.map(http::HeaderValue::as_bytes).unwrap_or_default())
        };
        let authority = || request.uri().authority().map(ToString::to_string);
        let host = Some(header(HOST).into_owned()).filter(|host| !host.is_empty());
        let host = host.or_else(authority).unwrap_or_default();
        let client_address =
            request.extensions().get::<ClientAddress>().map(|client_address| client_address.0);
        let request = [request.method().as_str(), &endpoint];
        Some(Box::new(agent.audit().begin(
            &auditor,
            request,
            [&header(USER_AGENT), &host],
            client_address,
        )))
    }
}
