//! Templated policies: built-in rule templates with an optional `name` variable.

use serde::{Deserialize, Serialize};

use super::{
    InvalidObject, Policy,
    digest::ContentHash,
    name::is_valid_identity_name,
    policy::applies_in,
    rule_text::{self, RuleLine},
};
use crate::{Str, Tenancy, acl::Rules};

/// A built-in template.
#[derive(Debug)]
pub struct Template {
    pub name: &'static str,
    pub id: &'static str,
    pub description: &'static str,
    /// Kind of the `name` variable, or `None` if the template takes no variables.
    named: Option<VariableKind>,
    rules: &'static [RuleLine],
}

/// The kind of object that a template's `name` variable refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VariableKind {
    Service,
    Node,
    /// An API gateway. Gateway names need not follow the syntax of identity names.
    Gateway,
}

const SERVICE_TEMPLATE: &str = "builtin/service";
const NODE_TEMPLATE: &str = "builtin/node";

const fn read_all_rule(resource: &'static str) -> RuleLine {
    RuleLine::labeled(resource, "", "read")
}

/// All built-in templates, sorted by name.
pub const TEMPLATES: &[Template] = &[
    Template {
        name: "builtin/api-gateway",
        id: "00000000-0000-0000-0000-000000000008",
        description: "Allows an API gateway to register itself and discover services.",
        named: Some(VariableKind::Gateway),
        rules: &[
            RuleLine::unlabeled("mesh", "read"),
            read_all_rule("node_prefix"),
            read_all_rule("service_prefix"),
            RuleLine::labeled("service", "{name}", "write"),
        ],
    },
    Template {
        name: "builtin/dns",
        id: "00000000-0000-0000-0000-000000000005",
        description: "Allows DNS lookups of all services, nodes and prepared queries.",
        named: None,
        rules: &[
            read_all_rule("node_prefix"),
            read_all_rule("service_prefix"),
            read_all_rule("query_prefix"),
        ],
    },
    Template {
        name: NODE_TEMPLATE,
        id: "00000000-0000-0000-0000-000000000004",
        description: "Allows an agent to register its node and read the services on it.",
        named: Some(VariableKind::Node),
        rules: &[RuleLine::labeled("node", "{name}", "write"), read_all_rule("service_prefix")],
    },
    Template {
        name: "builtin/nomad-client",
        id: "00000000-0000-0000-0000-000000000009",
        description: "Allows a Nomad client to register the services it runs.",
        named: None,
        rules: &[
            read_all_rule("agent_prefix"),
            read_all_rule("node_prefix"),
            RuleLine::labeled("service_prefix", "", "write"),
            read_all_rule("key_prefix"),
        ],
    },
    Template {
        name: "builtin/nomad-server",
        id: "00000000-0000-0000-0000-000000000006",
        description: "Allows a Nomad server to register itself and create tokens for its jobs.",
        named: None,
        rules: &[
            RuleLine::unlabeled("acl", "write"),
            read_all_rule("agent_prefix"),
            read_all_rule("node_prefix"),
            RuleLine::labeled("service_prefix", "", "write"),
        ],
    },
    Template {
        name: SERVICE_TEMPLATE,
        id: "00000000-0000-0000-0000-000000000003",
        description: "Allows a service and its sidecar proxy to register and to discover other services.",
        named: Some(VariableKind::Service),
        rules: &[
            RuleLine::labeled("service", "{name}", "write"),
            RuleLine::labeled("service", "{name}-sidecar-proxy", "write"),
            read_all_rule("service_prefix"),
            read_all_rule("node_prefix"),
        ],
    },
];

impl Template {
    /// Looks up a template by name.
    pub fn named(name: &str) -> Option<&'static Self> {
        TEMPLATES.iter().find(|template| template.name == name)
    }

    /// Returns the rules in Go template syntax.
    pub fn text(&self) -> String {
        rule_text::render(self.rules, "{{.Name}}")
    }

    /// Returns the JSON schema of the variables, or an empty string if there are none.
    pub const fn schema(&self) -> &'static str {
        match self.named {
            Some(_) => {
                r#"{"type":"object","properties":{"name":{"type":"string","minLength":1}},"required":["name"]}"#
            }
            None => "",
        }
    }

    fn validate_variables(&self, variables: Option<&TemplateVariables>) -> Result<(), String> {
        let Some(variable_kind) = self.named else { return Ok(()) };
        let Some(TemplateVariables { name }) = variables else {
            return Err("the variable \"name\" is required".to_owned());
        };
        let kind = match variable_kind {
            VariableKind::Service => "service",
            VariableKind::Node => "node",
            // These characters would break out of the quoted label in the rules.
            VariableKind::Gateway if name.is_empty() || name.contains(['"', '\\', '$', '\n']) => {
                return Err(format!("{name:?} is not a valid gateway name"));
            }
            VariableKind::Gateway => return Ok(()),
        };
        if is_valid_identity_name(name) {
            Ok(())
        } else {
            Err(format!(
                "{kind} identity {name:?} has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed"
            ))
        }
    }
}

/// A reference from a token or role to a template, with its variables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TemplatedPolicy {
    #[serde(rename = "TemplateID", default)]
    pub template_id: Str,
    pub template_name: Str,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template_variables: Option<TemplateVariables>,
    /// Datacenters in which the policy applies. Empty means all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub datacenters: Vec<Str>,
}

/// Variables of a templated policy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemplateVariables {
    /// The name of a service, a node or a gateway.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub name: Str,
}

impl TemplatedPolicy {
    /// Creates a reference to the template `name`, with `variable` as its `name` variable.
    pub fn new(name: &str, variable: Option<&str>) -> Self {
        Self {
            template_id: Template::named(name).map_or("", |template| template.id).into(),
            template_name: name.into(),
            template_variables: variable.map(|name| TemplateVariables { name: name.into() }),
            datacenters: Vec::new(),
        }
    }

    pub(super) fn for_service(name: &str) -> Self {
        Self::new(SERVICE_TEMPLATE, Some(name))
    }

    pub(super) fn for_node(name: &str) -> Self {
        Self::new(NODE_TEMPLATE, Some(name))
    }

    pub fn is_service_template(&self) -> bool {
        &*self.template_name == SERVICE_TEMPLATE
    }

    pub fn is_node_template(&self) -> bool {
        &*self.template_name == NODE_TEMPLATE
    }

    /// Validates the template name and variables.
    pub fn validate(&self) -> Result<(), InvalidObject> {
        let name = &self.template_name;
        let Some(template) = Template::named(name) else {
            let text = format!("no such ACL templated policy with Name {name:?}");
            return InvalidObject::err(text);
        };
        template.validate_variables(self.template_variables.as_ref()).map_err(|reason| {
            InvalidObject(format!("validation error for templated policy {name:?}: {reason}"))
        })
    }

    /// Returns `true` if the policy applies in `datacenter`.
    pub fn applies_in(&self, datacenter: &str) -> bool {
        applies_in(&self.datacenters, datacenter)
    }

    /// Renders the rules as HCL. Returns an empty string if the template is unknown, for example
    /// because a later release added it.
    pub fn rules(&self) -> String {
        self.rules_in(&Tenancy::default())
    }

    /// Renders the rules that are valid in `tenancy`. Agent and prepared query rules exist only in
    /// the default namespace.
    fn rules_in(&self, tenancy: &Tenancy) -> String {
        let name = self.template_variables.as_ref().map_or("", |variables| &*variables.name);
        let rules = Template::named(&self.template_name).map_or(&[][..], |template| template.rules);
        if *tenancy == Tenancy::default() {
            return rule_text::render(rules, name);
        }
        let texts = rules.iter().map(|rule| rule_text::render(&[*rule], name));
        texts.filter(|text| Rules::parse_in(text, tenancy).is_ok()).collect()
    }

    /// Returns the equivalent synthetic policy.
    pub fn policy(&self, tenancy: &Tenancy) -> Policy {
        let rules = self.rules_in(tenancy);
        let datacenters = self.datacenters.iter().map(|name| &**name);
        let texts = [&*self.template_name, &rules].into_iter().chain(datacenters);
        let id = ContentHash::compute(texts).to_hex();
        let description =
            format!("synthetic policy generated from templated policy: {}", self.template_name);
        Policy {
            name: format!("synthetic-policy-{id}").into(),
            id: id.into(),
            description: description.into(),
            rules: rules.into(),
            datacenters: self.datacenters.clone(),
            ..Policy::new(tenancy)
        }
        .with_hash()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_template_grants_write_on_service_and_sidecar() {
        let rules = TemplatedPolicy::for_service("web").rules();
        let expected = "\nservice \"web\" {\n\tpolicy = \"write\"\n}\nservice \"web-sidecar-proxy\" {\n\tpolicy = \"write\"\n}\nservice_prefix \"\" {\n\tpolicy = \"read\"\n}\nnode_prefix \"\" {\n\tpolicy = \"read\"\n}";
        assert_eq!(rules, expected);
    }

    #[test]
    fn rejects_invalid_variables() {
        let error = |name, variable| {
            TemplatedPolicy::new(name, variable).validate().unwrap_err().to_string()
        };
        assert!(error("builtin/nope", None).contains("no such ACL templated policy"));
        assert!(error(SERVICE_TEMPLATE, None).contains("the variable \"name\" is required"));
        assert!(
            error(SERVICE_TEMPLATE, Some("")).contains("service identity \"\" has an invalid name")
        );
        assert!(error(NODE_TEMPLATE, Some("N1")).contains("node identity \"N1\""));
        let escape = "x\" { policy = \"write\" } acl = \"write";
        assert!(error("builtin/api-gateway", Some(escape)).contains("not a valid gateway name"));
        for (name, variable) in [("builtin/dns", Some("kept")), ("builtin/dns", None)] {
            assert_eq!(TemplatedPolicy::new(name, variable).validate(), Ok(()));
        }
    }

    #[test]
    fn synthetic_policies_parse_in_namespace_and_differ_by_datacenter() {
        let team = Tenancy { namespace: "team".into(), ..Tenancy::default() };
        for template in TEMPLATES {
            let policy = TemplatedPolicy::new(template.name, Some("a")).policy(&team);
            assert!(!policy.rules.is_empty());
            assert!(Rules::parse_in(&policy.rules, &team).is_ok(), "{}", template.name);
        }
        let id_for = |datacenter: &str| {
            let datacenters = vec![datacenter.into()];
            TemplatedPolicy { datacenters, ..TemplatedPolicy::for_node("n1") }.policy(&team).id
        };
        assert_ne!(id_for("dc1"), id_for("dc2"));
    }

    #[test]
    fn templates_are_sorted_with_unique_ids() {
        assert!(TEMPLATES.is_sorted_by(|a, b| a.name < b.name));
        let ids: std::collections::BTreeSet<&str> =
            TEMPLATES.iter().map(|template| template.id).collect();
        assert_eq!(ids.len(), TEMPLATES.len());
    }
}
