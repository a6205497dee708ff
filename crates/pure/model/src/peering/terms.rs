//! The terms on which this cluster peers with another: for how long, and with what data and load.
//!
//! Terms belong to a peer's name, so they can precede and outlive a peering. Each cluster enforces
//! its own, so the peer needs no support for them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use syntax::{decoder::Fields, gotime};

use super::name::{InvalidGroupName, referenced_group, validate_group};
use crate::{
    PeerName, QualifiedName, Str, Timestamp, label::is_dns_label, sanitize_name, tenancy::DEFAULT,
};

/// Time before an end date from which both clusters warn, in nanoseconds.
const WARNING_NANOS: i64 = 14 * 24 * 3_600 * 1_000_000_000;
/// Maximum length of an allow-list, so that the terms fit in one log entry.
const MAX_IMPORTS: usize = 1_000;
const MAX_IMPORT_NAME_BYTES: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PeeringTerms {
    pub partition: Str,
    pub name: PeerName,
    /// `true` if nothing is exported or imported. The leader sets it at the end date.
    pub suspended: bool,
    pub ends_at: Option<Timestamp>,
    /// The only services to import, as `NAME` or `NAMESPACE/NAME`. `None` admits all.
    pub imports: Option<Vec<Str>>,
    pub hide_instances: bool,
    /// Requests or connections per second, for each exported service and mesh gateway.
    pub max_rate: Option<u32>,
    /// Open connections, for each exported service and mesh gateway.
    pub max_connections: Option<u32>,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTerms {
    #[error("\"{}\" is not a valid peer name; use lowercase letters, digits and '-'", sanitize_name(.0))]
    Name(String),
    #[error(transparent)]
    Group(InvalidGroupName),
    #[error(
        "\"{}\" is not an end date; write it as 2027-06-30 or 2027-06-30T18:00:00+02:00",
        sanitize_name(.0)
    )]
    EndDate(String),
    #[error(
        "\"{}\" is not a service to import; name each one separately, as NAME or NAMESPACE/NAME",
        sanitize_name(.0)
    )]
    Import(String),
    #[error("{0} services to import exceed the maximum of {MAX_IMPORTS}; use an import quota")]
    TooManyImports(usize),
    #[error("a limit of 0 would admit no call; unset the limit, or suspend the peering")]
    ZeroLimit,
}

impl PeeringTerms {
    /// Creates terms that restrict nothing.
    pub fn new(partition: Str, name: PeerName) -> Self {
        Self { partition, name, ..Self::default() }
    }

    /// Reads terms that a user wrote. The read-only fields of a response and of `terms read` are
    /// ignored, so that either can be edited and sent back.
    pub fn read(fields: &mut Fields<'_, '_>) -> Result<Self, InvalidTerms> {
        fields.ignore(&["Name", "CreateIndex", "ModifyIndex", "Effective"]);
        let terms = Self {
            partition: fields.text("Partition"),
            suspended: fields.flag("Suspended").unwrap_or_default(),
            imports: fields.optional_strings("Imports"),
            hide_instances: fields.flag("HideInstances").unwrap_or_default(),
            max_rate: fields.optional_number("MaxRate"),
            max_connections: fields.optional_number("MaxConnections"),
            ..Self::default()
        };
        let date = fields.text("EndsAt");
        let ends_at = (!date.is_empty()).then(|| parse_end_date(&date)).transpose()?;
        Ok(Self { ends_at, ..terms })
    }

    /// Takes from `stored` each term that `fields` does not name. A `null` names its term.
    pub fn with_omitted(&self, stored: &Self, fields: &mut Fields<'_, '_>) -> Self {
        let mut source = |name: &'static str| {
            if fields.is_null(name) || fields.take(name).is_some() { self } else { stored }
        };
        let terms = Self {
            partition: self.partition.clone(),
            name: self.name.clone(),
            suspended: source("Suspended").suspended,
            ends_at: source("EndsAt").ends_at,
            imports: source("Imports").imports.clone(),
            hide_instances: source("HideInstances").hide_instances,
            max_rate: source("MaxRate").max_rate,
            max_connections: source("MaxConnections").max_connections,
            create_index: self.create_index,
            modify_index: self.modify_index,
        };
        fields.ignore_remaining();
        terms
    }

    /// Returns the terms in effect for a member of a group. Its own allow-list and limits override
    /// the group's. Either's suspension, end date and hiding of instances hold.
    pub fn with_group(&self, group: &Self) -> Self {
        Self {
            partition: self.partition.clone(),
            name: self.name.clone(),
            suspended: self.suspended || group.suspended,
            ends_at: self.ends_at.into_iter().chain(group.ends_at).min_by_key(|end| end.0),
            imports: self.imports.clone().or_else(|| group.imports.clone()),
            hide_instances: self.hide_instances || group.hide_instances,
            max_rate: self.max_rate.or(group.max_rate),
            max_connections: self.max_connections.or(group.max_connections),
            create_index: self.create_index,
            modify_index: self.modify_index,
        }
    }

    /// Describes the terms in effect for a member of a group, with the origin of each value.
    pub fn describe_with_group(&self, group: &Self) -> Vec<(&'static str, String)> {
        let own = self.describe();
        let shared = group.describe();
        let with_origin = |term: (&'static str, String)| {
            let origin = match (own.contains(&term), shared.contains(&term)) {
                (true, false) => "own".to_owned(),
                (true, true) => format!("own, and from {}", group.name),
                (false, _) => format!("from {}", group.name),
            };
            (term.0, format!("{} ({origin})", term.1))
        };
        self.with_group(group).describe().into_iter().map(with_origin).collect()
    }

    pub fn validate(&self) -> Result<(), InvalidTerms> {
        if let Some(group) = referenced_group(&self.name) {
            validate_group(group).map_err(InvalidTerms::Group)?;
        } else if !is_dns_label(&self.name) {
            return Err(InvalidTerms::Name(self.name.to_string()));
        }
        let imports = self.imports.as_deref().unwrap_or_default();
        if imports.len() > MAX_IMPORTS {
            return Err(InvalidTerms::TooManyImports(imports.len()));
        }
        if let Some(text) = imports.iter().find(|text| !is_import_name(text)) {
            return Err(InvalidTerms::Import(text.to_string()));
        }
        if [self.max_rate, self.max_connections].contains(&Some(0)) {
            return Err(InvalidTerms::ZeroLimit);
        }
        Ok(())
    }

    /// Returns `true` if the terms restrict nothing. Such terms are not stored.
    pub const fn is_empty(&self) -> bool {
        !self.suspended
            && self.ends_at.is_none()
            && self.imports.is_none()
            && !self.hide_instances
            && !self.has_limits()
    }

    pub const fn has_limits(&self) -> bool {
        self.max_rate.is_some() || self.max_connections.is_some()
    }

    pub const fn period(&self) -> Period {
        Period { suspended: self.suspended, ends_at: self.ends_at }
    }

    /// Returns the lowercase names of the services that may be imported now, or `None` if all may.
    pub fn allowed_imports(&self) -> Option<BTreeSet<QualifiedName>> {
        if self.suspended {
            return Some(BTreeSet::new());
        }
        Some(self.imports.as_ref()?.iter().map(|text| folded_import(text)).collect())
    }

    /// Returns the label and the value of each term that is set.
    pub fn describe(&self) -> Vec<(&'static str, String)> {
        let list = |names: &Vec<Str>| {
            if names.is_empty() { "nothing".to_owned() } else { names.join(", ") }
        };
        let rows = [
            ("Suspended", self.suspended.then(|| "yes".to_owned())),
            ("Ends", self.ends_at.map(|at| at.to_string())),
            ("Imports", self.imports.as_ref().map(list)),
            ("Hide instances", self.hide_instances.then(|| "yes".to_owned())),
            ("Max rate", self.max_rate.map(|rate| format!("{rate} per second"))),
            ("Max connections", self.max_connections.map(|count| count.to_string())),
        ];
        rows.into_iter().filter_map(|(label, value)| Some((label, value?))).collect()
    }
}

fn folded_import(text: &str) -> QualifiedName {
    let (namespace, name) = crate::FullName::split_namespace(text, DEFAULT);
    let namespace = namespace.to_ascii_lowercase().into();
    QualifiedName { namespace, name: name.into() }.case_folded()
}

fn is_import_name(text: &str) -> bool {
    let QualifiedName { namespace, name } = folded_import(text);
    let is_reserved = |c: char| c.is_whitespace() || c.is_control() || "*,/".contains(c);
    text.len() <= MAX_IMPORT_NAME_BYTES
        && is_dns_label(&namespace)
        && !name.is_empty()
        && !name.contains(is_reserved)
}

/// Parses an RFC 3339 time, or a date, which stands for the start of that day in UTC.
pub fn parse_end_date(text: &str) -> Result<Timestamp, InvalidTerms> {
    let nanos = gotime::parse_rfc3339(text)
        .or_else(|_| gotime::parse_rfc3339(&format!("{text}T00:00:00Z")));
    nanos.map(Timestamp).map_err(|_| InvalidTerms::EndDate(text.to_owned()))
}

/// The terms that concern time. They are the only ones that a cluster tells its peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Period {
    pub suspended: bool,
    pub ends_at: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeriodStatus {
    Open,
    /// The end date is at most 14 days away.
    EndsSoon(Timestamp),
    /// The end date has passed, but no leader has committed the suspension.
    Overdue(Timestamp),
    /// The peering is suspended, and its end date has passed.
    Ended(Timestamp),
    Suspended,
}

impl Period {
    pub fn status(self, now: Timestamp) -> PeriodStatus {
        match self.ends_at {
            Some(end) if end <= now && self.suspended => PeriodStatus::Ended(end),
            Some(end) if end <= now => PeriodStatus::Overdue(end),
            _ if self.suspended => PeriodStatus::Suspended,
            Some(end) if end.0.saturating_sub(now.0) <= WARNING_NANOS => {
                PeriodStatus::EndsSoon(end)
            }
            _ => PeriodStatus::Open,
        }
    }

    /// Describes a period that needs attention, to follow "the peering".
    pub fn notice(self, now: Timestamp) -> Option<String> {
        match self.status(now) {
            PeriodStatus::Open => None,
            PeriodStatus::EndsSoon(end) => Some(format!("ends at {end}")),
            PeriodStatus::Overdue(end) => Some(format!("was due to end at {end}")),
            PeriodStatus::Ended(end) => Some(format!("ended at {end}")),
            PeriodStatus::Suspended => Some("is suspended".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use syntax::decoder::decode;

    use super::*;

    fn read(value: &Value) -> Result<PeeringTerms, InvalidTerms> {
        let terms = decode(value, PeeringTerms::read).unwrap()?;
        let terms = PeeringTerms { name: "east".into(), ..terms };
        terms.validate().map(|()| terms)
    }

    #[test]
    fn reads_back_its_own_json() {
        let terms = read(&json!({
            "Suspended": true, "EndsAt": "2027-06-30", "Imports": [], "HideInstances": true,
            "MaxRate": 2, "MaxConnections": 3,
        }));
        let terms = terms.unwrap();
        assert_eq!(terms.describe().len(), 6);
        assert_eq!(json!(terms)["EndsAt"], "2027-06-30T00:00:00Z");
        assert_eq!(read(&json!(terms)), Ok(terms));
        assert!(read(&json!(PeeringTerms::default())).unwrap().is_empty());
    }

    #[test]
    fn rejects_terms_that_would_not_do_what_they_say() {
        for body in [
            json!({"EndsAt": "30.06.2027"}),
            json!({"EndsAt": "2027-02-30"}),
            json!({"EndsAt": "9999-01-01"}),
            json!({"MaxRate": 0}),
            json!({"MaxConnections": 0}),
            json!({"Imports": vec!["api"; MAX_IMPORTS + 1]}),
        ] {
            assert!(read(&body).is_err(), "{body}");
        }
        for name in ["", "*", "team/*", "api,db", "a b", "/api", "team/", "p/team/api"] {
            assert_eq!(read(&json!({"Imports": [name]})), Err(InvalidTerms::Import(name.into())));
        }
    }

    #[test]
    fn omitted_terms_are_inherited_and_null_removes_one() {
        let all = json!({
            "Suspended": true, "EndsAt": "2027-06-30", "Imports": [], "HideInstances": true,
            "MaxRate": 2, "MaxConnections": 3,
        });
        let stored = read(&all).unwrap();
        for name in all.as_object().unwrap().keys() {
            let body = json!({(name.to_ascii_lowercase()): null});
            let given = read(&body).unwrap();
            let merged = decode(&body, |fields| given.with_omitted(&stored, fields)).unwrap();
            let mut expected = all.clone();
            expected[name] = Value::Null;
            assert_eq!(Ok(merged), read(&expected), "{name}");
        }
    }

    #[test]
    fn own_terms_override_a_group_but_never_extend_its_period() {
        let group = json!({
            "Suspended": true, "EndsAt": "2027-06-30", "Imports": [], "MaxRate": 2,
            "MaxConnections": 3,
        });
        let group = PeeringTerms { name: "group:shops".into(), ..read(&group).unwrap() };
        assert_eq!(group.validate(), Ok(()));
        let own = read(&json!({"EndsAt": "2028-01-01", "Imports": ["db"], "MaxRate": 9})).unwrap();
        let expected = json!({
            "Suspended": true, "EndsAt": "2027-06-30", "Imports": ["db"], "MaxRate": 9,
            "MaxConnections": 3,
        });
        assert_eq!(Ok(own.with_group(&group)), read(&expected));
        assert_eq!(group.with_group(&own).period(), group.period());
        for name in ["group:", "group:A", "group:unset", "group:group:a"] {
            assert!(PeeringTerms::new("default".into(), name.into()).validate().is_err(), "{name}");
        }
    }

    #[test]
    fn effective_terms_are_ignored_and_a_group_is_rejected() {
        let shown = json!({"MaxRate": 9, "Effective": {"Group": "shops", "Suspended": true}});
        assert_eq!(read(&shown).unwrap(), read(&json!({"MaxRate": 9})).unwrap());
        assert!(decode(&json!({"Group": "shops"}), PeeringTerms::read).is_err());
    }

    #[test]
    fn a_suspension_admits_no_import() {
        let mut terms = read(&json!({"Imports": ["API", "Team/db"]})).unwrap();
        let names: Vec<_> =
            terms.allowed_imports().unwrap().iter().map(ToString::to_string).collect();
        assert_eq!(names, ["api", "team/db"]);
        terms.imports = None;
        assert_eq!(terms.allowed_imports(), None);
        terms.suspended = true;
        assert_eq!(terms.allowed_imports(), Some(BTreeSet::new()));
    }

    #[test]
    fn status_follows_the_end_date() {
        let end = Timestamp(2 * WARNING_NANOS);
        for (suspended, now, expected) in [
            (false, WARNING_NANOS - 1, PeriodStatus::Open),
            (false, WARNING_NANOS, PeriodStatus::EndsSoon(end)),
            (true, WARNING_NANOS, PeriodStatus::Suspended),
            (false, end.0, PeriodStatus::Overdue(end)),
            (true, end.0, PeriodStatus::Ended(end)),
        ] {
            assert_eq!(Period { suspended, ends_at: Some(end) }.status(Timestamp(now)), expected);
        }
    }
}
