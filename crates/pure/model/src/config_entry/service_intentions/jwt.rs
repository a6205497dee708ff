//! JWT requirements in intentions and API gateways.

use crate::{
    Str,
    config_entry::{
        settings::settings,
        validation::{InvalidEntry, reject_all},
    },
    shape::is_zero,
};

settings! {
    /// A requirement for a valid JWT from one of the listed providers.
    pub struct JwtRequirement {
        providers: Vec<JwtProvider> as "Providers" unless "is_zero",
    }

    /// A JWT provider reference with the claims to verify.
    pub struct JwtProvider {
        /// The name of a `jwt-provider` entry.
        name: Str as "Name" unless "is_zero",
        /// Claims that must all match.
        verify_claims: Vec<JwtClaim> as "VerifyClaims" unless "is_zero",
    }

    /// A required claim value.
    pub struct JwtClaim {
        /// Path of the claim in the token's payload.
        path: Vec<Str> as "Path" unless "is_zero",
        /// Expected value of the claim, which must be a string. As in Consul, a list never matches.
        value: Str as "Value" unless "is_zero",
    }
}

impl JwtRequirement {
    pub(crate) fn validate(&self) -> Result<(), InvalidEntry> {
        let nameless = self.providers.iter().filter(|provider| provider.name.is_empty());
        let problems: Vec<String> =
            nameless.map(|_| "JWT provider name is required".to_owned()).collect();
        reject_all(&problems)
    }
}
