//! Formats ACL objects as aligned `Label: value` lines.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;
use syntax::gotime::GoTime;

use crate::output::terminal;

/// Builder for the text output of one object.
pub(super) struct FieldWriter {
    text: String,
    indent: &'static str,
    /// Width of the label column, in characters.
    label_width: usize,
}

impl FieldWriter {
    pub(super) const fn new(indent: &'static str, label_width: usize) -> Self {
        Self { text: String::new(), indent, label_width }
    }

    /// Appends an unlabeled line.
    pub(super) fn line(&mut self, text: &str) {
        for part in [self.indent, &terminal::escape_line(text), "\n"] {
            self.text.push_str(part);
        }
    }

    /// Appends a `Label:  value` line.
    pub(super) fn field(&mut self, label: &str, value: &str) {
        let label = format!("{label}:");
        self.line(&format!("{label:<width$}{value}", width = self.label_width));
    }

    /// Appends a field unless its value is empty.
    pub(super) fn field_if_set(&mut self, label: &str, value: &str) {
        if !value.is_empty() {
            self.field(label, value);
        }
    }

    /// Appends the partition and namespace, if present.
    pub(super) fn write_tenancy(&mut self, value: &Value) {
        self.field_if_set("Partition", text(value, "Partition"));
        self.field_if_set("Namespace", text(value, "Namespace"));
    }

    /// Appends the hash, if present, and the Raft indexes.
    pub(super) fn write_meta(&mut self, value: &Value) {
        if let Ok(hash) = STANDARD.decode(text(value, "Hash"))
            && !hash.is_empty()
        {
            self.field("Hash", &hex::encode(hash));
        }
        self.field("Create Index", &value["CreateIndex"].to_string());
        self.field("Modify Index", &value["ModifyIndex"].to_string());
    }

    /// Appends the linked policies and roles, the service and node identities, and the templated
    /// policies.
    pub(super) fn write_grants(&mut self, value: &Value) {
        for (field, label) in [("Policies", "Policies:"), ("Roles", "Roles:")] {
            self.write_section(label, &value[field], |link| {
                vec![format!("{} - {}", text(link, "ID"), text(link, "Name"))]
            });
        }
        self.write_section("Service Identities:", &value["ServiceIdentities"], |identity| {
            vec![format!(
                "{} (Datacenters: {})",
                text(identity, "ServiceName"),
                datacenters_or_all(identity)
            )]
        });
        self.write_section("Node Identities:", &value["NodeIdentities"], |identity| {
            vec![format!(
                "{} (Datacenter: {})",
                text(identity, "NodeName"),
                text(identity, "Datacenter")
            )]
        });
        self.write_section("Templated Policies:", &value["TemplatedPolicies"], |policy| {
            let mut lines = vec![text(policy, "TemplateName").to_owned()];
            let name = template_name_variable(policy);
            if !name.is_empty() {
                lines.push(format!("   Name: {name}"));
            }
            lines.push(format!("   Datacenters: {}", datacenters_or_all(policy)));
            lines
        });
    }

    fn write_section(
        &mut self,
        label: &str,
        items: &Value,
        format_item: impl Fn(&Value) -> Vec<String>,
    ) {
        let items = items.as_array().map_or(&[][..], Vec::as_slice);
        if !items.is_empty() {
            self.line(label);
        }
        for line in items.iter().flat_map(format_item) {
            self.line(&format!("   {line}"));
        }
    }

    pub(super) fn finish(self) -> String {
        self.text
    }
}

/// Returns a string field, or `""` if it is absent.
pub(super) fn text<'v>(value: &'v Value, field: &str) -> &'v str {
    value[field].as_str().unwrap_or_default()
}

/// Returns the `name` variable of a templated policy.
pub(super) fn template_name_variable(policy: &Value) -> &str {
    text(&policy["TemplateVariables"], "name")
}

/// Returns an object's datacenters as a comma-separated list.
pub(super) fn format_datacenters(value: &Value) -> String {
    let names = value["Datacenters"].as_array().into_iter().flatten();
    names.filter_map(Value::as_str).collect::<Vec<_>>().join(", ")
}

/// Like [`format_datacenters`], but returns `all` for an empty list.
pub(super) fn datacenters_or_all(value: &Value) -> String {
    Some(format_datacenters(value))
        .filter(|names| !names.is_empty())
        .unwrap_or_else(|| "all".to_owned())
}

/// Formats a timestamp like Go's `Time.String`. Unparsable input is returned unchanged.
pub(super) fn format_time(text: &str) -> String {
    text.parse::<GoTime>().map_or_else(|_| text.to_owned(), |time| time.to_string())
}
