//! ACL tokens.

use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

use super::{
    Grants, InvalidObject, Link, RESERVED_ID_PREFIX, digest::ContentHash, grants::GrantOwner,
    name::is_uuid,
};
use crate::{
    Secret, Str, Tenancy, Timestamp,
    host_id::HostId,
    tenancy::{DEFAULT, default_name},
};

/// Placeholder for a redacted secret.
pub const REDACTED: &str = "<hidden>";

/// Minimum token TTL.
pub const MIN_TOKEN_TTL: GoDuration = GoDuration::from_secs(60);

/// Maximum length of a token's name, in characters.
pub const MAX_TOKEN_NAME_LEN: usize = 256;

/// An ACL token. JSON serialization deliberately fails, which forces callers to expose or redact
/// the secret explicitly.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// Public UUID, used for administration and in logs.
    pub accessor_id: Str,
    /// The bearer secret: a UUID, or any string configured by the operator.
    pub secret_id: Secret<String>,
    /// An optional label. It need not be unique.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub name: Str,
    #[serde(default)]
    pub description: Str,
    #[serde(default)]
    pub grants: Grants,
    #[serde(default)]
    pub roles: Vec<Link>,
    /// If `true`, the token is valid only in its own datacenter.
    #[serde(default)]
    pub local: bool,
    /// Name of the auth method that issued the token. Empty if it was not created by a login.
    #[serde(default)]
    pub auth_method: Str,
    /// `true` if a namespace rule placed the token outside its auth method's namespace.
    #[serde(default, skip_serializing_if = "crate::shape::is_zero")]
    pub by_namespace_rule: bool,
    /// The joined host for which the token was issued. Its removal deletes the token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<HostId>,
    /// Expiration time, after which the token is treated as deleted.
    #[serde(default)]
    pub expiration_time: Option<Timestamp>,
    #[serde(default)]
    pub create_time: Timestamp,
    #[serde(default)]
    pub hash: ContentHash,
    #[serde(default = "default_name")]
    pub partition: Str,
    #[serde(default = "default_name")]
    pub namespace: Str,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}

impl Token {
    /// Creates a token with no permissions.
    pub fn new(tenancy: &Tenancy, accessor_id: Str, secret_id: Secret<String>) -> Self {
        Self {
            accessor_id,
            secret_id,
            name: "".into(),
            description: "".into(),
            grants: Grants::default(),
            roles: Vec::new(),
            local: false,
            auth_method: "".into(),
            by_namespace_rule: false,
            host: None,
            expiration_time: None,
            create_time: Timestamp::default(),
            hash: ContentHash::default(),
            partition: tenancy.partition.clone(),
            namespace: tenancy.namespace.clone(),
            create_index: 0,
            modify_index: 0,
        }
    }

    /// Returns the namespace of the auth method that issued the token. Only a method in a default
    /// namespace has namespace rules.
    pub fn auth_method_namespace(&self) -> &str {
        if self.by_namespace_rule { DEFAULT } else { &self.namespace }
    }

    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expiration_time.is_some_and(|expiration| expiration <= now)
    }

    /// Returns the [`GrantOwner`] used to validate the token's grants.
    pub const fn owner_kind(&self) -> GrantOwner {
        if self.local { GrantOwner::LocalToken } else { GrantOwner::Token }
    }

    /// Validates the token and merges duplicate grants. Does not check that the referenced policies
    /// and roles exist.
    pub fn normalized(mut self) -> Result<Self, InvalidObject> {
        if self.name.chars().count() > MAX_TOKEN_NAME_LEN {
            let text =
                format!("Invalid Token: Name is longer than {MAX_TOKEN_NAME_LEN} characters");
            return InvalidObject::err(text);
        }
        self.grants.check_namespace(&self.namespace)?;
        self.grants = std::mem::take(&mut self.grants).normalized(self.owner_kind())?;
        Ok(self)
    }

    /// Validates a caller-supplied accessor or secret ID for a new token. `field` is the field name
    /// to use in the error message.
    pub fn check_id(field: &str, id: &str) -> Result<(), InvalidObject> {
        let invalid =
            |reason: &str| InvalidObject::err(format!("Invalid Token: {field} - {reason}"));
        if id.starts_with(RESERVED_ID_PREFIX) {
            return invalid(&format!("UUIDs with the prefix {RESERVED_ID_PREFIX:?} are reserved"));
        }
        if is_uuid(id) { Ok(()) } else { invalid("not a valid UUID") }
    }

    /// Sets the expiration of a new token, from either `ttl` (nanoseconds after creation) or an
    /// absolute `time`.
    ///
    /// # Errors
    /// Fails if both are given, or the lifetime is shorter than [`MIN_TOKEN_TTL`].
    pub fn with_expiration(
        mut self,
        ttl: i64,
        time: Option<Timestamp>,
    ) -> Result<Self, InvalidObject> {
        let ttl = GoDuration(ttl);
        if ttl < GoDuration::ZERO {
            return InvalidObject::err(format!("Token Expiration TTL '{ttl}' should be > 0"));
        }
        let by_ttl =
            (ttl != GoDuration::ZERO).then(|| Timestamp(self.create_time.0.saturating_add(ttl.0)));
        if by_ttl.is_some() && time.is_some() {
            let text = "Token Expiration TTL and Expiration Time cannot both be set";
            return InvalidObject::err(text);
        }
        self.expiration_time = by_ttl.or(time);
        let Some(expiration) = self.expiration_time else { return Ok(self) };
        if expiration < self.create_time {
            return InvalidObject::err("ExpirationTime cannot be before CreateTime");
        }
        let lifetime = GoDuration(expiration.0.saturating_sub(self.create_time.0));
        if lifetime < MIN_TOKEN_TTL {
            return InvalidObject::err(format!(
                "ExpirationTime cannot be less than {MIN_TOKEN_TTL} in the future (was {lifetime})"
            ));
        }
        Ok(self)
    }

    /// Returns a copy with the secret redacted.
    #[must_use]
    pub fn redacted(&self) -> Self {
        Self { secret_id: Secret::new(REDACTED.to_owned()), ..self.clone() }
    }

    /// Returns the token with its content hash recomputed. The hash does not cover the secret.
    #[must_use]
    pub fn with_hash(mut self) -> Self {
        let roles = self.roles.iter().flat_map(|role| ["role", &*role.id]);
        let local = if self.local { "local" } else { "global" };
        // Hash the name only if set, so that replaying an older log yields the same hashes.
        let name = (!self.name.is_empty()).then_some(["name", &*self.name]);
        let inputs = [&*self.description, local].into_iter().chain(name.into_iter().flatten());
        self.hash = ContentHash::compute(inputs.chain(roles).chain(self.grants.hash_inputs()));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> Token {
        let token = Token::new(&Tenancy::default(), "a".into(), Secret::new("hunter2".to_owned()));
        Token { create_time: Timestamp::from_millis(1_000), ..token }
    }

    #[test]
    fn secret_is_omitted_from_debug_and_json() {
        assert!(!format!("{:?}", token()).contains("hunter2"));
        assert!(serde_json::to_string(&token()).is_err());
        let redacted = token().redacted();
        assert_eq!(redacted.secret_id.expose(), REDACTED);
        let bytes = rmp_serde::to_vec_named(&token()).unwrap();
        assert_eq!(rmp_serde::from_slice::<Token>(&bytes).unwrap(), token());
    }

    /// Covers acl/A-27 in `tests/inventory/acl.md`.
    #[test]
    fn rejects_redaction_placeholder_as_secret_id() {
        let error = Token::check_id("SecretID", REDACTED).unwrap_err().to_string();
        assert_eq!(error, "Invalid Token: SecretID - not a valid UUID");
    }

    #[test]
    fn expires_by_ttl_or_expiration_time() {
        let minutes = |minutes: i64| GoDuration::from_secs(60 * minutes).0;
        let expiring = token().with_expiration(minutes(2), None).unwrap();
        assert!(!expiring.is_expired(Timestamp::from_millis(120_999)));
        assert!(expiring.is_expired(Timestamp::from_millis(121_000)));
        assert!(!token().with_expiration(0, None).unwrap().is_expired(Timestamp(i64::MAX)));
        let error = |ttl, time| token().with_expiration(ttl, time).unwrap_err().to_string();
        assert_eq!(
            error(GoDuration::from_secs(5).0, None),
            "ExpirationTime cannot be less than 1m0s in the future (was 5s)"
        );
        assert_eq!(
            error(GoDuration::from_secs(-5).0, None),
            "Token Expiration TTL '-5s' should be > 0"
        );
        let later = Some(Timestamp::from_millis(1_000_000));
        assert!(error(minutes(2), later).contains("cannot both be set"));
        assert!(error(0, Some(Timestamp(5))).contains("before CreateTime"));
    }
}
