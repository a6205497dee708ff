//! Exports ACL objects. No policy, role or token may grant more in Consul than it does here.

use std::collections::BTreeMap;

use model::{
    Str, Tenancy,
    acl::{
        Authorizer, BindingRule, DefaultPolicy, Grants, Link, Policy, Role, Rules, TemplatedPolicy,
    },
    join::ProposedToken,
    tenancy::DEFAULT,
};
use state::{Key, consul_snapshot::kinds};

use super::{
    version::Since,
    writer::{Writer, is_default, named},
};
use crate::{encode, go};

/// The rules of a policy in this datacenter, as Proconsul applies them and as Consul would.
#[derive(Default)]
struct Effect {
    here: Rules,
    in_consul: Rules,
}

/// The exported policies and roles, by lowercase ID.
#[derive(Default)]
struct Exported<'s> {
    effects: BTreeMap<String, Effect>,
    roles: BTreeMap<String, &'s Role>,
    /// Policies that replace the policy templates that the target Consul release lacks.
    templates: BTreeMap<Str, Policy>,
}

/// Writes the policies, roles and tokens.
pub(super) fn write_grants(writer: &mut Writer<'_>) {
    for namespace in writer.tables.namespaces.below(&Key::of(&[DEFAULT, DEFAULT])) {
        // A namespace's default policies and roles cannot be copied into the existing tokens
        // instead, because they must also restrict the tokens that are created later.
        if ["PolicyDefaults", "RoleDefaults"]
            .iter()
            .any(|field| !namespace.acl_defaults(field).is_empty())
        {
            writer.refuse("the default policies and roles of the namespace \"default\"");
        }
    }
    let mut exported = Exported::default();
    for policy in writer.tables.acl_policies.rows() {
        // A namespace's initial policy is not data that the operator would lose.
        if policy.is_namespace_management() {
            continue;
        }
        if writer.keeps("policies", &policy.partition, &policy.namespace) {
            exported.effects.insert(policy.id.to_lowercase(), write_policy(writer, policy));
        }
    }
    for role in writer.tables.acl_roles.rows() {
        if writer.keeps("roles", &role.partition, &role.namespace) {
            exported.compare(writer, &[&role.grants], &named("role", &role.name));
            exported.roles.insert(role.id.to_lowercase(), role);
            let mut role = role.clone();
            exported.replace_templates(writer, &mut role.grants);
            writer.record(kinds::ACL_ROLE, &encode::role(&role));
        }
    }
    for token in writer.tables.acl_tokens.rows() {
        if !writer.keeps("tokens", &token.partition, &token.namespace) {
            continue;
        }
        let name = named("token", &token.accessor_id);
        let roles =
            token.roles.iter().filter_map(|link| exported.roles.get(&link.id.to_lowercase()));
        let grants: Vec<&Grants> = roles.map(|role| &role.grants).chain([&token.grants]).collect();
        exported.compare(writer, &grants, &name);
        if !token.name.is_empty() {
            writer.omit_unless(&[], "Name", &name);
        }
        let mut token = token.clone();
        exported.replace_templates(writer, &mut token.grants);
        writer.record(kinds::ACL_TOKEN, &encode::token(&token));
    }
    for policy in exported.templates.values() {
        writer.record(kinds::ACL_POLICY, &encode::policy(policy));
    }
}

fn write_policy(writer: &mut Writer<'_>, policy: &Policy) -> Effect {
    let name = named("policy", &policy.name);
    let Ok(rewritten) = Rules::rewrite_for_consul(&policy.rules) else {
        // Proconsul rejects the tokens of a policy with invalid rules, but Consul may accept them.
        writer.refuse(format!("the invalid rules of {name}"));
        return Effect::default();
    };
    let mut exported = policy.clone();
    if let Some(rewritten) = rewritten {
        exported.rules = rewritten.text.into();
        // Do not report the namespace block of a generated policy. It only repeats a rule for the
        // other namespaces, whose omission is reported separately.
        let is_generated =
            ProposedToken::is_gateway_policy(policy) || &*policy.rules == model::join::VIEWER_RULES;
        if rewritten.had_blocks && !is_generated {
            writer.omit(format!(
                "the namespace and partition blocks of {name} (its rules for \"default\" remain)"
            ));
        } else {
            writer.warn(format!("{name} was rewritten, because Consul reads its text differently"));
        }
    }
    writer.record(kinds::ACL_POLICY, &encode::policy(&exported));
    let here = load(&policy.rules);
    let effect = if policy.applies_in(writer.datacenter) {
        Effect { here, in_consul: load(&exported.rules) }
    } else if policy.only_restricts_in(writer.datacenter) {
        Effect { here: here.without_grants(), in_consul: Rules::default() }
    } else {
        Effect::default()
    };
    effect.refuse_if_wider(writer, &name);
    effect
}

fn load(rules: &str) -> Rules {
    Rules::load(rules, &Tenancy::default()).unwrap_or_default()
}

impl Effect {
    /// Fails the export if the rules grant more in Consul than here. Checks both default policies,
    /// because that setting is not part of a snapshot.
    fn refuse_if_wider(&self, writer: &mut Writer<'_>, name: &str) {
        if self.here == self.in_consul {
            return;
        }
        let permissions = self.here.distinct_permissions();
        let gained = [DefaultPolicy::Deny, DefaultPolicy::Allow].into_iter().find_map(|default| {
            let here = Authorizer::new(self.here.clone(), default);
            let in_consul = Authorizer::new(self.in_consul.clone(), default);
            permissions
                .iter()
                .find(|permission| in_consul.allows(permission) && !here.allows(permission))
        });
        if let Some(permission) = gained {
            let resource = permission.resource.as_str();
            writer.refuse(format!(
                "the {resource} rules of {name}, which would allow more in Consul"
            ));
        }
    }
}

impl Exported<'_> {
    /// Fails the export if the grants in `all` together allow more in Consul than here. Checking
    /// each policy alone is not enough, because one policy can restrict another.
    fn compare(&self, writer: &mut Writer<'_>, all: &[&Grants], name: &str) {
        let links = all.iter().flat_map(|grants| &grants.policies);
        let effects: Vec<&Effect> =
            links.filter_map(|link| self.effects.get(&link.id.to_lowercase())).collect();
        if effects.iter().all(|effect| effect.here == effect.in_consul) {
            return;
        }
        let templates = all.iter().flat_map(|grants| {
            let services = grants.service_identities.iter().map(|identity| identity.template());
            let nodes = grants.node_identities.iter().map(|identity| identity.template());
            services.chain(nodes).chain(grants.templated_policies.iter().cloned())
        });
        let templates = templates.filter(|template| template.applies_in(writer.datacenter));
        let shared: Vec<Rules> = templates.map(|template| load(&template.rules())).collect();
        let here = Rules::merged(effects.iter().map(|effect| &effect.here).chain(&shared));
        let in_consul =
            Rules::merged(effects.iter().map(|effect| &effect.in_consul).chain(&shared));
        Effect { here, in_consul }.refuse_if_wider(writer, name);
    }

    /// Replaces each policy template that the target release lacks by a policy with the same rules.
    /// Dropping it could grant access, because its read rules override a default policy of allow.
    fn replace_templates(&mut self, writer: &mut Writer<'_>, grants: &mut Grants) {
        let is_known = |template: &TemplatedPolicy| {
            writer.version.has(template_since(&template.template_name))
        };
        let (known, unknown): (Vec<_>, Vec<_>) =
            grants.templated_policies.drain(..).partition(is_known);
        grants.templated_policies = known;
        for template in unknown {
            let mut policy = template.policy(&Tenancy::default());
            policy.id = [0..8, 8..12, 12..16, 16..20, 20..32]
                .map(|digits| &policy.id[digits])
                .join("-")
                .into();
            policy.create_index = writer.index;
            policy.modify_index = writer.index;
            // The store may already have this replacement policy from an earlier export. Fail if it
            // has been edited since, because it no longer matches the template.
            let stored =
                writer.tables.acl_policies.below(&Key::of(&[DEFAULT, DEFAULT, &policy.id]));
            for stored in stored
                .iter()
                .filter(|it| it.rules != policy.rules || it.datacenters != policy.datacenters)
            {
                writer.refuse(format!(
                    "{}, which no longer equals its template",
                    named("policy", &stored.name)
                ));
            }
            grants.policies.push(Link { id: policy.id.clone(), name: policy.name.clone() });
            if stored.is_empty() {
                self.templates.insert(policy.id.clone(), policy);
            }
            writer.warn(format!(
                "{} was replaced by policies with the same rules",
                named("templated policy", &template.template_name)
            ));
        }
    }
}

fn template_since(name: &str) -> Since {
    match name {
        "builtin/api-gateway" | "builtin/nomad-client" => &[(17, 1)],
        _ => &[(17, 0)],
    }
}

/// Writes the auth methods with their binding rules. A method is kept with all of its rules or not
/// at all, because any rule may bind a policy that denies access.
pub(super) fn write_auth_methods(writer: &mut Writer<'_>) {
    for method in writer.tables.acl_auth_methods.rows() {
        if !writer.keeps("auth methods", &method.partition, &method.namespace) {
            continue;
        }
        let name = named("auth method", &method.name);
        let rules: Vec<&BindingRule> = writer
            .tables
            .acl_binding_rules
            .rows()
            .filter(|rule| is_default(&rule.partition) && is_default(&rule.namespace))
            .filter(|rule| rule.auth_method.eq_ignore_ascii_case(&method.name))
            .collect();
        let unsupported = rules.iter().find(|rule| match &*rule.bind_type {
            "policy" => !writer.version.has(&[(18, 0)]),
            "templated-policy" => !writer.version.has(template_since(&rule.bind_name)),
            _ => false,
        });
        if !["jwt", "kubernetes", "aws-iam"].contains(&&*method.kind) {
            writer.omit(format!("{name} of type {}", method.kind));
        } else if !method.namespace_rules.is_empty() {
            // Consul would grant every login its bindings in the default namespace.
            writer.omit(format!("{name}, which has namespace rules"));
        } else if let Some(rule) = unsupported {
            writer.omit(format!("{name}, which has a binding rule of type {}", rule.bind_type));
        } else {
            if !method.token_name_format.is_empty() {
                writer.omit_unless(&[], "TokenNameFormat", &name);
            }
            writer.record(
                kinds::ACL_AUTH_METHOD,
                &encode::auth_method(method).without("TokenNameFormat"),
            );
            for rule in rules {
                writer.record(kinds::ACL_BINDING_RULE, &encode::binding_rule(rule));
            }
        }
    }
}

/// Writes the record without which Consul lets any client bootstrap ACLs again.
pub(super) fn write_bootstrap_index(writer: &mut Writer<'_>) {
    for index in writer.tables.acl_bootstrap.rows() {
        writer.record(kinds::INDEX, &go! { "Key": "acl-token-bootstrap", "Value": *index });
    }
}
