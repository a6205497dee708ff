//! Response body of a transaction.

use model::{TxnError, TxnResult};
use serde::Serialize;
use serde_json::{Value, json};

/// The results of all operations, or the errors of those that failed.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct TxnResponseBody<'a> {
    results: Option<Vec<Row<'a>>>,
    errors: Option<&'a [TxnError]>,
    /// The query metadata; present only for read-only transactions.
    #[serde(flatten)]
    read_meta: Option<ReadMeta>,
}

/// Query metadata of a read-only transaction, which Consul embeds in the body.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ReadMeta {
    index: u64,
    last_contact: u64,
    known_leader: bool,
    consistency_level: &'static str,
    not_modified: bool,
    backend: u64,
    #[serde(rename = "ResultsFilteredByACLs")]
    filtered_by_acls: bool,
}

/// The result of a transaction operation, serialized as is or adjusted to match Consul's format.
#[derive(Serialize)]
#[serde(untagged)]
enum Row<'a> {
    Stored(&'a TxnResult),
    Adjusted(Value),
}

impl<'a> TxnResponseBody<'a> {
    pub(crate) fn new(outcome: &'a Result<Vec<TxnResult>, Vec<TxnError>>) -> Self {
        match outcome {
            Ok(results) => Self {
                results: Some(results.iter().map(to_row).collect()),
                errors: None,
                read_meta: None,
            },
            Err(errors) => Self { results: None, errors: Some(errors), read_meta: None },
        }
    }

    /// Adds the query metadata of a read-only transaction.
    pub(crate) fn with_read_meta(
        self,
        contact: server::LeaderContact,
        filtered_by_acls: bool,
    ) -> Self {
        let read = ReadMeta {
            index: 1,
            last_contact: u64::try_from(contact.last_contact.as_nanos()).unwrap_or(u64::MAX),
            known_leader: contact.known_leader,
            consistency_level: "",
            not_modified: false,
            backend: 0,
            filtered_by_acls,
        };
        Self { read_meta: Some(read), ..self }
    }
}

/// Converts a result. In transactions, a check's empty `ServiceTags` is serialized as `null`.
fn to_row(result: &TxnResult) -> Row<'_> {
    match result {
        TxnResult::Check(check) if check.service_tags.is_empty() => {
            let mut adjusted = serde_json::to_value(&**check).unwrap_or_default();
            if let Some(tags) = adjusted.get_mut("ServiceTags") {
                *tags = Value::Null;
            }
            Row::Adjusted(json!({ "Check": adjusted }))
        }
        result => Row::Stored(result),
    }
}
