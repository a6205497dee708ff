//! `former-tokens.json`: the secrets that rotations have replaced, with their current successors.
//!
//! A registration keeps the token with which it was made, in the data directory or in a
//! configuration file. The agent sends the successor in its place, so one atomic write moves every
//! registration to the new token. A request that presents a former secret is not translated.

use std::path::Path;

use model::{
    Secret, Str,
    acl::fingerprint,
    join::{CurrentTokens, TokenPurpose},
};
use serde::{Deserialize, Serialize};

use crate::{StartError, storage::small_file};

pub(super) const FILE: &str = "former-tokens.json";
/// Maximum number of former secrets of one token, which lasts for ten years of daily rotations.
const MAX_FORMER: usize = 3_660;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Lineage {
    purpose: TokenPurpose,
    current: Secret<String>,
    /// Fingerprints, oldest first.
    former: Vec<Str>,
}

/// A [`Lineage`] as it is saved.
#[derive(Serialize, Deserialize)]
struct Saved {
    purpose: TokenPurpose,
    current: String,
    former: Vec<Str>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FormerTokens(Vec<Lineage>);

impl FormerTokens {
    pub(super) fn load(path: &Path) -> Result<Self, StartError> {
        let text = small_file::read(path)?;
        // Discard the parser's error, because it could quote a secret.
        let saved: Vec<Saved> = serde_json::from_str(&text).unwrap_or_else(|_| {
            if !text.is_empty() {
                tracing::warn!(
                    file = %path.display(),
                    "the record of rotated tokens is damaged; repeat `consul connect install` for each service"
                );
            }
            Vec::new()
        });
        let restore = |Saved { purpose, current, former }| Lineage {
            purpose,
            current: Secret::new(current),
            former,
        };
        Ok(Self(saved.into_iter().map(restore).collect()))
    }

    pub(super) fn save(&self, path: &Path) -> Result<(), StartError> {
        let expose = |lineage: &Lineage| Saved {
            purpose: lineage.purpose.clone(),
            current: lineage.current.expose().clone(),
            former: lineage.former.clone(),
        };
        let saved: Vec<Saved> = self.0.iter().map(expose).collect();
        small_file::replace_secret(path, &serde_json::json!(saved).to_string())
    }

    pub(super) fn successor(&self, secret: &Secret<String>) -> Option<&Secret<String>> {
        let hash = (!self.0.is_empty()).then(|| fingerprint(secret.expose()))?;
        self.0.iter().find(|it| it.former.contains(&hash)).map(|it| &it.current)
    }

    /// Returns the record for the host's present tokens. A token that the host has lost drops out.
    pub(super) fn updated(&self, tokens: &CurrentTokens) -> Self {
        let mut lineages = Vec::new();
        for entry in &tokens.0 {
            let current = &entry.token.secret_id;
            let known = self.0.iter().find(|it| it.purpose == entry.token.purpose);
            let mut former = known.map(|it| it.former.clone()).unwrap_or_default();
            let predecessor = entry.predecessor.as_ref().map(|it| &it.secret_id);
            for secret in known.map(|it| &it.current).into_iter().chain(predecessor) {
                let hash = fingerprint(secret.expose());
                if secret != current && !former.contains(&hash) {
                    former.push(hash);
                }
            }
            // Keep the first secret, which the set-up has written to files.
            while former.len() > MAX_FORMER {
                former.remove(1);
            }
            if !former.is_empty() {
                let purpose = entry.token.purpose.clone();
                lineages.push(Lineage { purpose, current: current.clone(), former });
            }
        }
        Self(lineages)
    }
}

#[cfg(test)]
mod tests {
    use model::{
        Timestamp,
        join::{CurrentToken, HostToken},
    };

    use super::*;

    fn secret(generation: usize) -> Secret<String> {
        Secret::new(format!("secret-{generation}"))
    }

    fn rotating(generation: usize) -> CurrentTokens {
        let token = |generation| HostToken {
            purpose: TokenPurpose::Gateway,
            accessor_id: "".into(),
            secret_id: secret(generation),
        };
        let predecessor = Some(token(generation - 1));
        CurrentTokens(vec![CurrentToken {
            token: token(generation),
            created: Timestamp(0),
            predecessor,
        }])
    }

    #[test]
    fn bounded_record_leads_from_former_secrets_to_the_current_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(FILE);
        let mut record = FormerTokens::load(&path).unwrap().updated(&rotating(1));
        record.0[0].former.resize(MAX_FORMER, "other".into());
        for generation in 198..=200 {
            record = record.updated(&rotating(generation));
        }
        assert_eq!(record.updated(&rotating(200)), record);
        record.save(&path).unwrap();
        let record = FormerTokens::load(&path).unwrap();
        assert_eq!(record.0[0].former.len(), MAX_FORMER);
        for generation in [0, 199] {
            assert_eq!(record.successor(&secret(generation)), Some(&secret(200)));
        }
        assert_eq!(record.successor(&secret(200)), None);
        assert_eq!(record.updated(&CurrentTokens::default()).successor(&secret(0)), None);
    }
}
