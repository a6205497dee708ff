//! `consul acl token read -expanded`: prints a token together with the rules of its policies, roles
//! and identities.

use std::fmt::Write;

use model::acl::TemplatedPolicy;
use serde_json::Value;

use super::fields::{datacenters_or_all, template_name_variable, text};
use super::token_text::token_header;
use crate::output::terminal;

/// Formats a token together with the rules of its policies, roles and identities, and the agent's
/// default policies.
pub(super) fn format_expanded_token(token: &Value, meta: bool) -> String {
    let mut writer = ExpandedWriter { text: token_header(token, meta).finish(), token };
    writer.write_grants(token, "", false);
    let roles = items(&token["Roles"]);
    if !roles.is_empty() {
        writer.text.push_str("Roles:\n");
    }
    for link in roles {
        writer.write_role(link);
    }
    writer.write_agent_defaults();
    writer.text
}

struct ExpandedWriter<'t> {
    text: String,
    token: &'t Value,
}

impl ExpandedWriter<'_> {
    fn write_line(&mut self, indent: &str, text: &str) {
        // Writing to a String cannot fail.
        let _ = writeln!(self.text, "{indent}{}", terminal::escape_line(text));
    }

    /// Like [`Self::write_line`], but preserves line breaks in `text`.
    fn write_multiline(&mut self, indent: &str, text: &str) {
        let _ = writeln!(self.text, "{indent}{text}");
    }

    fn write_grants(&mut self, token_or_role: &Value, indent: &str, is_role: bool) {
        let inner = format!("{indent}\t");
        self.write_section(token_or_role, "Policies", indent, |writer, link| {
            let policy = find_by_id(&writer.token["ExpandedPolicies"], text(link, "ID"));
            writer.write_line(&inner, &format!("Policy Name: {}", text(policy, "Name")));
            writer.write_line(&inner, &format!("\tID: {}", text(policy, "ID")));
            writer.write_description_and_rules(
                &inner,
                text(policy, "Description"),
                text(policy, "Rules"),
                true,
            );
        });
        self.write_section(token_or_role, "ServiceIdentities", indent, |writer, identity| {
            let name = text(identity, "ServiceName");
            writer.write_line(
                &inner,
                &format!("Name: {name} (Datacenters: {})", datacenters_or_all(identity)),
            );
            writer.write_synthetic_policy(&inner, "builtin/service", name);
        });
        self.write_section(token_or_role, "NodeIdentities", indent, |writer, identity| {
            let name = text(identity, "NodeName");
            let datacenter = text(identity, "Datacenter");
            writer.write_line(&inner, &format!("Name: {name} (Datacenter: {datacenter})"));
            writer.write_synthetic_policy(&inner, "builtin/node", name);
        });
        if is_role && items(&token_or_role["TemplatedPolicies"]).is_empty() {
            return;
        }
        self.write_section(token_or_role, "TemplatedPolicies", indent, |writer, policy| {
            let template = text(policy, "TemplateName");
            let name = template_name_variable(policy);
            writer.write_line(&inner, template);
            if !name.is_empty() {
                writer.write_line(&inner, &format!("\tName: {name}"));
            }
            writer.write_line(&inner, &format!("\tDatacenters: {}", datacenters_or_all(policy)));
            writer.write_synthetic_policy(&inner, template, name);
        });
    }

    fn write_section(
        &mut self,
        token_or_role: &Value,
        field: &str,
        indent: &str,
        mut write_item: impl FnMut(&mut Self, &Value),
    ) {
        let heading = match field {
            "ServiceIdentities" => "Service Identities:",
            "NodeIdentities" => "Node Identities:",
            "TemplatedPolicies" => "Templated Policies:",
            _ => "Policies:",
        };
        let items = items(&token_or_role[field]);
        if !items.is_empty() {
            self.write_line(indent, heading);
        }
        for item in items {
            write_item(self, item);
        }
    }

    fn write_role(&mut self, link: &Value) {
        let role = find_by_id(&self.token["ExpandedRoles"], text(link, "ID")).clone();
        self.write_line("\t", &format!("Role Name: {}", text(&role, "Name")));
        self.write_line("\t\t", &format!("ID: {}", text(&role, "ID")));
        self.write_line("\t\t", &format!("Description: {}", text(&role, "Description")));
        self.write_grants(&role, "\t\t", true);
    }

    fn write_synthetic_policy(&mut self, indent: &str, template: &str, name: &str) {
        let policy = TemplatedPolicy::new(template, Some(name));
        let description = format!("synthetic policy generated from templated policy: {template}");
        self.write_description_and_rules(indent, &description, &policy.rules(), false);
    }

    /// Writes a policy's description and rules. User-defined rules need a leading line break;
    /// generated rules already start with one.
    fn write_description_and_rules(
        &mut self,
        indent: &str,
        description: &str,
        rules: &str,
        is_handwritten: bool,
    ) {
        self.write_line(indent, &format!("\tDescription: {description}"));
        let rules = rules.replace('\n', &format!("\n{indent}\t\t"));
        let gap = if is_handwritten { format!("\n{indent}\t\t") } else { String::new() };
        self.write_multiline(indent, &format!("\tRules:{gap}{rules}\n"));
    }

    fn write_agent_defaults(&mut self) {
        let default = text(self.token, "AgentACLDefaultPolicy");
        let down = text(self.token, "AgentACLDownPolicy");
        let agent = text(self.token, "ResolvedByAgent");
        for line in [
            "=== End of Authorizer Layer 0: Token ===".to_owned(),
            "=== Start of Authorizer Layer 2: Agent Configuration Defaults (Inherited) ==="
                .to_owned(),
            "Description: Settings of the agent that resolved the token; other agents may \
             differ"
                .to_owned(),
            format!("Resolved By Agent: {agent:?}\n"),
            format!("Default Policy: {default}"),
            "\tDescription: Applies when none of the rules above match (default_policy)\n"
                .to_owned(),
            format!("Down Policy: {down}"),
            "\tDescription: Applies while the servers are unreachable (down_policy)\n".to_owned(),
        ] {
            self.write_multiline("", &line);
        }
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the list item with this ID, or JSON `null`.
fn find_by_id<'v>(list: &'v Value, id: &str) -> &'v Value {
    items(list).iter().find(|object| text(object, "ID") == id).unwrap_or(&Value::Null)
}
