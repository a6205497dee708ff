//! Asking those who vouch for callers: whoever signed their token, Kubernetes, or AWS.

use http::{Method as Verb, StatusCode};
use model::acl::login::{
    Attributes, AwsIamSettings, Jwt, JwtSettings, KeySet, KeySource, KubernetesSettings, Method,
    ServiceAccount, SignedRequest,
};
use serde_json::Value;

use crate::{fetch::Fetch, provider_keys::ProviderKeys, rt};

/// Where OpenID providers say what they offer.
const DISCOVERY: &str = "/.well-known/openid-configuration";

/// Finds out who shows a bearer token.
///
/// # Errors
/// Why nobody vouches for them. The token is never in it.
pub(super) async fn identify(
    method: &Method,
    kept: &ProviderKeys,
    bearer: &str,
) -> Result<Attributes, String> {
    match method {
        Method::Jwt(settings) => signed_by_others(settings, kept, bearer).await,
        Method::Kubernetes(settings) => service_account(settings, bearer).await,
        Method::AwsIam(settings) => aws_identity(settings, bearer).await,
        Method::Oidc(_) => {
            Err("the method is of type \"oidc\": log in there with a browser".to_owned())
        }
    }
}

/// Checks that a method's keys can be read and its URLs answer, as far as this can be known
/// without a caller.
pub(super) async fn try_provider(method: &Method, kept: &ProviderKeys) -> Result<(), String> {
    let settings = match method {
        Method::Jwt(settings) => settings,
        Method::Oidc(settings) => &settings.tokens,
        Method::Kubernetes(_) | Method::AwsIam(_) => return Ok(()),
    };
    // Writing a method again is how an operator gets rid of a withdrawn key at once.
    kept.forget(&settings.source, rt::now());
    match &settings.source {
        KeySource::Static(keys) => {
            let unreadable = keys.iter().position(|key| pki::read_signing_key(key).is_none());
            unreadable.map_or(Ok(()), |at| {
                Err(format!(
                    "error parsing public key JWTValidationPubKeys[{at}]: data does not contain any valid RSA, ECDSA, or ED25519 public keys"
                ))
            })
        }
        KeySource::KeySet { url, ca } => {
            let keys = fetch_json(Fetch::get(url, ca)).await;
            keys.map(drop).map_err(|error| format!("error checking JWKSURL: {error}"))
        }
        KeySource::Discovery { url, ca } => {
            let found = discover(url, ca).await;
            found.map(drop).map_err(|error| format!("error checking OIDCDiscoveryURL: {error}"))
        }
    }
}

async fn signed_by_others(
    settings: &JwtSettings,
    kept: &ProviderKeys,
    bearer: &str,
) -> Result<Attributes, String> {
    if bearer.is_empty() {
        return Err("missing jwt".to_owned());
    }
    let jwt = Jwt::parse(bearer).map_err(|reason| format!("error parsing token: {reason}"))?;
    check_signature(settings, kept, &jwt).await?;
    settings.identify(&jwt, now()).map_err(|error| error.to_string())
}

/// Seconds since the Unix epoch.
pub(super) fn now() -> i64 {
    i64::try_from(rt::unix_millis() / 1_000).unwrap_or(i64::MAX)
}

/// Checks that a token was signed by whom the method trusts.
pub(super) async fn check_signature(
    settings: &JwtSettings,
    kept: &ProviderKeys,
    jwt: &Jwt,
) -> Result<(), String> {
    match &settings.source {
        KeySource::Static(keys) => {
            let mut keys = keys.iter().filter_map(|key| pki::read_signing_key(key));
            match keys.any(|key| pki::is_signed_by(jwt, &key)) {
                true => Ok(()),
                false => Err("no known key successfully validated the token signature".to_owned()),
            }
        }
        KeySource::KeySet { url, ca } => {
            let verified = verify(jwt, &settings.source, kept, Box::pin(key_set(url, ca))).await;
            verified.map_err(|error| format!("error verifying token: {error}"))
        }
        KeySource::Discovery { url, ca } => {
            let invalid = |error: String| format!("error validating signature: {error}");
            let mut known = settings.algorithms.iter().map(|name| &**name);
            let is_known = if settings.algorithms.is_empty() {
                jwt.algorithm == "RS256"
            } else {
                known.any(|name| name == jwt.algorithm)
            };
            if !is_known {
                return Err(invalid(
                    "the token is signed with an unsupported algorithm".to_owned(),
                ));
            }
            let published = async { key_set(&discover(url, ca).await?, ca).await };
            verify(jwt, &settings.source, kept, Box::pin(published)).await.map_err(invalid)
        }
    }
}

/// The URL of a provider's key set.
async fn discover(url: &str, ca: &str) -> Result<String, String> {
    let keys = facts(url, ca).await?["jwks_uri"].as_str().map(str::to_owned);
    keys.ok_or_else(|| "the provider names no jwks_uri".to_owned())
}

/// What an OpenID provider says of itself.
pub(super) async fn facts(url: &str, ca: &str) -> Result<Value, String> {
    let page = format!("{}{DISCOVERY}", url.trim_end_matches('/'));
    let facts = fetch_json(Fetch::get(&page, ca)).await?;
    let issuer = facts["issuer"].as_str().unwrap_or_default();
    if issuer != url {
        return Err(format!("the provider at {url:?} calls itself {issuer:?}"));
    }
    Ok(facts)
}

async fn key_set(url: &str, ca: &str) -> Result<KeySet, String> {
    Ok(KeySet::read(&fetch_json(Fetch::get(url, ca)).await?))
}

/// Asks for the `published` keys only when none of the kept ones fits: the provider may have a new
/// one, also under an old name.
async fn verify(
    jwt: &Jwt,
    source: &KeySource,
    kept: &ProviderKeys,
    published: impl Future<Output = Result<KeySet, String>>,
) -> Result<(), String> {
    let fits = |keys: &KeySet| keys.candidates(jwt).any(|key| pki::is_signed_by(jwt, key));
    let asked = rt::now();
    if kept.get(source, asked).is_some_and(|keys| fits(&keys)) {
        return Ok(());
    }
    let keys = published.await?;
    let is_signed = fits(&keys);
    kept.put(source, keys, asked);
    match is_signed {
        true => Ok(()),
        false => Err("failed to verify id token signature".to_owned()),
    }
}

async fn service_account(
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
    let review = Fetch {
        method: Verb::POST,
        url: &format!("{host}/apis/authentication.k8s.io/v1/tokenreviews"),
        ca: &settings.ca,
        headers: headers(),
        body: ServiceAccount::review(bearer).to_string(),
    };
    let review = fetch_json(review).await.map_err(|error| format!("lookup failed: {error}"))?;
    let account = ServiceAccount::of_review(&review).map_err(|error| error.to_string())?;
    let ServiceAccount { namespace, name, .. } = &account;
    let url = format!("{host}/api/v1/namespaces/{namespace}/serviceaccounts/{name}");
    let found = fetch_json(Fetch { headers: headers(), ..Fetch::get(&url, &settings.ca) }).await;
    let found = found.map_err(|error| format!("annotation lookup failed: {error}"))?;
    Ok(account.renamed_by(&found).into())
}

async fn aws_identity(settings: &AwsIamSettings, bearer: &str) -> Result<Attributes, String> {
    let (identity, details) = settings.requests(bearer).map_err(|error| error.to_string())?;
    let identity = pass_on(identity).await?;
    let details = match details {
        Some(request) => Some(pass_on(request).await?),
        None => None,
    };
    settings.identify(&identity, details.as_deref()).map_err(|error| error.to_string())
}

async fn pass_on(request: SignedRequest) -> Result<String, String> {
    let SignedRequest { url, headers, body } = request;
    let failed = |reason: String| format!("error making upstream request: {reason}");
    let fetch = Fetch { method: Verb::POST, url: &url, ca: "", headers, body };
    let (status, body) = fetch.send().await.map_err(failed)?;
    if status != StatusCode::OK {
        return Err(failed(format!("AWS answered {status}")));
    }
    String::from_utf8(body.into()).map_err(|_| failed("the answer is no text".to_owned()))
}

pub(super) async fn fetch_json(fetch: Fetch<'_>) -> Result<Value, String> {
    let url = fetch.url.to_owned();
    let (status, body) = fetch.send().await.map_err(|error| format!("{url}: {error}"))?;
    if !status.is_success() {
        return Err(format!("{url} answered {status}"));
    }
    serde_json::from_slice(&body).map_err(|_| format!("{url} did not answer with JSON"))
}
