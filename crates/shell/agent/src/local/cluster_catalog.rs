//! The catalog as this agent's own services and checks see it: through the door.

use std::{collections::BTreeSet, time::Duration};

use model::{Caller, Scope, Str, Tenancy, central_config::KnownEntries, tenancy::ALL_NAMESPACES};
use server::{Answer, Door, Question, ReadOptions, RpcError};
use state::{Answer as Rows, Command, Query, Refusal};

use crate::local::{Catalog, CatalogRows, Written};

/// The longest wait for a change of entries, before they are asked for again.
const WAIT: Duration = Duration::from_secs(600);

/// The rows of one partition.
#[derive(Debug)]
pub(crate) struct CatalogDoor {
    /// The way into the cluster.
    pub(crate) door: Door,
    /// The agent's partition.
    pub(crate) partition: Str,
}

impl Catalog for CatalogDoor {
    async fn node_rows(&self, node: &str) -> Result<CatalogRows, String> {
        let scope = Scope::local(&self.partition);
        let (namespace, node) = (Str::from(ALL_NAMESPACES), Str::from(node));
        let question = Question::from_iter([
            Query::Node { scope: scope.clone(), namespace: namespace.clone(), node: node.clone() },
            Query::ChecksOfNode { scope, namespace, node },
        ]);
        let read = self.door.ask(&Caller::Agent, &question, ReadOptions::AT_HAND).await;
        let Answer::Several(rows) = read.map_err(|error| error.to_string())?.answer.into_answer()
        else {
            return Err("the store answered another question".to_owned());
        };
        let mut found = CatalogRows::default();
        for rows in rows {
            match rows {
                Rows::Node(Some((row, services))) => {
                    (found.node, found.services) = (Some(row), services);
                }
                Rows::Checks(checks) => found.checks = checks,
                _ => {}
            }
        }
        Ok(found)
    }

    async fn central_entries(
        &self,
        partitions: &BTreeSet<Str>,
        seen: u64,
    ) -> Result<(u64, KnownEntries), String> {
        let of_partition = |partition: &Str| {
            let tenancy = Tenancy::everywhere(partition);
            KnownEntries::KINDS
                .map(|kind| Query::Entries { tenancy: tenancy.clone(), kind: kind.into() })
        };
        let question = Question::from_iter(partitions.iter().flat_map(of_partition));
        let options = ReadOptions { min_index: seen, wait: WAIT, ..ReadOptions::AT_HAND };
        let read = self.door.ask(&Caller::Agent, &question, options).await;
        let read = read.map_err(|error| error.to_string())?;
        let index = read.index;
        let Answer::Several(rows) = read.answer.into_answer() else {
            return Err("the store answered another question".to_owned());
        };
        let entries = rows.into_iter().flat_map(|rows| match rows {
            Rows::Entries(entries) => entries,
            _ => Vec::new(),
        });
        Ok((index, entries.collect()))
    }

    fn has_partition(&self) -> bool {
        self.door.require_partition(&self.partition).is_ok()
    }

    async fn apply(&self, command: Command) -> Result<Written, String> {
        match self.door.command(&Caller::Agent, command).await {
            Ok(_) => Ok(Ok(())),
            Err(RpcError::Rejected(refusal)) => Ok(Err(refusal)),
            // Trying again would not help: the command stays too large.
            Err(RpcError::TooLarge(text)) => Ok(Err(Refusal::Registration(text))),
            Err(error) => Err(error.to_string()),
        }
    }
}
