//! Conversion of a check definition into its `HealthCheck` catalog row.

use syntax::duration::GoDuration;

use super::{CheckDefinition, InvalidCheck, ScopedId};
use crate::{
    CheckStatus, HealthCheck, NodeService, Str,
    catalog::ReservedCheckId,
    partitions::{InvalidTenancyName, Namespace},
    tenancy,
};

/// An invalid standalone check registration. All variants map to HTTP 400.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckRegistrationError {
    #[error("Missing check name")]
    MissingName,
    /// The status is not passing, warning or critical.
    #[error("Bad check status")]
    BadStatus,
    /// The fields are inconsistent.
    #[error("Invalid check: {0}")]
    Invalid(#[from] InvalidCheck),
    /// The ID is reserved for the agent.
    #[error("Invalid check: {0}")]
    Reserved(ReservedCheckId),
    /// The namespace name is invalid.
    #[error("Invalid check: {0}")]
    Namespace(#[from] InvalidTenancyName),
}

impl CheckDefinition {
    /// Validates a standalone check registration, returning the first violation.
    pub fn validate_registration(&self) -> Result<(), CheckRegistrationError> {
        if self.name.is_empty() {
            return Err(CheckRegistrationError::MissingName);
        }
        if !self.has_settable_status() {
            return Err(CheckRegistrationError::BadStatus);
        }
        validate_namespace(&self.namespace)?;
        if let Some(reserved) = ReservedCheckId::detect(&self.row_id().id) {
            return Err(CheckRegistrationError::Reserved(reserved));
        }
        Ok(self.validate()?)
    }

    /// Returns `true` if `Status` is empty or a value that clients may set.
    pub(super) fn has_settable_status(&self) -> bool {
        self.status.is_empty() || CheckStatus::parse_settable(self.status.as_str()).is_some()
    }

    /// Returns the ID of a standalone check, which defaults to its name. Node checks always belong
    /// to the default namespace.
    pub fn row_id(&self) -> ScopedId {
        let id = if self.id.is_empty() { &self.name } else { &self.id };
        let is_node_check = self.service_id.is_empty();
        let namespace =
            if is_node_check { tenancy::default_name() } else { name_or_default(&self.namespace) };
        ScopedId { namespace, id: id.clone() }
    }

    /// Returns the ID of the instance that a standalone check belongs to. The ID is empty for a
    /// node check.
    pub fn service_row_id(&self) -> ScopedId {
        ScopedId { namespace: self.row_id().namespace, id: self.service_id.clone() }
    }

    /// Builds the row of a standalone check. `service` is the instance it belongs to, if any.
    pub fn row(&self, node: &str, service: Option<&NodeService>) -> HealthCheck {
        let mut row =
            self.fill_common_fields(HealthCheck::new(node.into(), self.row_id().id), service);
        row.name = self.name.clone();
        // Consul reports a zero duration as `0s` for standalone checks, but as an empty string for
        // checks embedded in a service.
        row.interval = self.interval.to_string().into();
        row.timeout = self.timeout.to_string().into();
        row
    }

    /// Builds the row of a check embedded in `service`. `number` is the 1-based position of the
    /// check, or `None` if the service has only one check.
    pub(super) fn embedded_row(
        &self,
        node: &str,
        service: &NodeService,
        number: Option<usize>,
    ) -> HealthCheck {
        let id = match number {
            _ if !self.id.is_empty() => self.id.clone(),
            None => format!("service:{}", service.id).into(),
            Some(number) => format!("service:{}:{number}", service.id).into(),
        };
        let mut row = self.fill_common_fields(HealthCheck::new(node.into(), id), Some(service));
        row.name = if self.name.is_empty() {
            format!("Service '{}' check", service.service).into()
        } else {
            self.name.clone()
        };
        row.interval = format_nonzero(self.interval);
        row.timeout = format_nonzero(self.timeout);
        row
    }

    fn fill_common_fields(
        &self,
        mut row: HealthCheck,
        service: Option<&NodeService>,
    ) -> HealthCheck {
        if !self.status.is_empty() {
            row.status = self.status.clone();
        }
        row.notes = self.notes.clone();
        row.kind = self.kind().map_or("", |kind| kind.as_str()).into();
        row.partition = name_or_default(&self.partition);
        if let Some(service) = service {
            row.service_id = service.id.clone();
            row.service_name = service.service.clone();
            row.service_tags = service.tags.clone();
            row.partition = service.partition.clone();
            row.namespace = service.namespace.clone();
        }
        row
    }
}

pub(super) fn name_or_default(name: &Str) -> Str {
    if name.is_empty() { tenancy::default_name() } else { name.clone() }
}

/// Validates a namespace name, unless it is empty.
pub(super) fn validate_namespace(name: &Str) -> Result<(), InvalidTenancyName> {
    if name.is_empty() {
        return Ok(());
    }
    Namespace { name: name.clone(), ..Namespace::builtin(tenancy::DEFAULT) }.validate()
}

fn format_nonzero(duration: GoDuration) -> Str {
    if duration == GoDuration::ZERO { "".into() } else { duration.to_string().into() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::agent::{CheckDefinition, ScopedId};

    #[test]
    fn registration_requires_name_and_valid_status() {
        let text = |json| {
            CheckDefinition::decode(&json).unwrap().validate_registration().unwrap_err().to_string()
        };
        assert_eq!(text(json!({"TTL": "1s"})), "Missing check name");
        assert_eq!(text(json!({"Name": "c", "TTL": "1s", "Status": "fluffy"})), "Bad check status");
        assert_eq!(text(json!({"Name": "c"})), "Invalid check: TTL must be > 0 for TTL checks");
    }

    #[test]
    fn standalone_check_id_defaults_to_name() {
        let json = json!({"Name": "mem", "TTL": "15s", "Notes": "n"});
        let row = CheckDefinition::decode(&json).unwrap().row("n1", None);
        assert_eq!((&*row.check_id, &*row.name, row.status.as_str()), ("mem", "mem", "critical"));
        assert_eq!((&*row.kind, &*row.interval, &*row.timeout), ("ttl", "0s", "0s"));
        assert_eq!((&*row.notes, &*row.service_id), ("n", ""));
    }

    #[test]
    fn node_checks_use_default_namespace() {
        let check = |json| CheckDefinition::decode(&json).unwrap();
        let node_check = check(json!({"Name": "mem", "TTL": "1s", "Namespace": "team"}));
        assert_eq!(node_check.row_id(), ScopedId::in_default_namespace("mem"));
        assert_eq!(&*node_check.row("n1", None).namespace, "default");
        let service_check =
            check(json!({"Name": "c", "TTL": "1s", "Namespace": "team", "ServiceID": "web"}));
        assert_eq!(service_check.row_id(), ScopedId::new("team", "c"));
        assert_eq!(service_check.service_row_id(), ScopedId::new("team", "web"));
        let invalid = check(json!({"Name": "c", "TTL": "1s", "Namespace": "a/b"}));
        let text = invalid.validate_registration().unwrap_err().to_string();
        assert!(text.starts_with("Invalid check: invalid namespace name \"a/b\""), "{text}");
    }
}
