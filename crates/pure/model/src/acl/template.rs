//! Templated policies: rules with a gap for a name, known by the names of their templates.

use serde::{Deserialize, Serialize};

use super::{
    InvalidObject, Policy,
    digest::ContentHash,
    name::is_identity,
    policy::holds_in,
    rule_text::{self, RuleLine},
};
use crate::{Str, Tenancy, acl::Rules};

/// A built-in template.
#[derive(Debug)]
pub struct Template {
    /// Its name.
    pub name: &'static str,
    /// Its UUID.
    pub id: &'static str,
    /// What it is for.
    pub description: &'static str,
    /// What the variable `name` must be; `None` if the template has none.
    named: Option<Named>,
    rules: &'static [RuleLine],
}

/// What stands in the gap of a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Named {
    Service,
    Node,
    /// Any text.
    Gateway,
}

const SERVICE: &str = "builtin/service";
const NODE: &str = "builtin/node";

const fn read(resource: &'static str) -> RuleLine {
    RuleLine::of(resource, "", "read")
}

/// All templates, by name.
pub const TEMPLATES: &[Template] = &[
    Template {
        name: "builtin/api-gateway",
        id: "00000000-0000-0000-0000-000000000008",
        description: "What an API gateway needs: to find services, and to register itself.",
        named: Some(Named::Gateway),
        rules: &[
            RuleLine::whole("mesh", "read"),
            read("node_prefix"),
            read("service_prefix"),
            RuleLine::of("service", "{name}", "write"),
        ],
    },
    Template {
        name: "builtin/dns",
        id: "00000000-0000-0000-0000-000000000005",
        description: "What DNS needs to answer for all services, nodes and prepared queries.",
        named: None,
        rules: &[read("node_prefix"), read("service_prefix"), read("query_prefix")],
    },
    Template {
        name: NODE,
        id: "00000000-0000-0000-0000-000000000004",
        description: "What an agent needs to register its node and to see the services on it.",
        named: Some(Named::Node),
        rules: &[RuleLine::of("node", "{name}", "write"), read("service_prefix")],
    },
    Template {
        name: "builtin/nomad-client",
        id: "00000000-0000-0000-0000-000000000009",
        description: "What a Nomad client needs to register the services that it runs.",
        named: None,
        rules: &[
            read("agent_prefix"),
            read("node_prefix"),
            RuleLine::of("service_prefix", "", "write"),
            read("key_prefix"),
        ],
    },
    Template {
        name: "builtin/nomad-server",
        id: "00000000-0000-0000-0000-000000000006",
        description: "What a Nomad server needs to register itself and to make tokens for its jobs.",
        named: None,
        rules: &[
            RuleLine::whole("acl", "write"),
            read("agent_prefix"),
            read("node_prefix"),
            RuleLine::of("service_prefix", "", "write"),
        ],
    },
    Template {
        name: SERVICE,
        id: "00000000-0000-0000-0000-000000000003",
        description: "What a service and its sidecar need: to register, and to find other services.",
        named: Some(Named::Service),
        rules: &[
            RuleLine::of("service", "{name}", "write"),
            RuleLine::of("service", "{name}-sidecar-proxy", "write"),
            read("service_prefix"),
            read("node_prefix"),
        ],
    },
];

impl Template {
    /// The template of this name.
    pub fn named(name: &str) -> Option<&'static Self> {
        TEMPLATES.iter().find(|template| template.name == name)
    }

    /// Its rules as Go's templates write them.
    pub fn text(&self) -> String {
        rule_text::write(self.rules, "{{.Name}}")
    }

    /// The JSON schema of its variables; empty if it has none.
    pub const fn schema(&self) -> &'static str {
        match self.named {
            Some(_) => {
                r#"{"type":"object","properties":{"name":{"type":"string","minLength":1}},"required":["name"]}"#
            }
            None => "",
        }
    }

    fn check(&self, variables: Option<&TemplateVariables>) -> Result<(), String> {
        let Some(named) = self.named else { return Ok(()) };
        let Some(TemplateVariables { name }) = variables else {
            return Err("it needs the variable \"name\"".to_owned());
        };
        let noun = match named {
            Named::Service => "service",
            Named::Node => "node",
            // Quotes and the like would end the label in the rules.
            Named::Gateway if name.is_empty() || name.contains(['"', '\\', '$', '\n']) => {
                return Err(format!("{name:?} is no name of a gateway"));
            }
            Named::Gateway => return Ok(()),
        };
        match is_identity(name) {
            true => Ok(()),
            false => Err(format!(
                "{noun} identity {name:?} has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed"
            )),
        }
    }
}

/// A template with what stands in its gap, on a token or a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TemplatedPolicy {
    /// The template's UUID.
    #[serde(rename = "TemplateID", default)]
    pub template_id: Str,
    /// The template's name.
    pub template_name: Str,
    /// What stands in the gap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template_variables: Option<TemplateVariables>,
    /// Where it holds; everywhere if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub datacenters: Vec<Str>,
}

/// What stands in the gap of a template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemplateVariables {
    /// The name of a service, a node or a gateway.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub name: Str,
}

impl TemplatedPolicy {
    /// The template `name` with `variable` in its gap.
    pub fn new(name: &str, variable: Option<&str>) -> Self {
        Self {
            template_id: Template::named(name).map_or("", |template| template.id).into(),
            template_name: name.into(),
            template_variables: variable.map(|name| TemplateVariables { name: name.into() }),
            datacenters: Vec::new(),
        }
    }

    pub(super) fn of_service(name: &str) -> Self {
        Self::new(SERVICE, Some(name))
    }

    pub(super) fn of_node(name: &str) -> Self {
        Self::new(NODE, Some(name))
    }

    pub(super) fn is_of_node(&self) -> bool {
        &*self.template_name == NODE
    }

    /// Checks the template's name and the variables.
    ///
    /// # Errors
    /// The official reason.
    pub fn validate(&self) -> Result<(), InvalidObject> {
        let name = &self.template_name;
        let Some(template) = Template::named(name) else {
            let text = format!("no such ACL templated policy with Name {name:?}");
            return InvalidObject::because(text);
        };
        template.check(self.template_variables.as_ref()).map_err(|reason| {
            InvalidObject(format!("validation error for templated policy {name:?}: {reason}"))
        })
    }

    /// Whether it holds in a datacenter.
    pub fn holds_in(&self, datacenter: &str) -> bool {
        holds_in(&self.datacenters, datacenter)
    }

    /// The text of its rules. Empty if a later release knows the template and this one does not.
    pub fn rules(&self) -> String {
        self.rules_in(&Tenancy::default())
    }

    /// The rules that have a meaning in this place: no namespace but the default one has agents or
    /// prepared queries.
    fn rules_in(&self, place: &Tenancy) -> String {
        let name = self.template_variables.as_ref().map_or("", |variables| &*variables.name);
        let rules = Template::named(&self.template_name).map_or(&[][..], |template| template.rules);
        if *place == Tenancy::default() {
            return rule_text::write(rules, name);
        }
        let texts = rules.iter().map(|rule| rule_text::write(&[*rule], name));
        texts.filter(|text| Rules::parse_in(text, place).is_ok()).collect()
    }

    /// The policy that it stands for.
    pub fn policy(&self, place: &Tenancy) -> Policy {
        let rules = self.rules_in(place);
        let datacenters = self.datacenters.iter().map(|name| &**name);
        let texts = [&*self.template_name, &rules].into_iter().chain(datacenters);
        let id = ContentHash::of(texts).to_hex();
        let description =
            format!("synthetic policy generated from templated policy: {}", self.template_name);
        Policy {
            name: format!("synthetic-policy-{id}").into(),
            id: id.into(),
            description: description.into(),
            rules: rules.into(),
            datacenters: self.datacenters.clone(),
            ..Policy::new(place)
        }
        .sealed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_may_write_itself_and_its_sidecar() {
        let rules = TemplatedPolicy::of_service("web").rules();
        let expected = "\nservice \"web\" {\n\tpolicy = \"write\"\n}\nservice \"web-sidecar-proxy\" {\n\tpolicy = \"write\"\n}\nservice_prefix \"\" {\n\tpolicy = \"read\"\n}\nnode_prefix \"\" {\n\tpolicy = \"read\"\n}";
        assert_eq!(rules, expected);
    }

    #[test]
    fn variables_are_checked_before_they_stand_in_rules() {
        let refused = |name, variable| {
            TemplatedPolicy::new(name, variable).validate().unwrap_err().to_string()
        };
        assert!(refused("builtin/nope", None).contains("no such ACL templated policy"));
        assert!(refused(SERVICE, None).contains("needs the variable"));
        assert!(refused(SERVICE, Some("")).contains("service identity \"\" has an invalid name"));
        assert!(refused(NODE, Some("N1")).contains("node identity \"N1\""));
        let escape = "x\" { policy = \"write\" } acl = \"write";
        assert!(refused("builtin/api-gateway", Some(escape)).contains("no name of a gateway"));
        for (name, variable) in [("builtin/dns", Some("kept")), ("builtin/dns", None)] {
            assert_eq!(TemplatedPolicy::new(name, variable).validate(), Ok(()));
        }
    }

    #[test]
    fn each_can_be_read_where_its_token_lives_and_holds_in_its_own_datacenters() {
        let team = Tenancy { namespace: "team".into(), ..Tenancy::default() };
        for template in TEMPLATES {
            let policy = TemplatedPolicy::new(template.name, Some("a")).policy(&team);
            assert!(!policy.rules.is_empty());
            assert!(Rules::parse_in(&policy.rules, &team).is_ok(), "{}", template.name);
        }
        let of = |datacenter: &str| {
            let datacenters = vec![datacenter.into()];
            TemplatedPolicy { datacenters, ..TemplatedPolicy::of_node("n1") }.policy(&team).id
        };
        assert_ne!(of("dc1"), of("dc2"));
    }

    #[test]
    fn templates_are_in_order_and_their_ids_differ() {
        assert!(TEMPLATES.is_sorted_by(|a, b| a.name < b.name));
        let ids: std::collections::BTreeSet<&str> =
            TEMPLATES.iter().map(|template| template.id).collect();
        assert_eq!(ids.len(), TEMPLATES.len());
    }
}
