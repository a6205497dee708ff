//! A token: a secret that requests carry, and what it gives rights by.

use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

use super::{
    Grants, InvalidObject, Link, RESERVED_IDS, digest::ContentHash, grants::Holder, name::is_uuid,
};
use crate::{Secret, Str, Tenancy, Timestamp, tenancy::default_name};

/// What stands for a secret where it may not be seen.
pub const REDACTED: &str = "<hidden>";

/// The shortest time for which a token can be made.
pub const SHORTEST_TOKEN_TTL: GoDuration = GoDuration::from_secs(60);

/// Maximum length of a token's name, in characters.
pub const MAX_TOKEN_NAME: usize = 256;

/// A token. Its JSON is made by whoever knows that the secret may be seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// Its public UUID, for administration and logs.
    pub accessor_id: Str,
    /// What requests carry: a UUID, or any text that the operator has configured.
    pub secret_id: Secret<String>,
    /// An optional label. It need not be unique.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub name: Str,
    /// For people.
    #[serde(default)]
    pub description: Str,
    /// What it gives rights by, apart from roles.
    #[serde(default)]
    pub grants: Grants,
    /// Roles.
    #[serde(default)]
    pub roles: Vec<Link>,
    /// Whether it holds in its own datacenter only.
    #[serde(default)]
    pub local: bool,
    /// The auth method that made it by a login; empty for others.
    #[serde(default)]
    pub auth_method: Str,
    /// From when on it is as good as deleted.
    #[serde(default)]
    pub expiration_time: Option<Timestamp>,
    /// When it was made.
    #[serde(default)]
    pub create_time: Timestamp,
    /// A digest of its content.
    #[serde(default)]
    pub hash: ContentHash,
    /// Its partition.
    #[serde(default = "default_name")]
    pub partition: Str,
    /// Its namespace.
    #[serde(default = "default_name")]
    pub namespace: Str,
    /// Index of its creation.
    #[serde(default)]
    pub create_index: u64,
    /// Index of its last change.
    #[serde(default)]
    pub modify_index: u64,
}

impl Token {
    /// A token without rights.
    pub fn new(place: &Tenancy, accessor_id: Str, secret_id: Secret<String>) -> Self {
        Self {
            accessor_id,
            secret_id,
            name: "".into(),
            description: "".into(),
            grants: Grants::default(),
            roles: Vec::new(),
            local: false,
            auth_method: "".into(),
            expiration_time: None,
            create_time: Timestamp::default(),
            hash: ContentHash::default(),
            partition: place.partition.clone(),
            namespace: place.namespace.clone(),
            create_index: 0,
            modify_index: 0,
        }
    }

    /// Whether its time is over.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expiration_time.is_some_and(|end| end <= now)
    }

    /// Who has the rights, for the words of refusals.
    pub const fn holder(&self) -> Holder {
        if self.local { Holder::LocalToken } else { Holder::Token }
    }

    /// Checks all but the links, and unites what is there twice.
    ///
    /// # Errors
    /// The official reason.
    pub fn normalised(mut self) -> Result<Self, InvalidObject> {
        if self.name.chars().count() > MAX_TOKEN_NAME {
            let text = format!("Invalid Token: Name is longer than {MAX_TOKEN_NAME} characters");
            return InvalidObject::because(text);
        }
        self.grants.check_namespace(&self.namespace)?;
        self.grants = std::mem::take(&mut self.grants).normalised(self.holder())?;
        Ok(self)
    }

    /// Checks an ID that somebody wants a new token to have. `field` is its name in the refusal.
    ///
    /// # Errors
    /// The official reason.
    pub fn check_id(field: &str, id: &str) -> Result<(), InvalidObject> {
        let invalid =
            |reason: &str| InvalidObject::because(format!("Invalid Token: {field} - {reason}"));
        if id.starts_with(RESERVED_IDS) {
            return invalid(&format!("UUIDs with the prefix {RESERVED_IDS:?} are reserved"));
        }
        if is_uuid(id) { Ok(()) } else { invalid("not a valid UUID") }
    }

    /// Sets when a new token ends, by nanoseconds from its creation on or by an instant.
    ///
    /// # Errors
    /// The official reason.
    pub fn expiring(mut self, ttl: i64, time: Option<Timestamp>) -> Result<Self, InvalidObject> {
        let ttl = GoDuration(ttl);
        if ttl < GoDuration::ZERO {
            return InvalidObject::because(format!("Token Expiration TTL '{ttl}' should be > 0"));
        }
        let by_ttl =
            (ttl != GoDuration::ZERO).then(|| Timestamp(self.create_time.0.saturating_add(ttl.0)));
        if by_ttl.is_some() && time.is_some() {
            let text = "Token Expiration TTL and Expiration Time cannot both be set";
            return InvalidObject::because(text);
        }
        self.expiration_time = by_ttl.or(time);
        let Some(end) = self.expiration_time else { return Ok(self) };
        if end < self.create_time {
            return InvalidObject::because("ExpirationTime cannot be before CreateTime");
        }
        let left = GoDuration(end.0.saturating_sub(self.create_time.0));
        if left < SHORTEST_TOKEN_TTL {
            return InvalidObject::because(format!(
                "ExpirationTime cannot be less than {SHORTEST_TOKEN_TTL} in the future (was {left})"
            ));
        }
        Ok(self)
    }

    /// The same for those who may not see its secret.
    #[must_use]
    pub fn redacted(&self) -> Self {
        Self { secret_id: Secret::new(REDACTED.to_owned()), ..self.clone() }
    }

    /// The same with the hash of its content, which says nothing of its secret.
    #[must_use]
    pub fn sealed(mut self) -> Self {
        let roles = self.roles.iter().flat_map(|role| ["role", &*role.id]);
        let local = if self.local { "local" } else { "global" };
        // Only if set, so that replaying an older log gives the hashes that it gave then.
        let name = (!self.name.is_empty()).then_some(["name", &*self.name]);
        let texts = [&*self.description, local].into_iter().chain(name.into_iter().flatten());
        self.hash = ContentHash::of(texts.chain(roles).chain(self.grants.texts()));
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
    fn a_secret_shows_nowhere() {
        assert!(!format!("{:?}", token()).contains("hunter2"));
        assert!(serde_json::to_string(&token()).is_err());
        let redacted = token().redacted();
        assert_eq!(redacted.secret_id.expose(), REDACTED);
        let bytes = rmp_serde::to_vec_named(&token()).unwrap();
        assert_eq!(rmp_serde::from_slice::<Token>(&bytes).unwrap(), token());
    }

    /// acl/A-27
    #[test]
    fn what_stands_for_a_secret_never_becomes_one() {
        let refused = Token::check_id("SecretID", REDACTED).unwrap_err().to_string();
        assert_eq!(refused, "Invalid Token: SecretID - not a valid UUID");
    }

    #[test]
    fn a_token_ends_by_its_ttl_or_at_its_time() {
        let minutes = |minutes: i64| GoDuration::from_secs(60 * minutes).0;
        let ended = token().expiring(minutes(2), None).unwrap();
        assert!(!ended.is_expired(Timestamp::from_millis(120_999)));
        assert!(ended.is_expired(Timestamp::from_millis(121_000)));
        assert!(!token().expiring(0, None).unwrap().is_expired(Timestamp(i64::MAX)));
        let refused = |ttl, time| token().expiring(ttl, time).unwrap_err().to_string();
        assert_eq!(
            refused(GoDuration::from_secs(5).0, None),
            "ExpirationTime cannot be less than 1m0s in the future (was 5s)"
        );
        assert_eq!(
            refused(GoDuration::from_secs(-5).0, None),
            "Token Expiration TTL '-5s' should be > 0"
        );
        let later = Some(Timestamp::from_millis(1_000_000));
        assert!(refused(minutes(2), later).contains("cannot both be set"));
        assert!(refused(0, Some(Timestamp(5))).contains("before CreateTime"));
    }
}
