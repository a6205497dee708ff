//! Finds EC2 instances by tag with `ec2:DescribeInstances`.

use roxmltree::{Document, Node};

use super::service::Service;
use crate::request::{MAX_PAGES, encode};

/// The `addr_type` argument.
#[derive(Clone, Copy, Debug)]
pub(super) enum AddressType {
    PrivateV4,
    PublicV4,
    PublicV6,
}

impl AddressType {
    /// Parses the argument. An unknown value selects the default, as in go-discover.
    pub(super) fn parse(text: Option<&str>) -> Self {
        match text {
            None | Some("private_v4") => Self::PrivateV4,
            Some("public_v4") => Self::PublicV4,
            Some("public_v6") => Self::PublicV6,
            Some(_) => {
                tracing::warn!(
                    "discover-aws: addr_type is not private_v4, public_v4 or public_v6; using \
                     private_v4"
                );
                Self::PrivateV4
            }
        }
    }

    /// Returns the path from an instance's element to its addresses.
    const fn path(self) -> &'static [&'static str] {
        match self {
            Self::PrivateV4 => &["privateIpAddress"],
            Self::PublicV4 => &["ipAddress"],
            Self::PublicV6 => {
                &["networkInterfaceSet", "item", "ipv6AddressesSet", "item", "ipv6Address"]
            }
        }
    }
}

pub(super) async fn discover(
    service: &Service<'_>,
    (key, value): (&str, &str),
    kind: AddressType,
) -> Result<Vec<String>, String> {
    let query = format!(
        "Action=DescribeInstances&Version=2016-11-15&MaxResults=200\
         &Filter.1.Name=tag%3A{}&Filter.1.Value.1={}\
         &Filter.2.Name=instance-state-name&Filter.2.Value.1=running",
        encode(key),
        encode(value)
    );
    let headers = [("content-type", "application/x-www-form-urlencoded; charset=utf-8")];
    let (mut addresses, mut body) = (Vec::new(), query.clone());
    for _ in 0..MAX_PAGES {
        let response = service.post(&headers, body).await?;
        if response.status != 200 {
            return Err(format!(
                "DescribeInstances failed with status {} ({}); {}",
                response.status,
                error_code(&response.body).unwrap_or_else(|| "no error code".to_owned()),
                response.advice("check the credentials and their ec2:DescribeInstances permission")
            ));
        }
        let (page, next) = parse_page(&response.body, kind)?;
        addresses.extend(page);
        let Some(next) = next else { break };
        body = format!("{query}&NextToken={}", encode(&next));
    }
    Ok(addresses)
}

/// Returns the addresses in a response, and the token of the next page.
fn parse_page(xml: &str, kind: AddressType) -> Result<(Vec<String>, Option<String>), String> {
    let document =
        parse(xml).filter(|it| it.root_element().has_tag_name("DescribeInstancesResponse"));
    let document = document.ok_or("the endpoint did not send a DescribeInstances response")?;
    let path = [&["reservationSet", "item", "instancesSet", "item"], kind.path()].concat();
    let root = document.root_element();
    Ok((texts(root, &path), texts(root, &["nextToken"]).pop()))
}

/// Returns the error's code. Its message is omitted, because it can quote the access key.
fn error_code(xml: &str) -> Option<String> {
    let code = texts(parse(xml)?.root_element(), &["Errors", "Error", "Code"]).pop()?;
    Some(code.chars().filter(char::is_ascii_graphic).take(64).collect())
}

fn parse(xml: &str) -> Option<Document<'_>> {
    // The parser recurses once per level. Real responses have fewer than 20 levels.
    const MAX_DEPTH: usize = 64;
    let mut depth = 0_usize;
    for tag in xml.split('<').skip(1) {
        let tag = tag.split('>').next().unwrap_or_default();
        if tag.starts_with('/') {
            depth = depth.saturating_sub(1);
        } else if !tag.ends_with('/') && !tag.starts_with(['?', '!']) {
            depth += 1;
        }
        if depth > MAX_DEPTH {
            return None;
        }
    }
    Document::parse(xml).ok()
}

/// Returns the non-empty texts of all elements at `path` below `root`.
fn texts(root: Node<'_, '_>, path: &[&str]) -> Vec<String> {
    let nodes = path.iter().fold(vec![root], |nodes, name| {
        let children = nodes.into_iter().flat_map(|node| node.children());
        children.filter(|child| child.has_tag_name(*name)).collect()
    });
    let texts = nodes.into_iter().filter_map(|node| node.text()).map(str::trim);
    texts.filter(|text| !text.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn selects_addresses_by_type() {
        let xml = r#"<DescribeInstancesResponse xmlns="urn:ec2"><reservationSet><item>
            <instancesSet><item><privateIpAddress>10.0.0.1</privateIpAddress>
            <ipAddress>192.0.2.1</ipAddress><networkInterfaceSet><item>
            <privateIpAddress>10.9.9.9</privateIpAddress><ipv6AddressesSet><item>
            <ipv6Address>2001:db8::1</ipv6Address></item></ipv6AddressesSet></item>
            </networkInterfaceSet></item></instancesSet></item></reservationSet>
            </DescribeInstancesResponse>"#;
        let addresses = |kind| parse_page(xml, kind).unwrap().0;
        assert_eq!(addresses(AddressType::PrivateV4), ["10.0.0.1"]);
        assert_eq!(addresses(AddressType::PublicV4), ["192.0.2.1"]);
        assert_eq!(addresses(AddressType::PublicV6), ["2001:db8::1"]);
        assert!(parse_page(&"<a>".repeat(100_000), AddressType::PrivateV4).is_err());
    }

    proptest! {
        #[test]
        fn other_documents_are_errors(text in "[<>/a-c \"=&;]{0,40}") {
            prop_assert!(parse_page(&text, AddressType::PrivateV4).is_err());
        }
    }
}
