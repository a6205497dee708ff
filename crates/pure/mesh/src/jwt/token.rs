//! The steps of verifying a token that need no key.

use auth::Jwt;
use http::{HeaderName, HeaderValue, request::Parts};
use model::Secret;
use serde_json::Value;

use super::{location::Token, provider::Provider};

/// Maximum number of tokens that one provider verifies in a request.
const MAX_TOKENS: usize = 8;
/// Maximum value of a time claim, because Envoy reads times as unsigned 64-bit integers.
const MAX_TIME: f64 = u64::MAX as f64;

impl Provider {
    /// Returns the request's tokens in the order of verification. Verification stops at the first
    /// invalid one, and the claims of the last valid one count.
    pub fn tokens(&self, head: &Parts) -> Vec<Token<'_>> {
        let mut tokens = Vec::new();
        for location in &self.locations {
            let found = location.find(head).into_iter();
            tokens.extend(found.map(|text| Token { text: Secret::new(text), location }));
        }
        tokens.reverse();
        tokens.truncate(MAX_TOKENS);
        tokens
    }

    /// Parses a token and checks everything but its signature. `now` is in seconds since the Unix
    /// epoch.
    ///
    /// # Errors
    /// Returns the reason that the token is invalid, which quotes nothing from it.
    pub fn check(&self, token: &Token<'_>, now: u64) -> Result<Jwt, &'static str> {
        let text = token.text.expose().trim_end_matches([' ', '\t']);
        // `Jwt::parse` ignores surrounding space and any amount of padding, and Envoy does not.
        let is_padding_valid = |part: &str| {
            !part.ends_with('=') || part.len().is_multiple_of(4) && !part.ends_with("===")
        };
        if text.trim() != text || !text.split('.').all(is_padding_valid) {
            return Err("the token is not valid base64");
        }
        let jwt = Jwt::parse(text)?;
        let claims = &jwt.claims;
        if claims["iss"].as_str() != Some(&*self.issuer) {
            return Err("the token has another issuer (iss)");
        }
        if ["sub", "jti"].iter().filter_map(|name| claims.get(name)).any(|it| !it.is_string()) {
            return Err("the token's sub or jti is not a string");
        }
        let skew = u64::from(self.clock_skew_seconds);
        time(claims, "iat")?;
        if time(claims, "nbf")? > now.saturating_add(skew) {
            return Err("the token is not valid yet (nbf)");
        }
        let expiry = time(claims, "exp")?;
        if expiry != 0 && now > expiry.saturating_add(skew) {
            return Err("the token has expired (exp)");
        }
        let audiences = audiences(claims).ok_or("the token's audience (aud) is not a string")?;
        let is_accepted = self.audiences.iter().any(|it| audiences.contains(&bare_audience(it)));
        if !is_accepted && !self.audiences.is_empty() {
            return Err("the token has another audience (aud)");
        }
        Ok(jwt)
    }

    /// Edits the request for a token whose signature has been verified.
    pub fn accept(&self, token: &Token<'_>, jwt: &Jwt, head: &mut Parts) {
        if let Some(name) = &self.payload_header {
            let (_, payload) = jwt.signing_input.split_once('.').unwrap_or_default();
            let unit = if self.pads_payload { 4 } else { 1 };
            let padding = "=".repeat(payload.len().next_multiple_of(unit) - payload.len());
            let value = HeaderValue::try_from(format!("{payload}{padding}"));
            if let (Ok(name), Ok(value)) = (HeaderName::try_from(&**name), value) {
                head.headers.append(name, value);
            }
        }
        if !self.forwards_token {
            token.location.remove(head);
        }
    }
}

/// Returns a time in whole seconds. As in Envoy, 0 is the same as no claim.
fn time(claims: &Value, name: &str) -> Result<u64, &'static str> {
    let Some(claim) = claims.get(name) else { return Ok(0) };
    let seconds = claim.as_f64().filter(|seconds| (0.0..MAX_TIME).contains(seconds));
    Ok(seconds.ok_or("the token's exp, nbf or iat is not a time")? as u64)
}

fn audiences(claims: &Value) -> Option<Vec<&str>> {
    let all = match claims.get("aud") {
        None => &[][..],
        Some(Value::Array(all)) => &all[..],
        Some(only) => std::slice::from_ref(only),
    };
    all.iter().map(|it| it.as_str().map(bare_audience)).collect()
}

/// Removes the scheme and the final slash, which Envoy ignores.
fn bare_audience(audience: &str) -> &str {
    let rest = audience.strip_prefix("http://").or_else(|| audience.strip_prefix("https://"));
    let rest = rest.unwrap_or(audience);
    rest.strip_suffix('/').unwrap_or(rest)
}
