//! `consul acl token read -expanded`: a token with the rules of everything linked to it.

use std::fmt::Write;

use model::acl::TemplatedPolicy;
use serde_json::Value;

use super::fields::{everywhere, text, variable};
use super::token_text::head;
use crate::output::terminal;

/// Formats a token with all sources of its permissions.
pub(super) fn expanded(token: &Value, meta: bool) -> String {
    let mut page = Page { text: head(token, meta).finish(), token };
    page.grants(token, "", false);
    let roles = items(&token["Roles"]);
    if !roles.is_empty() {
        page.text.push_str("Roles:\n");
    }
    for link in roles {
        page.role(link);
    }
    page.end();
    page.text
}

struct Page<'t> {
    text: String,
    token: &'t Value,
}

impl Page<'_> {
    fn line(&mut self, indent: &str, text: &str) {
        // Writing to a String cannot fail.
        let _ = writeln!(self.text, "{indent}{}", terminal::line(text));
    }

    /// Like [`Self::line`], but preserves line breaks in `text`.
    fn lines(&mut self, indent: &str, text: &str) {
        let _ = writeln!(self.text, "{indent}{text}");
    }

    fn grants(&mut self, holder: &Value, indent: &str, is_role: bool) {
        let inner = format!("{indent}\t");
        self.block(holder, "Policies", indent, |page, link| {
            let policy = found(&page.token["ExpandedPolicies"], text(link, "ID"));
            page.line(&inner, &format!("Policy Name: {}", text(policy, "Name")));
            page.line(&inner, &format!("\tID: {}", text(policy, "ID")));
            page.described(&inner, text(policy, "Description"), text(policy, "Rules"), true);
        });
        self.block(holder, "ServiceIdentities", indent, |page, identity| {
            let name = text(identity, "ServiceName");
            page.line(&inner, &format!("Name: {name} (Datacenters: {})", everywhere(identity)));
            page.rendered(&inner, "builtin/service", name);
        });
        self.block(holder, "NodeIdentities", indent, |page, identity| {
            let (name, place) = (text(identity, "NodeName"), text(identity, "Datacenter"));
            page.line(&inner, &format!("Name: {name} (Datacenter: {place})"));
            page.rendered(&inner, "builtin/node", name);
        });
        if is_role && items(&holder["TemplatedPolicies"]).is_empty() {
            return;
        }
        self.block(holder, "TemplatedPolicies", indent, |page, policy| {
            let (template, name) = (text(policy, "TemplateName"), variable(policy));
            page.line(&inner, template);
            if !name.is_empty() {
                page.line(&inner, &format!("\tName: {name}"));
            }
            page.line(&inner, &format!("\tDatacenters: {}", everywhere(policy)));
            page.rendered(&inner, template, name);
        });
    }

    fn block(
        &mut self,
        holder: &Value,
        field: &str,
        indent: &str,
        mut show: impl FnMut(&mut Self, &Value),
    ) {
        let heading = match field {
            "ServiceIdentities" => "Service Identities:",
            "NodeIdentities" => "Node Identities:",
            "TemplatedPolicies" => "Templated Policies:",
            _ => "Policies:",
        };
        let items = items(&holder[field]);
        if !items.is_empty() {
            self.line(indent, heading);
        }
        for item in items {
            show(self, item);
        }
    }

    fn role(&mut self, link: &Value) {
        let role = found(&self.token["ExpandedRoles"], text(link, "ID")).clone();
        self.line("\t", &format!("Role Name: {}", text(&role, "Name")));
        self.line("\t\t", &format!("ID: {}", text(&role, "ID")));
        self.line("\t\t", &format!("Description: {}", text(&role, "Description")));
        self.grants(&role, "\t\t", true);
    }

    fn rendered(&mut self, indent: &str, template: &str, name: &str) {
        let policy = TemplatedPolicy::new(template, Some(name));
        let about = format!("synthetic policy generated from templated policy: {template}");
        self.described(indent, &about, &policy.rules(), false);
    }

    /// Writes a description and rules. Handwritten rules need a leading line break; generated rules
    /// already start with one.
    fn described(&mut self, indent: &str, description: &str, rules: &str, is_written: bool) {
        self.line(indent, &format!("\tDescription: {description}"));
        let rules = rules.replace('\n', &format!("\n{indent}\t\t"));
        let gap = if is_written { format!("\n{indent}\t\t") } else { String::new() };
        self.lines(indent, &format!("\tRules:{gap}{rules}\n"));
    }

    fn end(&mut self) {
        let (default, down) =
            (text(self.token, "AgentACLDefaultPolicy"), text(self.token, "AgentACLDownPolicy"));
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
            self.lines("", &line);
        }
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the list item with this ID, or JSON `null`.
fn found<'v>(list: &'v Value, id: &str) -> &'v Value {
    items(list).iter().find(|object| text(object, "ID") == id).unwrap_or(&Value::Null)
}
