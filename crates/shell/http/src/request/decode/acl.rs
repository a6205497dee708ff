//! Request bodies for `/v1/acl/…`. Response-only fields are ignored, so that a client can modify an
//! object it has read and send it back.

use model::{
    Secret, Str, Tenancy, Timestamp,
    acl::{
        AuthMethod, BindingRule, Grants, Link, MethodConfig, NamespaceRule, NodeIdentity, Policy,
        Role, ServiceIdentity, TemplateVariables, TemplatedPolicy, Token,
    },
};
use serde_json::Value;
use syntax::{
    decoder::{Fields, is_spelling_of},
    duration::GoDuration,
    gotime,
};

/// Response-only fields common to all ACL objects.
const RESPONSE_ONLY_FIELDS: [&str; 3] = ["Hash", "CreateIndex", "ModifyIndex"];

/// An object with the partition and namespace given in its body.
#[derive(Debug)]
pub struct WithTenancy<T> {
    pub object: T,
    pub(crate) partition: Str,
    pub(crate) namespace: Str,
}

impl<T> WithTenancy<T> {
    fn read(fields: &mut Fields<'_, '_>, read: impl FnOnce(&mut Fields<'_, '_>) -> T) -> Self {
        fields.ignore(&RESPONSE_ONLY_FIELDS);
        let object = read(fields);
        Self { object, partition: fields.text("Partition"), namespace: fields.text("Namespace") }
    }
}

pub fn read_policy(fields: &mut Fields<'_, '_>) -> WithTenancy<Policy> {
    WithTenancy::read(fields, |fields| Policy {
        id: fields.text("ID"),
        name: fields.text("Name"),
        description: fields.text("Description"),
        rules: fields.text("Rules"),
        datacenters: fields.strings("Datacenters"),
        ..Policy::new(&Tenancy::default())
    })
}

pub fn read_role(fields: &mut Fields<'_, '_>) -> WithTenancy<Role> {
    WithTenancy::read(fields, |fields| Role {
        id: fields.text("ID"),
        name: fields.text("Name"),
        description: fields.text("Description"),
        grants: read_grants(fields),
        ..Role::new(&Tenancy::default())
    })
}

/// A token with its TTL and its unparsed expiration time.
#[derive(Debug)]
pub struct TokenBody {
    pub(crate) token: Token,
    pub(crate) ttl: GoDuration,
    expiration: Str,
}

impl TokenBody {
    /// Returns the token with its expiration time set, and the TTL.
    ///
    /// # Errors
    /// Fails if the expiration time is not in RFC 3339 format.
    pub fn into_token_and_ttl(self) -> Result<(Token, GoDuration), String> {
        // Go's zero time means no expiration.
        let expiration = match &*self.expiration {
            "" | "0001-01-01T00:00:00Z" => None,
            text => Some(gotime::parse_rfc3339(text).map_err(|error| error.to_string())?),
        };
        Ok((Token { expiration_time: expiration.map(Timestamp), ..self.token }, self.ttl))
    }
}

pub fn read_token(fields: &mut Fields<'_, '_>) -> WithTenancy<TokenBody> {
    // An unset shell variable must not produce a token that never expires.
    fields.reject_empty("ExpirationTTL");
    fields.reject_empty("ExpirationTime");
    WithTenancy::read(fields, |fields| {
        fields.ignore(&["CreateTime", "AuthMethodNamespace"]);
        let secret = Secret::new(fields.text("SecretID").to_string());
        let token = Token::new(&Tenancy::default(), fields.text("AccessorID"), secret);
        TokenBody {
            token: Token {
                name: fields.text("Name"),
                description: fields.text("Description"),
                roles: read_links(fields, "Roles"),
                local: fields.flag("Local").unwrap_or_default(),
                auth_method: fields.text("AuthMethod"),
                grants: read_grants(fields),
                ..token
            },
            ttl: fields.duration("ExpirationTTL").unwrap_or_default(),
            expiration: fields.text("ExpirationTime"),
        }
    })
}

pub fn read_auth_method(fields: &mut Fields<'_, '_>) -> WithTenancy<AuthMethod> {
    fields.reject_empty("MaxTokenTTL");
    WithTenancy::read(fields, |fields| AuthMethod {
        name: fields.text("Name"),
        kind: fields.text("Type"),
        display_name: fields.text("DisplayName"),
        description: fields.text("Description"),
        max_token_ttl: fields.duration("MaxTokenTTL").unwrap_or_default(),
        token_locality: fields.text("TokenLocality"),
        token_name_format: fields.text("TokenNameFormat"),
        config: MethodConfig(fields.object("Config")),
        namespace_rules: fields.objects("NamespaceRules", |fields| NamespaceRule {
            selector: fields.text("Selector"),
            bind_namespace: fields.text("BindNamespace"),
        }),
        ..AuthMethod::new(&Tenancy::default())
    })
}

pub fn read_binding_rule(fields: &mut Fields<'_, '_>) -> WithTenancy<BindingRule> {
    WithTenancy::read(fields, |fields| BindingRule {
        id: fields.text("ID"),
        description: fields.text("Description"),
        auth_method: fields.text("AuthMethod"),
        selector: fields.text("Selector"),
        bind_type: fields.text("BindType"),
        bind_name: fields.text("BindName"),
        bind_vars: read_variables(fields, "BindVars"),
        ..BindingRule::new(&Tenancy::default())
    })
}

fn read_grants(fields: &mut Fields<'_, '_>) -> Grants {
    Grants {
        policies: read_links(fields, "Policies"),
        service_identities: fields.objects("ServiceIdentities", |fields| ServiceIdentity {
            service_name: fields.text("ServiceName"),
            datacenters: fields.strings("Datacenters"),
        }),
        node_identities: fields.objects("NodeIdentities", |fields| NodeIdentity {
            node_name: fields.text("NodeName"),
            datacenter: fields.text("Datacenter"),
        }),
        templated_policies: fields.objects("TemplatedPolicies", |fields| TemplatedPolicy {
            template_id: fields.text("TemplateID"),
            template_name: fields.text("TemplateName"),
            template_variables: read_variables(fields, "TemplateVariables"),
            datacenters: fields.strings("Datacenters"),
        }),
    }
}

fn read_links(fields: &mut Fields<'_, '_>, name: &'static str) -> Vec<Link> {
    fields.objects(name, |fields| Link { id: fields.text("ID"), name: fields.text("Name") })
}

/// Reads template variables, ignoring unknown ones.
fn read_variables(fields: &mut Fields<'_, '_>, name: &'static str) -> Option<TemplateVariables> {
    let (_, value) = fields.take(name)?;
    Some(parse_variables(value))
}

/// Extracts the template variables from a JSON object.
pub(crate) fn parse_variables(value: &Value) -> TemplateVariables {
    let mut pairs = value.as_object().into_iter().flatten();
    let name = pairs.find(|(key, _)| is_spelling_of(key, "Name")).map(|(_, value)| value);
    TemplateVariables { name: name.and_then(Value::as_str).unwrap_or_default().into() }
}
