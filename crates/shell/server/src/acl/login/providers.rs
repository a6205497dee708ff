//! Credential verification against identity providers: JWT issuers, Kubernetes and AWS IAM.

use auth::{
    Attributes, AwsIamSettings, Jwt, JwtSettings, KeySet, KeySource, KubernetesSettings, Method,
    ServiceAccount, SignedRequest, aws_error_code,
};
use http::{Method as HttpMethod, StatusCode};
use model::Timestamp;
use raft::rt;
use serde_json::Value;

use crate::acl::{
    fetch::{FetchRequest, FetchResponse, RetryPolicy, redacted_url},
    provider_keys::ProviderKeyCache,
};

/// Path of the OIDC discovery document.
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

/// Verifies a bearer token and returns the caller's attributes.
///
/// # Errors
/// The reason for the rejection, which never contains the token.
pub(super) async fn identify(
    method: &Method,
    key_cache: &ProviderKeyCache,
    bearer: &str,
    now: Timestamp,
) -> Result<Attributes, String> {
    match method {
        Method::Jwt(settings) => identify_jwt(settings, key_cache, bearer, now).await,
        Method::Kubernetes(settings) => identify_service_account(settings, bearer).await,
        Method::AwsIam(settings) => identify_aws_principal(settings, bearer).await,
        Method::Oidc(_) => {
            Err("the auth method is of type \"oidc\" and requires a browser login".to_owned())
        }
    }
}

/// Checks that an auth method's keys parse and its URLs respond, as far as is possible without a
/// credential.
pub(super) async fn check_provider(
    method: &Method,
    key_cache: &ProviderKeyCache,
) -> Result<(), String> {
    let settings = match method {
        Method::Jwt(settings) => settings,
        Method::Oidc(settings) => {
            let key = settings.assertion.as_ref().map(|assertion| assertion.key.expose());
            if key.is_some_and(|key| pki::sign_rs256(key, b"").is_none()) {
                return Err("OIDCClientAssertion.PrivateKey.PemKey must be an unencrypted RSA \
                            private key of at least 2048 bits in PEM"
                    .to_owned());
            }
            &settings.id_token_settings
        }
        Method::Kubernetes(settings) => return check_ca("CACert", &settings.ca),
        Method::AwsIam(_) => return Ok(()),
    };
    // Rewriting an auth method lets an operator evict a revoked key immediately.
    key_cache.invalidate(&settings.source, rt::now());
    match &settings.source {
        KeySource::Static(keys) => {
            let unreadable = keys.iter().position(|key| pki::parse_signing_key(key).is_none());
            unreadable.map_or(Ok(()), |index| {
                Err(format!(
                    "error parsing public key JWTValidationPubKeys[{index}]: data does not contain any valid RSA, ECDSA, or ED25519 public keys"
                ))
            })
        }
        KeySource::KeySet { url, ca } => {
            check_ca("JWKSCACert", ca)?;
            let keys = fetch_key_set(url, ca).await;
            keys.map(drop).map_err(|error| format!("error checking JWKSURL: {error}"))
        }
        KeySource::Discovery { url, ca } => {
            check_ca("OIDCDiscoveryCACert", ca)?;
            let found = fetch_discovery(url, ca)
                .await
                .and_then(|found| discovery_endpoint(&found, "jwks_uri"));
            found.map(drop).map_err(|error| format!("error checking OIDCDiscoveryURL: {error}"))
        }
    }
}

/// Checks that `pem` is empty or contains a valid certificate. `name` is the setting to report in
/// the error.
fn check_ca(name: &str, pem: &str) -> Result<(), String> {
    if pem.is_empty() || pki::https_client_config(pem, Vec::new).is_ok() {
        return Ok(());
    }
    Err(format!("error checking {name}: no valid PEM certificate found"))
}

pub(super) async fn identify_jwt(
    settings: &JwtSettings,
    key_cache: &ProviderKeyCache,
    bearer: &str,
    now: Timestamp,
) -> Result<Attributes, String> {
    if bearer.is_empty() {
        return Err("missing jwt".to_owned());
    }
    let jwt = Jwt::parse(bearer).map_err(|reason| format!("error parsing token: {reason}"))?;
    check_signature(settings, key_cache, &jwt).await?;
    settings.identify(&jwt, now.0 / 1_000_000_000).map_err(|error| error.to_string())
}

/// Returns the current Unix time, in seconds.
pub(super) fn unix_seconds() -> i64 {
    i64::try_from(rt::unix_millis() / 1_000).unwrap_or(i64::MAX)
}

/// Checks that a JWT is signed by a key that the auth method trusts.
pub(super) async fn check_signature(
    settings: &JwtSettings,
    key_cache: &ProviderKeyCache,
    jwt: &Jwt,
) -> Result<(), String> {
    match &settings.source {
        KeySource::Static(keys) => {
            let mut keys = keys.iter().filter_map(|key| pki::parse_signing_key(key));
            if keys.any(|key| pki::is_signed_by(jwt, &key)) {
                Ok(())
            } else {
                Err("no known key successfully validated the token signature".to_owned())
            }
        }
        KeySource::KeySet { url, ca } => {
            let verified =
                verify_with_key_set(jwt, settings, key_cache, Box::pin(fetch_key_set(url, ca)))
                    .await;
            verified.map_err(|error| format!("error verifying token: {error}"))
        }
        KeySource::Discovery { url, ca } => {
            let fetch_keys = async {
                let discovery = fetch_discovery(url, ca).await?;
                let keys = fetch_key_set(&discovery_endpoint(&discovery, "jwks_uri")?, ca).await?;
                Ok(keys.with_discovery_algorithms(&discovery))
            };
            let verified =
                verify_with_key_set(jwt, settings, key_cache, Box::pin(fetch_keys)).await;
            verified.map_err(|error| format!("error validating signature: {error}"))
        }
    }
}

/// Returns the URL in the field `name` of a discovery document.
pub(super) fn discovery_endpoint(discovery: &Value, name: &str) -> Result<String, String> {
    let url = discovery[name].as_str().map(str::to_owned);
    url.ok_or_else(|| format!("the discovery document has no {name}"))
}

/// Fetches an OIDC discovery document and checks that its issuer is `url`.
pub(super) async fn fetch_discovery(url: &str, ca: &str) -> Result<Value, String> {
    let page = format!("{}{DISCOVERY_PATH}", url.trim_end_matches('/'));
    let discovery = fetch_json(FetchRequest::get(&page, ca), RetryPolicy::Never).await?;
    let issuer = discovery["issuer"].as_str().unwrap_or_default();
    if issuer != url {
        return Err(format!("the provider at {url:?} reports a different issuer: {issuer:?}"));
    }
    Ok(discovery)
}

async fn fetch_key_set(url: &str, ca: &str) -> Result<KeySet, String> {
    Ok(KeySet::from_jwks(&fetch_json(FetchRequest::get(url, ca), RetryPolicy::Never).await?))
}

/// Verifies a token's signature and algorithm against the cached keys, fetching the provider's
/// current keys if necessary.
async fn verify_with_key_set(
    jwt: &Jwt,
    settings: &JwtSettings,
    key_cache: &ProviderKeyCache,
    fetch_keys: impl Future<Output = Result<KeySet, String>>,
) -> Result<(), String> {
    let verifies = |keys: &KeySet| keys.candidates(jwt).any(|key| pki::is_signed_by(jwt, key));
    let keys = key_cache.find_matching(&settings.source, verifies, fetch_keys).await?;
    let keys = keys.ok_or("failed to verify id token signature")?;
    if settings.allows_algorithm(&jwt.algorithm, &keys.algorithms) {
        return Ok(());
    }
    Err(format!(
        "the token is signed with an unsupported algorithm: add {} to JWTSupportedAlgs",
        jwt.algorithm
    ))
}

async fn identify_service_account(
    settings: &KubernetesSettings,
    bearer: &str,
) -> Result<Attributes, String> {
    Jwt::parse(bearer).map_err(|reason| format!("failed to parse and validate JWT: {reason}"))?;
    let host = settings.host.trim_end_matches('/');
    let headers = || {
        vec![
            ("Authorization".to_owned(), format!("Bearer {}", settings.token.expose())),
            ("Accept".to_owned(), "application/json".to_owned()),
            ("Content-Type".to_owned(), "application/json".to_owned()),
        ]
    };
    let review = FetchRequest {
        method: HttpMethod::POST,
        url: &format!("{host}/apis/authentication.k8s.io/v1/tokenreviews"),
        ca: &settings.ca,
        headers: headers(),
        body: ServiceAccount::token_review_request(bearer).to_string(),
    };
    let review = fetch_json(review, RetryPolicy::OnRetryAfter).await;
    let review = review.map_err(|error| format!("lookup failed: {error}"))?;
    let account = ServiceAccount::from_review(&review).map_err(|error| error.to_string())?;
    let ServiceAccount { namespace, name, .. } = &account;
    let url = format!("{host}/api/v1/namespaces/{namespace}/serviceaccounts/{name}");
    let lookup = FetchRequest { headers: headers(), ..FetchRequest::get(&url, &settings.ca) };
    let found = fetch_json(lookup, RetryPolicy::OnRetryAfter).await;
    let found = found.map_err(|error| format!("annotation lookup failed: {error}"))?;
    Ok(account.with_annotated_name(&found).into())
}

async fn identify_aws_principal(
    settings: &AwsIamSettings,
    bearer: &str,
) -> Result<Attributes, String> {
    let (identity, details) =
        settings.decode_requests(bearer).map_err(|error| error.to_string())?;
    let retry = RetryPolicy::Times(settings.max_retries);
    let identity = forward_to_sts(identity, retry).await?;
    let details = match details {
        Some(request) => Some(forward_to_sts(request, retry).await?),
        None => None,
    };
    if let Some(arn) = settings.find_unmatchable_principal() {
        tracing::warn!(
            arn,
            "a BoundIAMPrincipalARNs entry can never match: a wildcard is allowed only at the end"
        );
    }
    settings.identify(&identity, details.as_deref()).map_err(|error| error.to_string())
}

async fn forward_to_sts(request: SignedRequest, retry: RetryPolicy) -> Result<String, String> {
    let SignedRequest { url, headers, body } = request;
    let failed = |reason: String| format!("error making upstream request: {reason}");
    let fetch = FetchRequest { method: HttpMethod::POST, url: &url, ca: "", headers, body };
    let response = fetch.send(retry).await.map_err(failed)?;
    let text = str::from_utf8(&response.body);
    if response.status != StatusCode::OK {
        let code = text.ok().and_then(aws_error_code).map(|code| format!(" ({code})"));
        let (status, code) = (response.status, code.unwrap_or_default());
        return Err(failed(format!("AWS returned {status}{code}")));
    }
    let xml = text.ok().filter(|_| response.has_content_type("text/xml"));
    xml.map(str::to_owned).ok_or_else(|| failed("the AWS response is not text/xml".to_owned()))
}

/// Sends a request and fails unless the response has a 2xx status.
pub(super) async fn fetch_ok(
    fetch: &FetchRequest<'_>,
    retry: RetryPolicy,
) -> Result<FetchResponse, String> {
    let url = redacted_url(fetch.url);
    let response = fetch.send(retry).await.map_err(|error| format!("{url}: {error}"))?;
    if response.status.is_success() {
        Ok(response)
    } else {
        Err(format!("{url} returned {}", response.status))
    }
}

async fn fetch_json(fetch: FetchRequest<'_>, retry: RetryPolicy) -> Result<Value, String> {
    parse_json(&fetch_ok(&fetch, retry).await?, fetch.url)
}

/// Parses a response body as JSON. `url` is used in the error.
pub(super) fn parse_json(response: &FetchResponse, url: &str) -> Result<Value, String> {
    serde_json::from_slice(&response.body)
        .map_err(|_| format!("{} did not return JSON", redacted_url(url)))
}
