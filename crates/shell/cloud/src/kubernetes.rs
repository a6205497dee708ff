//! Finds the running and ready pods that match a selector.

mod access;

use std::net::{IpAddr, SocketAddr};

use config::Discovery;
use http::Method;
use serde_json::Value;

use crate::environment::Environment;
use crate::request::{MAX_PAGES, Request, encode};
use access::Access;

/// Annotation with the name or number of a pod's gossip port.
const PORT_ANNOTATION: &str = "consul.hashicorp.com/auto-join-port";

pub(crate) async fn discover(
    arguments: &Discovery,
    environment: &Environment,
) -> Result<Vec<String>, String> {
    let host_network = match arguments.argument("host_network").map(str::to_lowercase).as_deref() {
        None | Some("false" | "f" | "0") => false,
        Some("true" | "t" | "1") => true,
        Some(_) => return Err("host_network must be true or false".to_owned()),
    };
    let access = Access::load(arguments.argument("kubeconfig"), environment)?;
    let argument = |key| encode(arguments.argument(key).unwrap_or_default());
    let namespace = arguments.argument("namespace").unwrap_or("default");
    let first_page = format!(
        "{}/api/v1/namespaces/{}/pods?labelSelector={}&fieldSelector={}&limit=200",
        access.server.trim_end_matches('/'),
        encode(namespace),
        argument("label_selector"),
        argument("field_selector"),
    );
    let (mut addresses, mut url) = (Vec::new(), first_page.clone());
    for _ in 0..MAX_PAGES {
        let request = Request::new(Method::GET, url)
            .header("accept", Some("application/json"))
            .header("authorization", access.authorization.as_deref());
        let request = Request {
            tls: access.tls.clone(),
            server_name: access.server_name.as_deref(),
            proxy: Some(environment),
            ..request
        };
        let response = request.send().await?;
        let advice = response.advice(&format!(
            "check the selectors and the permission to list pods in the namespace {namespace:?}"
        ));
        let body = response
            .require_ok()
            .map_err(|error| format!("error listing pods: {error}; {advice}"))?;
        let list: Value = serde_json::from_str(&body).map_err(|_| "the pod list is not JSON")?;
        addresses.extend(items(&list["items"]).filter_map(|pod| address(pod, host_network)));
        match list["metadata"]["continue"].as_str() {
            None | Some("") => break,
            Some(next) => url = format!("{first_page}&continue={}", encode(next)),
        }
    }
    Ok(addresses)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns a pod's gossip address, or `None` if the pod cannot be joined.
fn address(pod: &Value, host_network: bool) -> Option<String> {
    let status = &pod["status"];
    let is_unready = |it: &Value| it["type"] == "Ready" && it["status"] != "True";
    if status["phase"] != "Running" || items(&status["conditions"]).any(is_unready) {
        return None;
    }
    let (ip, port) = if host_network { ("hostIP", "hostPort") } else { ("podIP", "containerPort") };
    let ip: IpAddr = status[ip].as_str()?.parse().ok()?;
    let name = match pod["metadata"]["annotations"][PORT_ANNOTATION].as_str() {
        None | Some("") => return Some(ip.to_string()),
        Some(name) => name,
    };
    let mut ports = items(&pod["spec"]["containers"]).flat_map(|it| items(&it["ports"]));
    let port = match ports.find(|definition| definition["name"] == name) {
        Some(definition) => u16::try_from(definition[port].as_u64()?).ok()?,
        None => name.parse().ok()?,
    };
    Some(SocketAddr::new(ip, port).to_string())
}
