//! A finding in JSON and in RPC messages.
//!
//! Releases up to 0.5.0 know only the fields up to `Commands`, so `Details` repeats the later ones.

use model::{PeerName, Scope, Str, Timestamp};
use serde::{Deserialize, Serialize};

use super::{Code, Finding, Remedy, Status};
use crate::commands::Credential;

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename = "Finding", rename_all = "PascalCase")]
pub(super) struct Encoded {
    code: Code,
    status: Status,
    summary: String,
    details: Vec<String>,
    actor: String,
    commands: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    effect: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<Timestamp>,
    /// Absent only from the findings of earlier releases.
    evidence: Option<Vec<String>>,
    #[serde(skip_serializing_if = "String::is_empty")]
    remedy: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    host: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    credential: Option<Credential>,
    #[serde(skip_serializing_if = "Option::is_none")]
    peering: Option<PeerName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<Str>,
}

impl From<Finding> for Encoded {
    fn from(finding: Finding) -> Self {
        Self {
            details: finding.details(),
            remedy: finding.advice().unwrap_or_default(),
            code: finding.code,
            status: finding.status,
            summary: finding.summary,
            actor: finding.remedy.peer,
            commands: finding.remedy.commands,
            effect: finding.effect,
            since: finding.since,
            evidence: Some(finding.evidence),
            host: finding.remedy.host,
            credential: Some(finding.remedy.credential).filter(|it| *it != Credential::Unknown),
            peering: finding.peering.as_ref().map(|it| it.peer.clone()),
            partition: finding.peering.map(|it| it.partition).or(finding.partition),
        }
    }
}

impl From<Encoded> for Finding {
    fn from(encoded: Encoded) -> Self {
        let Encoded { code, status, summary, effect, since, mut details, .. } = encoded;
        let remedy = Remedy {
            peer: encoded.actor,
            host: encoded.host,
            text: String::new(),
            commands: encoded.commands,
            credential: encoded.credential.unwrap_or_default(),
        };
        let partition = encoded.partition.clone().filter(|_| encoded.peering.is_none());
        let names = encoded.partition.zip(encoded.peering);
        let peering = names.map(|(partition, peer)| Box::new(Scope { partition, peer }));
        let evidence = Vec::new();
        let mut finding =
            Self { code, status, summary, effect, since, evidence, remedy, peering, partition };
        // The table's remedy is not stored, so that it follows a later change of code or status.
        let general = finding.advice();
        details.retain(|line| Some(line) != general.as_ref());
        finding.evidence = encoded.evidence.unwrap_or(details);
        if general.as_ref() != Some(&encoded.remedy) {
            finding.remedy.text = encoded.remedy;
        }
        finding
    }
}
