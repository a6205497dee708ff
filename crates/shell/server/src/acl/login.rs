//! ACL login: exchanges an auth method's credential for a token.
//!
//! A login verifies the credential (`providers`, `oidc`), evaluates the method's binding rules
//! against the verified claims, and commits a token with the resulting roles and identities. The
//! only state is a cache of the providers' public keys. A pending OIDC login is encoded in its
//! signed `state` parameter, so it survives a leader change.

mod oidc;
mod providers;

use std::{collections::BTreeMap, sync::Arc};

use auth::{
    Attributes, Binding, Method, apply_binding_rules, check_binding_rule, token_name, token_tenancy,
};
use model::{
    Secret, Str, Tenancy,
    acl::{AuthMethod, BindingRule, Token},
};
use serde::{Deserialize, Serialize};
use state::{AclCommand, RequestId, query};

use super::{TokenWriter, provider_keys::ProviderKeyCache, resolve_id};
use crate::{RpcError, error::invalid_request, replica::Replica};

pub use self::oidc::BeginOidc;

/// Maximum size of a login's metadata, which is stored in the token's description.
const MAX_META_BYTES: usize = 16 << 10;

/// A login request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogIn {
    pub tenancy: Tenancy,
    /// Name of the auth method.
    pub method: Str,
    #[serde(rename = "proof")]
    pub credential: LoginCredential,
}

/// The credential presented at login.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum LoginCredential {
    /// A bearer token.
    Bearer {
        text: Secret<String>,
        /// Metadata appended to the token's description.
        meta: BTreeMap<Str, Str>,
    },
    /// The callback parameters of an OIDC authorization code flow.
    Code {
        /// Authorization code issued by the provider.
        code: Secret<String>,
        /// Signed `state` parameter that identifies the login.
        state: String,
        /// Client nonce sent when the login began.
        nonce: Secret<String>,
    },
}

/// Exchanges auth method credentials for ACL tokens.
#[derive(Debug)]
pub(crate) struct LoginManager {
    replica: Replica,
    tokens: TokenWriter,
    pub(crate) provider_keys: ProviderKeyCache,
}

impl LoginManager {
    pub(crate) fn new(replica: Replica, tokens: TokenWriter) -> Self {
        Self { provider_keys: ProviderKeyCache::default(), replica, tokens }
    }

    /// Verifies the credential and creates a token.
    ///
    /// # Errors
    /// Fails if the auth method rejects the credential or no binding rule matches.
    pub(crate) async fn log_in(
        &self,
        request: RequestId,
        params: LogIn,
    ) -> Result<Arc<Token>, RpcError> {
        self.replica.wait_ready().await?;
        let LogIn { tenancy, method, credential } = params;
        let (method, provider) = self.load_provider(&tenancy, &method)?;
        // A provider accepts an authorization code only once.
        if let Some(token) = self.tokens.created_by(request, &method.tenancy())? {
            return Ok(token);
        }
        let (caller, meta) = match credential {
            LoginCredential::Bearer { text, meta } => {
                check_meta(&meta)?;
                let now = self.replica.cluster_time().latest;
                let caller =
                    providers::identify(&provider, &self.provider_keys, text.expose(), now).await;
                (caller.map_err(RpcError::InvalidRequest)?, meta)
            }
            LoginCredential::Code { code, state, nonce } => {
                let settings = oidc::settings(&method, &provider)?;
                let login = settings.decode_state(
                    &method.name,
                    &state,
                    nonce.expose(),
                    providers::unix_seconds(),
                );
                let Some(login) = login else { return Err(oidc::unknown_state_error()) };
                let key_cache = &self.provider_keys;
                let caller =
                    oidc::complete_login(settings, key_cache, &login, &state, code.expose()).await;
                (caller.map_err(RpcError::InvalidRequest)?, login.meta)
            }
        };
        self.issue_token(request, &method, &caller, &meta).await
    }

    /// Verifies a JWT that belongs to no auth method, and returns its mapped claims.
    pub(crate) async fn verify_jwt(
        &self,
        settings: &auth::JwtSettings,
        jwt: &Secret<String>,
    ) -> Result<Attributes, String> {
        let now = self.replica.cluster_time().latest;
        providers::identify_jwt(settings, &self.provider_keys, jwt.expose(), now).await
    }

    fn load_provider(
        &self,
        tenancy: &Tenancy,
        name: &Str,
    ) -> Result<(Arc<AuthMethod>, Method), RpcError> {
        let Some(method) = self.auth_method(tenancy, name) else {
            let text = format!("ACL not found: auth method {name:?} not found");
            return Err(RpcError::PermissionDenied(text));
        };
        let provider = Method::parse(&method).map_err(invalid_request)?;
        Ok((method, provider))
    }

    async fn issue_token(
        &self,
        request: RequestId,
        method: &AuthMethod,
        caller: &Attributes,
        meta: &BTreeMap<Str, Str>,
    ) -> Result<Arc<Token>, RpcError> {
        let tenancy = token_tenancy(method, caller).map_err(invalid_request)?;
        let rules =
            query::BindingRuleList { tenancy: method.tenancy(), method: method.name.clone() };
        let rules = self.replica.store().query(&rules);
        let rules = rules.iter().map(|rule| &**rule);
        let Binding { grants, roles } =
            apply_binding_rules(rules, caller, &self.replica.options().datacenter)
                .map_err(invalid_request)?;
        let mut token = Token::new(&tenancy, "".into(), Secret::default());
        token.name = token_name(method, caller).map_err(invalid_request)?;
        token.description = login_token_description(meta).into();
        token.local = &*method.token_locality != "global";
        token.auth_method = method.name.clone();
        token.by_namespace_rule = tenancy.namespace != method.namespace;
        (token.grants, token.roles) = (grants, roles);
        let token = self.tokens.populate_new_token(request, token, method.max_token_ttl.0)?;
        self.tokens.write_token(request, token, true).await
    }

    fn auth_method(&self, tenancy: &Tenancy, name: &Str) -> Option<Arc<AuthMethod>> {
        let query = query::AuthMethodGet { tenancy: tenancy.clone(), name: name.clone() };
        self.replica.store().query(&query)
    }

    /// Validates an auth method and builds the command that writes it. Fails if the method's JWKS
    /// or OIDC discovery URL is unreachable.
    pub(super) async fn build_auth_method_command(
        &self,
        mut method: AuthMethod,
    ) -> Result<AclCommand, RpcError> {
        method.validate().map_err(invalid_request)?;
        if let Some(stored) = self.auth_method(&method.tenancy(), &method.name) {
            if method.kind.is_empty() {
                method.kind = stored.kind.clone();
            } else if method.kind != stored.kind {
                let text = "the Type field of an Auth Method is immutable";
                return Err(RpcError::InvalidRequest(text.to_owned()));
            }
        }
        let provider = Method::parse_strict(&method).map_err(invalid_request)?;
        let unusable = |reason| RpcError::InvalidRequest(format!("Invalid Auth Method: {reason}"));
        providers::check_provider(&provider, &self.provider_keys).await.map_err(unusable)?;
        Ok(AclCommand::AuthMethodPut(method))
    }

    /// Validates a binding rule against its auth method's attributes and builds the write command.
    pub(super) fn build_binding_rule_command(
        &self,
        request: RequestId,
        rule: &BindingRule,
    ) -> Result<(AclCommand, query::BindingRuleGet), RpcError> {
        let (id, create) = resolve_id(&rule.id, request, "Binding Rule ID invalid UUID")?;
        let mut rule = BindingRule { id, ..rule.clone() };
        let query = query::BindingRuleGet { tenancy: rule.tenancy(), id: rule.id.clone() };
        if !create && rule.auth_method.is_empty() {
            let stored = self.replica.store().query(&query);
            rule.auth_method = stored.map(|stored| stored.auth_method.clone()).unwrap_or_default();
        }
        let reject = |text: String| Err(RpcError::InvalidRequest(text));
        if rule.auth_method.is_empty() {
            return reject("Invalid Binding Rule: no AuthMethod is set".to_owned());
        }
        let Some(method) = self.auth_method(&rule.tenancy(), &rule.auth_method) else {
            return reject(format!("cannot find auth method with name {:?}", rule.auth_method));
        };
        let provider = Method::parse(&method).map_err(invalid_request)?;
        check_binding_rule(&rule, provider.blank_attributes()).map_err(invalid_request)?;
        Ok((AclCommand::BindingRulePut { rule, create }, query))
    }

    /// Returns the provider's authorization URL for a browser login.
    ///
    /// # Errors
    /// Fails if the method's type is not `oidc` or the redirect URI is not allowed.
    pub(crate) async fn begin_oidc(&self, params: BeginOidc) -> Result<String, RpcError> {
        self.replica.wait_ready().await?;
        check_meta(&params.meta)?;
        let (method, provider) = self.load_provider(&params.tenancy, &params.method)?;
        oidc::login_url(&method, &provider, params).await
    }
}

fn check_meta(meta: &BTreeMap<Str, Str>) -> Result<(), RpcError> {
    if login_token_description(meta).len() <= MAX_META_BYTES {
        return Ok(());
    }
    Err(RpcError::TooLarge(format!(
        "the login's metadata exceeds {MAX_META_BYTES} bytes; shorten it"
    )))
}

fn login_token_description(meta: &BTreeMap<Str, Str>) -> String {
    const LOGIN_DESCRIPTION: &str = "token created via login";
    match serde_json::to_string(meta) {
        Ok(json) if !meta.is_empty() => format!("{LOGIN_DESCRIPTION}: {json}"),
        _ => LOGIN_DESCRIPTION.to_owned(),
    }
}

#[test]
fn metadata_is_limited_in_its_stored_form() {
    let meta = |value: String| BTreeMap::from([("pod".into(), value.into())]);
    assert_eq!(check_meta(&meta("x".repeat(16_000))), Ok(()));
    for value in ["x".repeat(100_000), "\0".repeat(4_000)] {
        assert!(matches!(check_meta(&meta(value)), Err(RpcError::TooLarge(_))));
    }
}
