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

    /// Returns `true` if `secret` is or was the host's token for `purpose`.
    pub(super) fn knows(&self, purpose: &TokenPurpose, secret: &Secret<String>) -> bool {
        let hash = fingerprint(secret.expose());
        let lineage = self.0.iter().find(|it| it.purpose == *purpose);
        lineage.is_some_and(|it| it.current == *secret || it.former.contains(&hash))
    }

    /// Adds those of `tokens` whose purpose has no record. Changes no other, because `tokens` may
    /// be older than the record.
    pub(super) fn including(&self, tokens: &CurrentTokens) -> Self {
        let mut lineages = self.0.clone();
        for entry in &tokens.0 {
            if lineages.iter().all(|it| it.purpose != entry.token.purpose) {
                // Leave a begun rotation to `updated`, whose result must be saved before the
                // predecessor is deleted.
                let held = entry.predecessor.as_ref().unwrap_or(&entry.token);
                lineages.push(Lineage {
                    purpose: entry.token.purpose.clone(),
                    current: held.secret_id.clone(),
                    former: Vec::new(),
                });
            }
        }
        Self(lineages)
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
            if known.is_some() || !former.is_empty() {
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
    fn token_of_an_old_store_leads_past_missed_rotations() {
        let mut old = rotating(1);
        old.0[0].predecessor = None;
        let record = FormerTokens::default().including(&old).updated(&old);
        assert!(record.knows(&TokenPurpose::Gateway, &secret(1)));
        assert!(!record.knows(&TokenPurpose::Gateway, &secret(2)));
        assert!(!record.knows(&TokenPurpose::Agent, &secret(1)));
        let record = record.updated(&rotating(9));
        assert_eq!(record.successor(&secret(1)), Some(&secret(9)));
        assert_eq!(record.including(&old), record);

        let begun = FormerTokens::default().including(&rotating(1));
        assert_ne!(begun.updated(&rotating(1)), begun, "only a change is saved");
        assert_eq!(begun.updated(&rotating(9)).successor(&secret(0)), Some(&secret(9)));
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
