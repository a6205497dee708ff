//! Finds running ECS tasks by tag.

use config::Discovery;
use serde_json::{Value, json};

use super::service::Service;
use crate::request::MAX_PAGES;

/// Maximum number of tasks in one `DescribeTasks` request.
const MAX_DESCRIBED_TASKS: usize = 100;

pub(super) async fn discover(
    service: &Service<'_>,
    tag: (&str, &str),
    arguments: &Discovery,
) -> Result<Vec<String>, String> {
    let clusters = match arguments.argument("ecs_cluster") {
        Some(cluster) => vec![cluster.into()],
        None => list(service, "ListClusters", json!({}), "clusterArns").await?,
    };
    let mut addresses = Vec::new();
    for cluster in clusters {
        let mut request = json!({"cluster": cluster, "desiredStatus": "RUNNING"});
        if let Some(family) = arguments.argument("ecs_family") {
            request["family"] = family.into();
        }
        let tasks = list(service, "ListTasks", request, "taskArns").await?;
        for tasks in tasks.chunks(MAX_DESCRIBED_TASKS) {
            let request = json!({"cluster": cluster, "tasks": tasks, "include": ["TAGS"]});
            let response = call(service, "DescribeTasks", &request).await?;
            addresses.extend(items(&response["tasks"]).filter_map(|task| address(task, tag)));
        }
    }
    Ok(addresses)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn address(task: &Value, (key, value): (&str, &str)) -> Option<String> {
    items(&task["tags"]).find(|tag| tag["key"] == key && tag["value"] == value)?;
    let mut details = items(&task["attachments"]).flat_map(|it| items(&it["details"]));
    let detail = details.find(|detail| detail["name"] == "privateIPv4Address")?;
    detail["value"].as_str().filter(|_| task["desiredStatus"] == "RUNNING").map(str::to_owned)
}

/// Collects `field` from all pages.
async fn list(
    service: &Service<'_>,
    action: &str,
    mut request: Value,
    field: &str,
) -> Result<Vec<Value>, String> {
    let mut all = Vec::new();
    for _ in 0..MAX_PAGES {
        let response = call(service, action, &request).await?;
        all.extend(items(&response[field]).cloned());
        let Some(next) = response["nextToken"].as_str() else { break };
        request["nextToken"] = next.into();
    }
    Ok(all)
}

async fn call(service: &Service<'_>, action: &str, request: &Value) -> Result<Value, String> {
    let target = format!("AmazonEC2ContainerServiceV20141113.{action}");
    let headers = [("content-type", "application/x-amz-json-1.1"), ("x-amz-target", &target)];
    let response = service.post(&headers, request.to_string()).await?;
    let advice =
        response.advice(&format!("check the credentials and their ecs:{action} permission"));
    let body =
        response.require_ok().map_err(|error| format!("{action} failed: {error}; {advice}"))?;
    serde_json::from_str(&body).map_err(|_| format!("the response to {action} is not JSON"))
}
