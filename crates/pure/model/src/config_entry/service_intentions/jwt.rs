//! JWT requirements in intentions.

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use crate::{
    Str,
    config_entry::validation::{InvalidEntry, reject_all},
};

/// A requirement for a valid JWT from one of the listed providers.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct JwtRequirement {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub providers: Vec<JwtProvider>,
}

/// A JWT provider reference with the claims to verify.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct JwtProvider {
    /// The name of a `jwt-provider` entry.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub name: Str,
    /// Claims that must all match.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub verify_claims: Vec<JwtClaim>,
}

/// A required claim value.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct JwtClaim {
    /// Path of the claim in the token's payload.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub path: Vec<Str>,
    /// Expected value of the claim. If the claim is a list, the list must contain this value.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub value: Str,
}

impl JwtRequirement {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        let claim = |fields: &mut Fields<'_, '_>| JwtClaim {
            path: fields.strings("Path"),
            value: fields.text("Value"),
        };
        Self {
            providers: fields.objects("Providers", |fields| JwtProvider {
                name: fields.text("Name"),
                verify_claims: fields.objects("VerifyClaims", claim),
            }),
        }
    }

    pub(super) fn validate(&self) -> Result<(), InvalidEntry> {
        let nameless = self.providers.iter().filter(|provider| provider.name.is_empty());
        let problems: Vec<String> =
            nameless.map(|_| "JWT provider name is required".to_owned()).collect();
        reject_all(&problems)
    }
}
