//! The comparison of an intention's JWT requirement with the verified claims of a request.

use std::{collections::BTreeMap, fmt};

use http::request::Parts;
use model::{
    Str,
    config_entry::{JwtClaim, JwtProvider, JwtRequirement},
};
use serde_json::Value;

/// For each provider, the claims of a request's token or the reason that it has no valid one.
///
/// The proxy stores it in the request's extensions. A request without it meets no requirement.
#[derive(Clone, Default)]
pub struct Verified(pub BTreeMap<Str, Result<Value, String>>);

impl fmt::Debug for Verified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verified").finish_non_exhaustive()
    }
}

/// Describes a requirement: `a JWT from "okta" or "auth0"`.
pub fn describe(requirement: &JwtRequirement) -> String {
    let names: Vec<String> =
        requirement.providers.iter().map(|provider| format!("{:?}", provider.name)).collect();
    format!("a JWT from {}", names.join(" or "))
}

/// Returns the reason that the request does not meet `requirement`. Any one provider suffices, and
/// a requirement without providers is always met.
pub(crate) fn unmet_reason(requirement: &JwtRequirement, head: &Parts) -> Option<String> {
    if requirement.providers.is_empty() {
        return None;
    }
    let Some(verified) = head.extensions.get::<Verified>() else {
        return Some(format!("requires {}, which only a proxy verifies", describe(requirement)));
    };
    let reasons = requirement.providers.iter().map(|provider| verified.mismatch(provider));
    let reasons: Vec<String> = reasons.collect::<Option<_>>()?;
    Some(format!("requires {} ({})", describe(requirement), reasons.join("; ")))
}

impl Verified {
    fn mismatch(&self, required: &JwtProvider) -> Option<String> {
        let claims = match self.0.get(&required.name) {
            Some(Ok(claims)) => claims,
            Some(Err(reason)) => return Some(reason.clone()),
            None => return Some("there is no token".into()),
        };
        let differs = |JwtClaim { path, value }: &&JwtClaim| {
            let found = path.iter().try_fold(claims, |object, key| object.get(&**key));
            found.and_then(Value::as_str) != Some(&**value)
        };
        let claim = required.verify_claims.iter().find(differs)?;
        Some(format!("the claim {:?} is not the string {:?}", claim.path, claim.value))
    }
}
