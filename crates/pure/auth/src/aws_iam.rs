//! The `aws-iam` auth method. The caller signs a `GetCallerIdentity` request, and the server
//! forwards it to AWS to learn the caller's identity.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use syntax::{
    decoder::Fields,
    filter::{Field, Kind},
};

use super::{Attributes, AwsIdentity, aws_principal};
use model::{Str, acl::InvalidObject};

const SERVER_ID_HEADER: &str = "X-Consul-IAM-ServerID";
const ENTITY_HEADER_PREFIX: &str = "X-Consul-IAM-GetEntity-";
/// API versions of STS and IAM.
const API_VERSIONS: [&str; 2] = ["2011-06-15", "2010-05-08"];

/// `x-amz-*` headers allowed in a signed request.
const ALLOWED_AMZ_HEADERS: [&str; 7] = [
    "x-amz-algorithm",
    "x-amz-content-sha256",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-security-token",
    "x-amz-signature",
    "x-amz-signedheaders",
];

const SELECTOR_FIELDS: &[Field] = &[
    Field::new("entity_name", Kind::String),
    Field::new("entity_id", Kind::String),
    Field::new("account_id", Kind::String),
    Field::new("entity_path", Kind::String),
    Field::new("entity_tags", Kind::Map(&Kind::String)),
];

/// Configuration of an `aws-iam` auth method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwsIamSettings {
    principals: Vec<Str>,
    /// `EnableIAMEntityDetails`: callers must also sign a `GetRole` or `GetUser` request.
    entity_details: bool,
    tags: Vec<Str>,
    server_id: Str,
    /// Overrides the endpoint for IAM requests. If empty, requests go to the AWS host that they
    /// were signed for.
    iam_endpoint: Str,
    sts_endpoint: Str,
    allowed_headers: Vec<Str>,
    /// `MaxRetries`: maximum number of retries for a failed AWS request.
    pub max_retries: u32,
}

/// A request signed by the caller, ready to be sent to AWS.
#[derive(Clone, PartialEq, Eq)]
pub struct SignedRequest {
    pub url: String,
    /// Request headers, including the signature and the `Host` that the request was signed for.
    pub headers: Vec<(String, String)>,
    pub body: String,
}

impl std::fmt::Debug for SignedRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SignedRequest").field("url", &self.url).finish_non_exhaustive()
    }
}

impl AwsIamSettings {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Result<Self, InvalidObject> {
        let settings = Self {
            principals: fields.strings("BoundIAMPrincipalARNs"),
            entity_details: fields.flag("EnableIAMEntityDetails").unwrap_or_default(),
            tags: fields.strings("IAMEntityTags"),
            server_id: fields.text("ServerIDHeaderValue"),
            iam_endpoint: fields.text("IAMEndpoint"),
            sts_endpoint: fields.text("STSEndpoint"),
            allowed_headers: fields.strings("AllowedSTSHeaderValues"),
            max_retries: read_max_retries(fields),
        };
        if settings.principals.is_empty() {
            let text = "BoundIAMPrincipalARNs is required and must have at least 1 entry";
            return InvalidObject::err(text);
        }
        for arn in &settings.principals {
            if !aws_principal::is_arn(arn) {
                return InvalidObject::err(format!("Invalid principal ARN: {arn:?}"));
            }
            if arn.contains('*') && !settings.entity_details {
                return InvalidObject::err(
                    "Must set EnableIAMEntityDetails=true to use wildcards in BoundIAMPrincipalARNs",
                );
            }
        }
        if !settings.tags.is_empty() && !settings.entity_details {
            let text = "Must set EnableIAMEntityDetails=true to use IAMUserTags";
            return InvalidObject::err(text);
        }
        Ok(settings)
    }

    /// Returns the first bound ARN with a non-trailing wildcard. Such an ARN matches no principal.
    pub fn find_unmatchable_principal(&self) -> Option<&str> {
        self.principals.iter().map(|arn| &**arn).find(|arn| aws_principal::has_inner_wildcard(arn))
    }

    /// Runs the additional validation that applies when the auth method is written. Stored auth
    /// methods skip this validation.
    pub(super) fn validate(&self) -> Result<(), InvalidObject> {
        if let Some(arn) = self.find_unmatchable_principal() {
            return InvalidObject::err(format!(
                "Only one wildcard is allowed at the end of the bound IAM principal ARN: {arn:?}"
            ));
        }
        for (url, name) in
            [(&self.sts_endpoint, "STSEndpoint"), (&self.iam_endpoint, "IAMEndpoint")]
        {
            if !(url.is_empty()
                || has_prefix_ignoring_case(url, "https://")
                || has_prefix_ignoring_case(url, "http://"))
            {
                let text = format!("{name} is invalid: it must begin with https:// or http://");
                return InvalidObject::err(text);
            }
        }
        Ok(())
    }

    /// Decodes a bearer token into the `GetCallerIdentity` request and, if entity details are
    /// enabled, the `GetRole` or `GetUser` request.
    ///
    /// # Errors
    /// Fails if the token is malformed or contains any other request.
    pub fn decode_requests(
        &self,
        bearer: &str,
    ) -> Result<(SignedRequest, Option<SignedRequest>), InvalidObject> {
        self.read_token(bearer).map_err(InvalidObject)
    }

    fn read_token(&self, bearer: &str) -> Result<(SignedRequest, Option<SignedRequest>), String> {
        let token: Value =
            serde_json::from_str(bearer).map_err(|error| format!("invalid token: {error}"))?;
        let field = |name: &str| token.get(name).and_then(Value::as_str).unwrap_or_default();
        if field("iam_http_request_method") != "POST" {
            return Err("iam_http_request_method must be POST".to_owned());
        }
        let decoded = |name: &str| decode_base64(name, field(name));
        let headers = parse_headers("iam_request_headers", &decoded("iam_request_headers")?)?;
        let body = decoded("iam_request_body")?;
        check_form("iam_request_body", &body, &["GetCallerIdentity"])?;
        // Forward all headers, including the headers that embed the `GetRole` or `GetUser` request,
        // because the signature covers them.
        let identity = self.build_request("sts", &decoded("iam_request_url")?, headers, body)?;
        if !self.entity_details {
            return Ok((identity, None));
        }
        let part = |name: &str| {
            let header = format!("{ENTITY_HEADER_PREFIX}{name}");
            single_header(&identity.headers, &header)
                .ok_or_else(|| format!("missing or repeated header {header}"))
        };
        if part("Method")? != "POST" {
            return Err(format!("{ENTITY_HEADER_PREFIX}Method must be POST"));
        }
        let headers = parse_headers(ENTITY_HEADER_PREFIX, part("Headers")?)?;
        let body = part("Body")?.to_owned();
        check_form(ENTITY_HEADER_PREFIX, &body, &["GetRole", "GetUser"])?;
        let entity = self.build_request("iam", part("URL")?, headers, body)?;
        Ok((identity, Some(entity)))
    }

    fn build_request(
        &self,
        service: &str,
        raw_url: &str,
        mut headers: Vec<(String, String)>,
        body: String,
    ) -> Result<SignedRequest, String> {
        self.check_headers(&headers)?;
        let (host, url) = self.resolve_target(service, raw_url)?;
        // Drop `Accept`, because it would let the client choose the format of the response. `Host`
        // is replaced below.
        let is_dropped =
            |name: &str| ["host", "accept"].iter().any(|n| name.eq_ignore_ascii_case(n));
        headers.retain(|(name, _)| !is_dropped(name));
        headers.push(("Host".to_owned(), host));
        Ok(SignedRequest { url, headers, body })
    }

    fn check_headers(&self, headers: &[(String, String)]) -> Result<(), String> {
        let is_allowed = |name: &str| {
            ALLOWED_AMZ_HEADERS.iter().any(|allowed| name.eq_ignore_ascii_case(allowed))
                || self.allowed_headers.iter().any(|allowed| name.eq_ignore_ascii_case(allowed))
        };
        let disallowed = headers
            .iter()
            .find(|(name, _)| has_prefix_ignoring_case(name, "x-amz-") && !is_allowed(name));
        if let Some((name, _)) = disallowed {
            return Err(format!("invalid request header: {name}"));
        }
        if self.server_id.is_empty() {
            return Ok(());
        }
        if single_header(headers, SERVER_ID_HEADER) != Some(&*self.server_id) {
            return Err(format!(
                "expected {SERVER_ID_HEADER} to be the method's ServerIDHeaderValue"
            ));
        }
        // The server ID header must be covered by the signature, because anyone could have added an
        // unsigned header. A request with several `SignedHeaders` lists is rejected, because AWS
        // might verify a different list than this function does.
        let authorization = single_header(headers, "Authorization").unwrap_or_default();
        let lists: Vec<&str> = authorization.split("SignedHeaders=").skip(1).collect();
        let signed = match lists[..] {
            [only] => only.split([',', ' ']).next().unwrap_or_default(),
            _ => "",
        };
        if signed.split(';').any(|name| name.eq_ignore_ascii_case(SERVER_ID_HEADER)) {
            Ok(())
        } else {
            Err(format!("the header {SERVER_ID_HEADER} is not signed"))
        }
    }

    /// Returns the host that the request was signed for, and the URL to send the request to. The
    /// URL always points to the configured endpoint or to an AWS host.
    fn resolve_target(&self, service: &str, raw_url: &str) -> Result<(String, String), String> {
        let invalid = || format!("invalid URL for {}", service.to_uppercase());
        let (scheme, rest) = raw_url.split_once("://").unwrap_or(("", raw_url));
        // Reject query parameters, because AWS gives them precedence over the body and only the
        // body is validated.
        if rest.contains(['?', '#', '@']) {
            return Err(invalid());
        }
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let endpoint = if service == "iam" { &self.iam_endpoint } else { &self.sts_endpoint };
        if !endpoint.is_empty() {
            return Ok((host.to_owned(), format!("{}{path}", endpoint.trim_end_matches('/'))));
        }
        if scheme != "https" || !is_aws_host(service, host) || !matches!(path, "" | "/") {
            return Err(invalid());
        }
        Ok((host.to_owned(), format!("https://{host}/")))
    }

    /// Parses the AWS responses and returns the caller's attributes.
    ///
    /// # Errors
    /// Fails if a response is malformed or the caller is not a bound principal.
    pub fn identify(
        &self,
        identity: &str,
        details: Option<&str>,
    ) -> Result<Attributes, InvalidObject> {
        let identity = AwsIdentity::read(identity, details).map_err(InvalidObject)?;
        if !self
            .principals
            .iter()
            .any(|entry| aws_principal::matches_principal(entry, &identity.arn))
        {
            let text = format!("IAM principal {} is not trusted", identity.arn);
            return InvalidObject::err(text);
        }
        Ok(self.attributes(&identity))
    }

    pub(super) fn attributes(&self, identity: &AwsIdentity) -> Attributes {
        let name = identity.name();
        let mut values = BTreeMap::from([
            ("entity_name".to_owned(), name.to_owned()),
            ("entity_id".to_owned(), identity.id.clone()),
            ("account_id".to_owned(), identity.account.clone()),
        ]);
        let tag = |name: &Str| identity.tags.get(&**name).cloned().unwrap_or_default();
        let tags: BTreeMap<&str, String> =
            self.tags.iter().map(|name| (&**name, tag(name))).collect();
        let selector_document = json!({
            "entity_name": name,
            "entity_id": identity.id,
            "account_id": identity.account,
            "entity_path": identity.path,
            "entity_tags": tags,
        });
        if self.entity_details {
            values.insert("entity_path".to_owned(), identity.path.clone());
            let tags = tags.into_iter().map(|(name, tag)| (format!("entity_tags.{name}"), tag));
            values.extend(tags);
        }
        Attributes { selector_document, fields: SELECTOR_FIELDS, values }
    }
}

/// Reads `MaxRetries`. An invalid value counts as zero, because earlier releases stored the setting
/// without validating it.
fn read_max_retries(fields: &mut Fields<'_, '_>) -> u32 {
    let Some((_, value)) = fields.take("MaxRetries") else { return 0 };
    let count = value.as_f64().or_else(|| value.as_str()?.parse().ok());
    count.map_or(0, |count| count as u32)
}

/// Returns the value of a header that occurs exactly once.
fn single_header<'h>(headers: &'h [(String, String)], name: &str) -> Option<&'h str> {
    let mut found = headers.iter().filter(|(header, _)| header.eq_ignore_ascii_case(name));
    found.next().filter(|_| found.next().is_none()).map(|(_, value)| value.as_str())
}

fn has_prefix_ignoring_case(name: &str, prefix: &str) -> bool {
    name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

/// Returns `true` for `SERVICE.amazonaws.com`, `SERVICE.REGION.amazonaws.com` and their `-fips`
/// variants.
fn is_aws_host(service: &str, host: &str) -> bool {
    let Some(rest) = host.strip_suffix(".amazonaws.com") else { return false };
    let (name, region) = rest.split_once('.').unwrap_or((rest, ""));
    // A region name starts with a geographic prefix such as `eu-` or `eusc-`. Checking for it
    // rejects hosts like `sts.s3.amazonaws.com` and `sts.s3-us-west-2.amazonaws.com`, which address
    // an S3 bucket named `sts` rather than the STS service.
    let is_area =
        |area: &str| (2..=4).contains(&area.len()) && area.chars().all(|c| c.is_ascii_lowercase());
    let is_region = rest == name
        || region.split_once('-').is_some_and(|(area, rest)| {
            is_area(area) && rest.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'))
        });
    is_region && name.strip_suffix("-fips").unwrap_or(name) == service
}

fn decode_base64(name: &str, text: &str) -> Result<String, String> {
    let bytes = STANDARD.decode(text).map_err(|_| format!("{name} is not valid base64"))?;
    String::from_utf8(bytes).map_err(|_| format!("{name} is not valid UTF-8"))
}

/// Parses a JSON object that maps header names to a string or a list of strings.
fn parse_headers(name: &str, text: &str) -> Result<Vec<(String, String)>, String> {
    let headers: BTreeMap<String, Value> = serde_json::from_str(text)
        .map_err(|_| format!("{name} is not a JSON object of headers"))?;
    let mut all = Vec::new();
    for (header, value) in headers {
        let values = match &value {
            Value::Array(values) => values.as_slice(),
            scalar => std::slice::from_ref(scalar),
        };
        for value in values {
            let value =
                value.as_str().ok_or_else(|| format!("{name}: {header} is not a string"))?;
            all.push((header.clone(), value.to_owned()));
        }
    }
    Ok(all)
}

/// Checks that a form body requests one of `actions` and has no unexpected parameters.
fn check_form(name: &str, body: &str, actions: &[&str]) -> Result<(), String> {
    let unexpected = |pair: &str| Err(format!("{name} error: unexpected value {pair}"));
    let mut action = "";
    for pair in body.split('&') {
        match pair.split_once('=').unwrap_or((pair, "")) {
            ("Action", value) if actions.contains(&value) && action.is_empty() => action = value,
            ("Version", value) if API_VERSIONS.contains(&value) => {}
            ("RoleName" | "UserName", _) if !actions.contains(&"GetCallerIdentity") => {}
            (key, value) => return unexpected(&format!("{key}=[{}]", model::sanitize_name(value))),
        }
    }
    if action.is_empty() { Err(format!("{name} error: missing Action parameter")) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Method;
    use model::{
        Tenancy,
        acl::{AuthMethod, MethodConfig},
    };

    const CALLER_IDENTITY_RESPONSE: &str = "<GetCallerIdentityResponse><GetCallerIdentityResult><Arn>arn:aws:sts::123456789012:assumed-role/shop/s1</Arn><UserId>AROA1:s1</UserId><Account>123456789012</Account></GetCallerIdentityResult></GetCallerIdentityResponse>";

    fn settings(config: Value) -> AwsIamSettings {
        let config = MethodConfig(config.as_object().unwrap().clone());
        let method =
            AuthMethod { kind: "aws-iam".into(), config, ..AuthMethod::new(&Tenancy::default()) };
        match Method::parse(&method) {
            Ok(Method::AwsIam(settings)) => settings,
            other => panic!("{other:?}"),
        }
    }

    fn token(url: &str, body: &str, headers: Value) -> String {
        let encoded = |text: &str| STANDARD.encode(text);
        json!({
            "iam_http_request_method": "POST",
            "iam_request_url": encoded(url),
            "iam_request_headers": encoded(&headers.to_string()),
            "iam_request_body": encoded(body),
        })
        .to_string()
    }

    const CALLER_IDENTITY_BODY: &str = "Action=GetCallerIdentity&Version=2011-06-15";

    #[test]
    fn sends_requests_only_to_aws_or_configured_endpoint() {
        let shop = json!({"BoundIAMPrincipalARNs": ["arn:aws:iam::123456789012:role/shop"]});
        let default_endpoint = settings(shop.clone());
        let url = |settings: &AwsIamSettings, url: &str| {
            let token = token(url, CALLER_IDENTITY_BODY, json!({"X-Amz-Date": ["now"]}));
            settings.decode_requests(&token).map(|(request, _)| request.url)
        };
        for good in ["https://sts.amazonaws.com/", "https://sts.eu-central-1.amazonaws.com"] {
            assert!(url(&default_endpoint, good).is_ok(), "{good}");
        }
        for bad in [
            "http://sts.amazonaws.com/",
            "https://sts.amazonaws.com.example.com/",
            "https://example.com/sts.amazonaws.com",
            "https://sts.a@example.com#.amazonaws.com/",
            "https://iam.amazonaws.com/",
            "https://sts.amazonaws.com/other",
            "https://127.0.0.1/",
            "https://sts.s3.amazonaws.com/",
            "https://sts.s3-us-west-2.amazonaws.com/",
        ] {
            assert!(url(&default_endpoint, bad).is_err(), "{bad}");
        }
        let mut custom = shop;
        custom["STSEndpoint"] = json!("http://127.0.0.1:1/sts");
        let custom = settings(custom);
        assert_eq!(url(&custom, "https://example.com/").unwrap(), "http://127.0.0.1:1/sts/");
        assert!(url(&custom, "https://example.com/?Action=GetSessionToken").is_err());
        let token = token(
            "https://example.com/",
            CALLER_IDENTITY_BODY,
            json!({"host": "elsewhere", "A": "b", "Accept": "application/json"}),
        );
        let headers = custom.decode_requests(&token).unwrap().0.headers;
        let header = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(headers, [header("A", "b"), header("Host", "example.com")]);
    }

    #[test]
    fn forwards_only_valid_get_caller_identity_requests() {
        let settings = settings(json!({
            "BoundIAMPrincipalARNs": ["arn:aws:iam::123456789012:role/shop"],
            "ServerIDHeaderValue": "here",
        }));
        let signed =
            "AWS4-HMAC-SHA256 Credential=x, SignedHeaders=host;x-consul-iam-serverid, Signature=y";
        let error = |body: &str, headers: Value| {
            let token = token("https://sts.amazonaws.com/", body, headers);
            settings.decode_requests(&token).unwrap_err().to_string()
        };
        let good = json!({"Authorization": signed, "X-Consul-IAM-ServerID": "here"});
        let token = token("https://sts.amazonaws.com/", CALLER_IDENTITY_BODY, good.clone());
        assert!(settings.decode_requests(&token).is_ok());
        let other = error("Action=GetUser&Version=2011-06-15", good);
        assert_eq!(other, "iam_request_body error: unexpected value Action=[GetUser]");
        assert!(
            error(CALLER_IDENTITY_BODY, json!({"X-Amz-Nope": "1"}))
                .contains("invalid request header")
        );
        assert!(
            error(CALLER_IDENTITY_BODY, json!({"Authorization": signed}))
                .contains("expected X-Consul")
        );
        let unsigned = json!({"Authorization": "x", "X-Consul-IAM-ServerID": "here"});
        assert!(error(CALLER_IDENTITY_BODY, unsigned).contains("is not signed"));
        let twice = json!({"Authorization": [signed, "x"], "X-Consul-IAM-ServerID": "here"});
        assert!(error(CALLER_IDENTITY_BODY, twice).contains("is not signed"));
        let malformed = settings.decode_requests("nope").unwrap_err().to_string();
        assert!(malformed.starts_with("invalid token: "), "{malformed}");
    }

    #[test]
    fn assumed_role_session_matches_its_role() {
        let bound_to = |arn: &str| settings(json!({"BoundIAMPrincipalARNs": [arn]}));
        let attributes = bound_to("arn:aws:iam::123456789012:role/shop")
            .identify(CALLER_IDENTITY_RESPONSE, None)
            .unwrap();
        assert_eq!(attributes.values["entity_name"], "shop");
        assert_eq!(
            (&*attributes.values["entity_id"], &*attributes.values["account_id"]),
            ("AROA1", "123456789012")
        );
        let other = bound_to("arn:aws:iam::123456789012:role/other")
            .identify(CALLER_IDENTITY_RESPONSE, None);
        let text = "IAM principal arn:aws:iam::123456789012:role/shop is not trusted";
        assert_eq!(other.unwrap_err().to_string(), text);
        let doubled = format!("{CALLER_IDENTITY_RESPONSE}{CALLER_IDENTITY_RESPONSE}");
        assert!(bound_to("arn:aws:iam::1:role/x").identify(&doubled, None).is_err());
    }

    #[test]
    fn entity_details_add_path_and_tags_of_same_entity() {
        let settings = settings(json!({
            "BoundIAMPrincipalARNs": ["arn:aws:iam::123456789012:role/team/*"],
            "EnableIAMEntityDetails": true,
            "IAMEntityTags": ["service"],
        }));
        let role = |id: &str| {
            format!(
                "<GetRoleResponse><GetRoleResult><Role><Path>/team/</Path><Arn>arn:aws:iam::123456789012:role/team/shop</Arn><RoleId>{id}</RoleId><Tags><member><Key>service</Key><Value>web</Value></member></Tags></Role></GetRoleResult></GetRoleResponse>"
            )
        };
        let attributes = settings.identify(CALLER_IDENTITY_RESPONSE, Some(&role("AROA1"))).unwrap();
        assert_eq!(attributes.values["entity_path"], "/team/");
        assert_eq!(attributes.values["entity_tags.service"], "web");
        assert!(settings.identify(CALLER_IDENTITY_RESPONSE, Some(&role("AROA2"))).is_err());
    }
}
