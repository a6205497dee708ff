//! Parsing of the XML responses of AWS STS and IAM.
//!
//! The client controls parts of a response, such as its IAM path and tags, and could use them to
//! inject fake elements (CVE-2020-16250). The parser therefore requires a well-formed document with
//! the expected root element, and reads each value only from its expected position.

use std::collections::BTreeMap;

use roxmltree::{Document, Node};

use model::{Secret, acl::InvalidObject};

/// Maximum number of elements in a response. A role with the maximum of 50 tags has fewer than 200.
/// The limit also bounds the parser's recursion depth.
const MAX_ELEMENTS: usize = 256;

/// The caller identity that AWS returns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AwsIdentity {
    /// ARN of the caller, as `arn:aws:iam::ACCOUNT:role/NAME` or `arn:aws:iam::ACCOUNT:user/NAME`.
    /// The ARN includes the IAM path only if entity details were fetched.
    pub(super) arn: String,
    pub(super) id: String,
    pub(super) account: String,
    pub(super) path: String,
    pub(super) tags: BTreeMap<String, String>,
    /// Kind of the IAM entity: `Role` or `User`.
    kind: &'static str,
}

impl AwsIdentity {
    /// Parses `identity`, the response to `GetCallerIdentity`. If present, `details` is the
    /// response to `GetRole` or `GetUser` and adds the entity's path and tags.
    pub(super) fn read(identity: &str, details: Option<&str>) -> Result<Self, String> {
        let document = parse_xml(identity)?;
        let result = result_element(&document, "GetCallerIdentity")?;
        let (kind, arn) = parse_principal(child_text(result, "Arn")?)?;
        let id = child_text(result, "UserId")?.split(':').next().unwrap_or_default().to_owned();
        let account = child_text(result, "Account")?.to_owned();
        let identity = Self { arn, id, account, kind, ..Self::default() };
        match details {
            Some(details) => identity.with_details(details),
            None => Ok(identity),
        }
    }

    fn with_details(mut self, details: &str) -> Result<Self, String> {
        let kind = self.kind;
        let document = parse_xml(details)?;
        let entity = only_child(result_element(&document, &format!("Get{kind}"))?, kind)?;
        if self.id.is_empty() || child_text(entity, &format!("{kind}Id"))? != self.id {
            return Err("the IAM entity does not match the caller's identity".to_owned());
        }
        for member in children(entity, "Tags").flat_map(|tags| children(tags, "member")) {
            self.tags.insert(
                child_text(member, "Key")?.to_owned(),
                child_text(member, "Value")?.to_owned(),
            );
        }
        let arn = child_text(entity, "Arn")?.to_owned();
        let path = child_text(entity, "Path")?.to_owned();
        Ok(Self { arn, path, ..self })
    }

    /// Returns the name of the role or user, without its path.
    pub(super) fn name(&self) -> &str {
        self.arn.rsplit('/').next().unwrap_or_default()
    }
}

/// Returns the entity kind (`Role` or `User`) and name from a `GetCallerIdentity` response.
///
/// # Errors
/// Fails if the response is malformed or names another kind of principal.
pub fn parse_aws_entity(identity: &str) -> Result<(&'static str, String), InvalidObject> {
    let identity = AwsIdentity::read(identity, None).map_err(InvalidObject)?;
    Ok((identity.kind, identity.name().to_owned()))
}

/// Temporary credentials issued by STS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwsSessionCredentials {
    /// Access key ID, from the `AccessKeyId` element.
    pub key_id: String,
    /// Secret access key, from the `SecretAccessKey` element.
    pub secret: Secret<String>,
    /// Session token, from the `SessionToken` element.
    pub session_token: Secret<String>,
}

impl AwsSessionCredentials {
    /// Parses the response to `AssumeRoleWithWebIdentity`.
    ///
    /// # Errors
    /// Fails if the response is malformed. The error never quotes the response, which contains
    /// credentials.
    pub fn from_web_identity(response: &str) -> Result<Self, String> {
        let document = parse_xml(response)?;
        let keys =
            only_child(result_element(&document, "AssumeRoleWithWebIdentity")?, "Credentials")?;
        Ok(Self {
            key_id: child_text(keys, "AccessKeyId")?.to_owned(),
            secret: Secret::new(child_text(keys, "SecretAccessKey")?.to_owned()),
            session_token: Secret::new(child_text(keys, "SessionToken")?.to_owned()),
        })
    }
}

/// Returns the code of an error response, such as `ExpiredToken`. The message is omitted because it
/// can quote the signed request, including the session token.
pub fn aws_error_code(response: &str) -> Option<String> {
    let document = parse_xml(response).ok()?;
    let error = only_child(document.root_element(), "Error").ok()?;
    child_text(error, "Code").ok().map(model::sanitize_name)
}

/// Parses a response of at most [`MAX_ELEMENTS`] elements. The parser rejects DTDs, so entity
/// expansion attacks are not possible.
fn parse_xml(xml: &str) -> Result<Document<'_>, String> {
    let elements = xml.split('<').skip(1).filter(|tag| !tag.starts_with('/')).count();
    if elements > MAX_ELEMENTS {
        return Err(format!("the AWS response has more than {MAX_ELEMENTS} XML elements"));
    }
    Document::parse(xml.trim_start())
        .map_err(|_| "the AWS response is not well-formed XML".to_owned())
}

/// Returns the `{action}Result` child of the `{action}Response` root.
fn result_element<'a, 'x>(
    document: &'a Document<'x>,
    action: &str,
) -> Result<Node<'a, 'x>, String> {
    let root = document.root_element();
    if root.tag_name().name() != format!("{action}Response") {
        return Err(format!("the AWS response is not a {action}Response"));
    }
    only_child(root, &format!("{action}Result"))
}

fn children<'a, 'x>(parent: Node<'a, 'x>, name: &str) -> impl Iterator<Item = Node<'a, 'x>> {
    parent.children().filter(move |node| node.is_element() && node.tag_name().name() == name)
}

fn only_child<'a, 'x>(parent: Node<'a, 'x>, name: &str) -> Result<Node<'a, 'x>, String> {
    let mut found = children(parent, name);
    match (found.next(), found.next()) {
        (Some(only), None) => Ok(only),
        _ => Err(format!("the AWS response must have exactly one {name}")),
    }
}

/// Returns the text of the child element called `name`. Fails unless there is exactly one such
/// child and it contains only text.
fn child_text<'a>(parent: Node<'a, '_>, name: &str) -> Result<&'a str, String> {
    let mut content = only_child(parent, name)?.children();
    match (content.next(), content.next()) {
        (None, _) => Ok(""),
        (Some(only), None) if only.is_text() => Ok(only.text().unwrap_or_default()),
        _ => Err(format!("{name} in the AWS response must be plain text")),
    }
}

/// Returns the entity kind (`Role` or `User`) and its ARN without session or path.
fn parse_principal(arn: &str) -> Result<(&'static str, String), String> {
    let invalid = || format!("unexpected caller ARN: {}", model::sanitize_name(arn));
    let parts: Vec<&str> = arn.split(':').collect();
    let ["arn", partition, "iam" | "sts", _, account, entity] = parts[..] else {
        return Err(invalid());
    };
    let names: Vec<&str> = entity.split('/').collect();
    let (kind, name) = match names[..] {
        ["assumed-role", name, _, ..] | ["role", .., name] => ("Role", name),
        ["user", .., name] => ("User", name),
        _ => return Err(invalid()),
    };
    if [partition, account, name].contains(&"") {
        return Err(invalid());
    }
    Ok((kind, format!("arn:{partition}:iam::{account}:{}/{name}", kind.to_ascii_lowercase())))
}
