//! The policies, roles and identities of a token or role, as labels and as form fields.

use askama::{Template, filters::HtmlSafe};
use model::{
    Str,
    acl::{Grants, Link, NodeIdentity, ServiceIdentity, TEMPLATES, TemplatedPolicy},
};
use serde_json::json;
use syntax::shell::quoted;

use super::object_url;
use crate::{
    context::RenderContext, data::LinkChoices, page::AclKind, url::element_id, view::joined,
};

/// Maximum number of checkboxes that a group displays without a search box.
const SEARCH_THRESHOLD: usize = 12;

/// The form fields shared by tokens and roles.
#[derive(Clone, Debug, Template)]
#[template(path = "grants.html")]
pub(super) struct GrantFields {
    groups: Vec<CheckboxGroup>,
}

impl HtmlSafe for GrantFields {}

/// A group of checkboxes for one kind of link or identity.
#[derive(Clone, Debug)]
struct CheckboxGroup {
    title: &'static str,
    /// Name of the API request field that receives the list of checked items.
    field: &'static str,
    /// Text input for entering additional names, or `None` if the group offers only checkboxes.
    word: Option<FreeTextTemplates>,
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
    json_element: String,
    is_chosen: bool,
    /// URL of the policy or role, if it is linked; otherwise empty.
    href: String,
}

/// Templates for the values generated from a free-text input. In each template, `$` is replaced
/// with a name that the user entered.
#[derive(Clone, Debug)]
struct FreeTextTemplates {
    json_element: String,
    flag: &'static str,
    /// Template for the value of the CLI flag.
    value: String,
}

impl GrantFields {
    /// Builds the form fields. `roles` holds a token's linked roles, and is `None` in the form for
    /// a role. `template_flag` is the CLI flag that selects a templated policy in the equivalent
    /// command.
    pub(super) fn new(
        context: &RenderContext<'_>,
        grants: &Grants,
        roles: Option<&[Link]>,
        choices: &LinkChoices,
        template_flag: &str,
    ) -> Self {
        let mut groups =
            vec![link_group(context, AclKind::Policies, &choices.policies, &grants.policies)];
        if let Some(roles) = roles {
            groups.push(link_group(context, AclKind::Roles, &choices.roles, roles));
        }
        groups.push(CheckboxGroup {
            title: "Templated policies",
            field: "TemplatedPolicies",
            word: None,
            choices: template_choices(template_flag, &grants.templated_policies),
        });
        let selected = |flag: &str, name: String, word: &str, json_element: String| Choice {
            id: element_id("of", &[flag, word]),
            name,
            flag: format!("{flag} {}", quoted(word)),
            json_element,
            is_chosen: true,
            href: String::new(),
        };
        let services = grants.service_identities.iter().map(|item| {
            let word = flag_with_datacenters(&item.service_name, &item.datacenters);
            selected("-service-identity", service_identity_label(item), &word, to_json(item))
        });
        groups.push(CheckboxGroup {
            title: "Service identities",
            field: "ServiceIdentities",
            word: Some(FreeTextTemplates {
                json_element: json!({"ServiceName": "$"}).to_string(),
                flag: "-service-identity",
                value: "$".to_owned(),
            }),
            choices: services.collect(),
        });
        let nodes = grants.node_identities.iter().map(|item| {
            let word = format!("{}:{}", item.node_name, item.datacenter);
            selected("-node-identity", node_identity_label(item), &word, to_json(item))
        });
        let datacenter = &*context.shell.datacenter;
        groups.push(CheckboxGroup {
            title: "Node identities",
            field: "NodeIdentities",
            word: Some(FreeTextTemplates {
                json_element: json!({"NodeName": "$", "Datacenter": datacenter}).to_string(),
                flag: "-node-identity",
                value: format!("$:{datacenter}"),
            }),
            choices: nodes.collect(),
        });
        Self { groups }
    }
}

impl CheckboxGroup {
    const fn is_long(&self) -> bool {
        self.choices.len() > SEARCH_THRESHOLD
    }
}

/// Builds a checkbox group with one checkbox per policy or role in `all`. Those in `linked` are
/// checked and listed first.
fn link_group(
    context: &RenderContext<'_>,
    kind: AclKind,
    all: &[Link],
    linked: &[Link],
) -> CheckboxGroup {
    let (title, flag) = match kind {
        AclKind::Roles => ("Roles", "-role-name"),
        _ => ("Policies", "-policy-name"),
    };
    let choice = |link: &Link| {
        let is_chosen = linked.iter().any(|other| other.id == link.id);
        Choice {
            id: element_id(title, &[&link.id]),
            name: link.name.to_string(),
            flag: format!("{flag} {}", quoted(&link.name)),
            json_element: json!({"ID": &*link.id}).to_string(),
            is_chosen,
            href: if is_chosen { object_url(context, kind, &link.id) } else { String::new() },
        }
    };
    let mut choices: Vec<Choice> = all.iter().map(choice).collect();
    choices.sort_by_key(|choice| !choice.is_chosen);
    CheckboxGroup { title, field: title, word: None, choices }
}

/// Lists the selected templated policies, followed by the other templates that take no variables.
fn template_choices(flag: &str, selected: &[TemplatedPolicy]) -> Vec<Choice> {
    let choice = |policy: &TemplatedPolicy, is_chosen| {
        let variable = policy.template_variables.as_ref().filter(|item| !item.name.is_empty());
        let variable =
            variable.map(|item| format!(" -var {}", quoted(&format!("name:{}", item.name))));
        Choice {
            id: element_id("template", &[&templated_policy_label(policy)]),
            name: templated_policy_label(policy),
            flag: format!(
                "{flag} {}{}",
                quoted(&policy.template_name),
                variable.unwrap_or_default()
            ),
            json_element: to_json(policy),
            is_chosen,
            href: String::new(),
        }
    };
    let without_name = TEMPLATES.iter().filter(|template| template.schema().is_empty());
    let others = without_name
        .map(|template| TemplatedPolicy::new(template.name, None))
        .filter(|other| selected.iter().all(|item| item.template_name != other.template_name));
    let mut choices: Vec<Choice> = selected.iter().map(|policy| choice(policy, true)).collect();
    choices.extend(others.map(|policy| choice(&policy, false)));
    choices
}

/// Lists a label for each link and identity: `operators`, `role deployers`, `service web`.
pub(super) fn labels(grants: &Grants, roles: &[Link]) -> Vec<String> {
    let policies = grants.policies.iter().map(|link| link.name.to_string());
    let roles = roles.iter().map(|link| format!("role {}", link.name));
    let services = grants
        .service_identities
        .iter()
        .map(|item| format!("service {}", service_identity_label(item)));
    let nodes =
        grants.node_identities.iter().map(|item| format!("node {}", node_identity_label(item)));
    let templates = grants.templated_policies.iter().map(templated_policy_label);
    policies.chain(roles).chain(services).chain(nodes).chain(templates).collect()
}

fn service_identity_label(item: &ServiceIdentity) -> String {
    label_with_datacenters(&item.service_name, &item.datacenters)
}

fn node_identity_label(item: &NodeIdentity) -> String {
    label_with_datacenters(&item.node_name, std::slice::from_ref(&item.datacenter))
}

fn templated_policy_label(item: &TemplatedPolicy) -> String {
    let name = match &item.template_variables {
        Some(variables) if !variables.name.is_empty() => {
            format!("{} for {}", item.template_name, variables.name)
        }
        _ => item.template_name.to_string(),
    };
    label_with_datacenters(&name, &item.datacenters)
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
