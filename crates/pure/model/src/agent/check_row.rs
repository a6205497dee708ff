//! From a definition to the `HealthCheck` row that the agent shows and the catalog holds.

use syntax::duration::GoDuration;

use super::{CheckDefinition, CheckInvalid, RowId};
use crate::{
    CheckStatus, HealthCheck, NodeService, Str,
    catalog::ReservedCheckId,
    partitions::{InvalidTenancyName, Namespace},
    tenancy,
};

/// Why a check that is registered on its own is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckRegistrationError {
    /// No name; 400.
    #[error("Missing check name")]
    NoName,
    /// A status other than passing, warning and critical; 400.
    #[error("Bad check status")]
    BadStatus,
    /// Fields that do not go together; 400.
    #[error("Invalid check: {0}")]
    Invalid(#[from] CheckInvalid),
    /// An ID that the agent uses itself; 400.
    #[error("Invalid check: {0}")]
    Reserved(ReservedCheckId),
    /// A namespace that there cannot be; 400.
    #[error("Invalid check: {0}")]
    Namespace(#[from] InvalidTenancyName),
}

impl CheckDefinition {
    /// Checks a definition that is registered on its own.
    ///
    /// # Errors
    /// The first rule that is broken.
    pub fn validate_registration(&self) -> Result<(), CheckRegistrationError> {
        if self.name.is_empty() {
            return Err(CheckRegistrationError::NoName);
        }
        if !self.has_settable_status() {
            return Err(CheckRegistrationError::BadStatus);
        }
        validate_namespace(&self.namespace)?;
        if let Some(reserved) = ReservedCheckId::of(&self.row_id().id) {
            return Err(CheckRegistrationError::Reserved(reserved));
        }
        Ok(self.validate()?)
    }

    /// Whether `Status` is absent or one that a client may set.
    pub(super) fn has_settable_status(&self) -> bool {
        self.status.is_empty() || CheckStatus::parse_settable(&self.status).is_some()
    }

    /// The id of a check that is registered on its own: by default its name. Checks of the node are
    /// in the default namespace, whatever they say.
    pub fn row_id(&self) -> RowId {
        let id = if self.id.is_empty() { &self.name } else { &self.id };
        let of_node = self.service_id.is_empty();
        let namespace = if of_node { tenancy::default_name() } else { or_default(&self.namespace) };
        RowId { namespace, id: id.clone() }
    }

    /// The instance that a check belongs to that is registered on its own; the id is empty when
    /// there is none.
    pub fn service_row_id(&self) -> RowId {
        RowId { namespace: self.row_id().namespace, id: self.service_id.clone() }
    }

    /// The row of a check that is registered on its own. `service` is the instance that it belongs
    /// to, if any.
    pub fn row(&self, node: &str, service: Option<&NodeService>) -> HealthCheck {
        let mut row = self.fill(HealthCheck::new(node.into(), self.row_id().id), service);
        row.name = self.name.clone();
        // The official build prints zero spans here, and none in checks that came with their
        // service.
        row.interval = self.interval.to_string().into();
        row.timeout = self.timeout.to_string().into();
        row
    }

    /// The row of one of the checks that came with `service`; `number` counts from 1 when there are
    /// several.
    pub(super) fn row_of_service(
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
        let mut row = self.fill(HealthCheck::new(node.into(), id), Some(service));
        row.name = if self.name.is_empty() {
            format!("Service '{}' check", service.service).into()
        } else {
            self.name.clone()
        };
        row.interval = unless_zero(self.interval);
        row.timeout = unless_zero(self.timeout);
        row
    }

    fn fill(&self, mut row: HealthCheck, service: Option<&NodeService>) -> HealthCheck {
        if !self.status.is_empty() {
            row.status = self.status.clone();
        }
        row.notes = self.notes.clone();
        row.kind = self.kind().map_or("", |kind| kind.as_str()).into();
        row.partition = or_default(&self.partition);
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

pub(super) fn or_default(name: &Str) -> Str {
    if name.is_empty() { tenancy::default_name() } else { name.clone() }
}

/// A namespace that is named must be one that there can be.
pub(super) fn validate_namespace(name: &Str) -> Result<(), InvalidTenancyName> {
    if name.is_empty() {
        return Ok(());
    }
    Namespace { name: name.clone(), ..Namespace::builtin(tenancy::DEFAULT) }.validate()
}

fn unless_zero(span: GoDuration) -> Str {
    if span == GoDuration::ZERO { "".into() } else { span.to_string().into() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::agent::{CheckDefinition, RowId};

    #[test]
    fn registrations_need_a_name_and_a_sane_status() {
        let text = |json| {
            CheckDefinition::decode(&json).unwrap().validate_registration().unwrap_err().to_string()
        };
        assert_eq!(text(json!({"TTL": "1s"})), "Missing check name");
        assert_eq!(text(json!({"Name": "c", "TTL": "1s", "Status": "fluffy"})), "Bad check status");
        assert_eq!(text(json!({"Name": "c"})), "Invalid check: TTL must be > 0 for TTL checks");
    }

    #[test]
    fn a_check_on_its_own_is_named_by_its_name() {
        let json = json!({"Name": "mem", "TTL": "15s", "Notes": "n"});
        let row = CheckDefinition::decode(&json).unwrap().row("n1", None);
        assert_eq!((&*row.check_id, &*row.name, &*row.status), ("mem", "mem", "critical"));
        assert_eq!((&*row.kind, &*row.interval, &*row.timeout), ("ttl", "0s", "0s"));
        assert_eq!((&*row.notes, &*row.service_id), ("n", ""));
    }

    #[test]
    fn checks_of_the_node_belong_to_no_namespace() {
        let check = |json| CheckDefinition::decode(&json).unwrap();
        let of_node = check(json!({"Name": "mem", "TTL": "1s", "Namespace": "team"}));
        assert_eq!(of_node.row_id(), RowId::plain("mem"));
        assert_eq!(&*of_node.row("n1", None).namespace, "default");
        let of_service =
            check(json!({"Name": "c", "TTL": "1s", "Namespace": "team", "ServiceID": "web"}));
        assert_eq!(of_service.row_id(), RowId::new("team", "c"));
        assert_eq!(of_service.service_row_id(), RowId::new("team", "web"));
        let impossible = check(json!({"Name": "c", "TTL": "1s", "Namespace": "a/b"}));
        let text = impossible.validate_registration().unwrap_err().to_string();
        assert!(text.starts_with("Invalid check: invalid namespace name \"a/b\""), "{text}");
    }
}
