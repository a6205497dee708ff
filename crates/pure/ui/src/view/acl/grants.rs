//! The policies, roles and identities of a token or role, as a summary line and as form fields.

use askama::{Template, filters::HtmlSafe};
use model::{
    Str,
    acl::{Grants, Link, NodeIdentity, ServiceIdentity, TEMPLATES, TemplatedPolicy},
};
use serde_json::json;
use syntax::shell::quoted;

use crate::{context::RenderContext, data::LinkChoices, url::element_id, view::joined};

/// Number of choices above which a group gets a search box.
const SEARCH_THRESHOLD: usize = 12;

/// The form fields shared by tokens and roles.
#[derive(Clone, Debug, Template)]
#[template(path = "grants.html")]
pub(super) struct Fields {
    groups: Vec<Group>,
}

impl HtmlSafe for Fields {}

/// A group of checkboxes for one kind of link or identity.
#[derive(Clone, Debug)]
struct Group {
    title: &'static str,
    /// The API field that holds the list.
    field: &'static str,
    /// A text input for additional names, if the group accepts any.
    word: Option<FreeTextInput>,
    choices: Vec<Choice>,
}

#[derive(Clone, Debug)]
struct Choice {
    id: String,
    /// Display label.
    name: String,
    /// The equivalent CLI flag with its value.
    flag: String,
    /// The JSON element sent if the box is checked.
    piece: String,
    is_chosen: bool,
}

/// Patterns for a free-text input, in which `$` stands for each name that the user enters.
#[derive(Clone, Debug)]
struct FreeTextInput {
    piece: String,
    flag: &'static str,
    /// Pattern of the flag's value.
    value: String,
}

impl Fields {
    /// Builds the fields. `roles` holds the linked roles, or `None` in a role's form.
    /// `template_flag` is the CLI flag for a templated policy in this form's command.
    pub(super) fn new(
        context: &RenderContext<'_>,
        grants: &Grants,
        roles: Option<&[Link]>,
        choices: &LinkChoices,
        template_flag: &str,
    ) -> Self {
        let mut groups =
            vec![links("Policies", "-policy-name", &choices.policies, &grants.policies)];
        if let Some(roles) = roles {
            groups.push(links("Roles", "-role-name", &choices.roles, roles));
        }
        groups.push(Group {
            title: "Templated policies",
            field: "TemplatedPolicies",
            word: None,
            choices: templates(template_flag, &grants.templated_policies),
        });
        let chosen = |flag: &str, name: String, word: &str, piece: String| Choice {
            id: element_id("of", &[flag, word]),
            name,
            flag: format!("{flag} {}", quoted(word)),
            piece,
            is_chosen: true,
        };
        let services = grants.service_identities.iter().map(|one| {
            let word = flag_with_datacenters(&one.service_name, &one.datacenters);
            chosen("-service-identity", service(one), &word, to_json(one))
        });
        groups.push(Group {
            title: "Service identities",
            field: "ServiceIdentities",
            word: Some(FreeTextInput {
                piece: json!({"ServiceName": "$"}).to_string(),
                flag: "-service-identity",
                value: "$".to_owned(),
            }),
            choices: services.collect(),
        });
        let nodes = grants.node_identities.iter().map(|one| {
            let word = format!("{}:{}", one.node_name, one.datacenter);
            chosen("-node-identity", node(one), &word, to_json(one))
        });
        let datacenter = &*context.shell.datacenter;
        groups.push(Group {
            title: "Node identities",
            field: "NodeIdentities",
            word: Some(FreeTextInput {
                piece: json!({"NodeName": "$", "Datacenter": datacenter}).to_string(),
                flag: "-node-identity",
                value: format!("$:{datacenter}"),
            }),
            choices: nodes.collect(),
        });
        Self { groups }
    }
}

impl Group {
    const fn is_long(&self) -> bool {
        self.choices.len() > SEARCH_THRESHOLD
    }
}

/// Builds a group of all linkable objects, with the linked ones first.
fn links(title: &'static str, flag: &str, all: &[Link], linked: &[Link]) -> Group {
    let choice = |link: &Link| Choice {
        id: element_id(title, &[&link.id]),
        name: link.name.to_string(),
        flag: format!("{flag} {}", quoted(&link.name)),
        piece: json!({"ID": &*link.id}).to_string(),
        is_chosen: linked.iter().any(|other| other.id == link.id),
    };
    let mut choices: Vec<Choice> = all.iter().map(choice).collect();
    choices.sort_by_key(|choice| !choice.is_chosen);
    Group { title, field: title, word: None, choices }
}

/// Lists the selected templated policies, followed by the other templates that take no variables.
fn templates(flag: &str, chosen: &[TemplatedPolicy]) -> Vec<Choice> {
    let choice = |policy: &TemplatedPolicy, is_chosen| {
        let variable = policy.template_variables.as_ref().filter(|one| !one.name.is_empty());
        let variable =
            variable.map(|one| format!(" -var {}", quoted(&format!("name:{}", one.name))));
        Choice {
            id: element_id("template", &[&template(policy)]),
            name: template(policy),
            flag: format!(
                "{flag} {}{}",
                quoted(&policy.template_name),
                variable.unwrap_or_default()
            ),
            piece: to_json(policy),
            is_chosen,
        }
    };
    let without_name = TEMPLATES.iter().filter(|template| template.schema().is_empty());
    let others = without_name
        .map(|template| TemplatedPolicy::new(template.name, None))
        .filter(|other| chosen.iter().all(|one| one.template_name != other.template_name));
    let mut choices: Vec<Choice> = chosen.iter().map(|policy| choice(policy, true)).collect();
    choices.extend(others.map(|policy| choice(&policy, false)));
    choices
}

/// Formats a one-line summary: `operators, role deployers, service web`.
pub(super) fn summary(grants: &Grants, roles: &[Link]) -> String {
    let policies = grants.policies.iter().map(|link| link.name.to_string());
    let roles = roles.iter().map(|link| format!("role {}", link.name));
    let services = grants.service_identities.iter().map(|one| format!("service {}", service(one)));
    let nodes = grants.node_identities.iter().map(|one| format!("node {}", node(one)));
    let templates = grants.templated_policies.iter().map(template);
    let all: Vec<String> =
        policies.chain(roles).chain(services).chain(nodes).chain(templates).collect();
    if all.is_empty() { "none".to_owned() } else { all.join(", ") }
}

fn service(one: &ServiceIdentity) -> String {
    label_with_datacenters(&one.service_name, &one.datacenters)
}

fn node(one: &NodeIdentity) -> String {
    label_with_datacenters(&one.node_name, std::slice::from_ref(&one.datacenter))
}

fn template(one: &TemplatedPolicy) -> String {
    let name = match &one.template_variables {
        Some(variables) if !variables.name.is_empty() => {
            format!("{} for {}", one.template_name, variables.name)
        }
        _ => one.template_name.to_string(),
    };
    label_with_datacenters(&name, &one.datacenters)
}

fn label_with_datacenters(name: &str, datacenters: &[Str]) -> String {
    if datacenters.is_empty() {
        name.to_owned()
    } else {
        format!("{name} in {}", joined(datacenters))
    }
}

fn flag_with_datacenters(name: &str, datacenters: &[Str]) -> String {
    let names: Vec<&str> = datacenters.iter().map(|name| &**name).collect();
    if names.is_empty() { name.to_owned() } else { format!("{name}:{}", names.join(",")) }
}

fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}
