//! Measures catalog registrations: 64 concurrent clients register instances, each with its own
//! service and node. Afterwards, every service must have as many instances as were acknowledged.

use serde_json::json;

use super::{Measurements, measure_load};
use crate::catalog::expect_rows;
use crate::harness::{Harness, Target};
use crate::load::{HttpResponse, Job, RequestTemplate};

const CLIENTS: u64 = 64;
const COUNTER_PLACEHOLDER: &str = "############";

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let server = harness.start(target).await?;
    let clients: Vec<RegistrationClient> = (0..CLIENTS).map(RegistrationClient::new).collect();
    let (mut load, clients, cpu) = measure_load(&server, clients, harness.window).await?;
    if !server.is_baseline() {
        for client in &clients {
            let path = format!("/v1/catalog/service/{}", client.service);
            let response = server.request_json("GET", &path, "").await?;
            expect_rows(&path, &response.json, client.registered as usize)?;
        }
    }
    Ok(vec![("rate", load.rate()), ("p99", load.latency_percentile(99)), ("cpu", cpu)])
}

struct RegistrationClient {
    service: String,
    template: RequestTemplate,
    registered: u64,
}

impl RegistrationClient {
    fn new(client: u64) -> Self {
        let service = format!("web-{client:02}");
        let id = format!("{service}-{COUNTER_PLACEHOLDER}");
        let body = json!({
            "Node": format!("node-{client:02}"),
            "Address": format!("10.0.0.{client}"),
            "Service": {
                "ID": id,
                "Service": service,
                "Tags": ["v1"],
                "Address": format!("10.0.0.{client}"),
                "Port": 8080,
            },
            "Check": {
                "CheckID": format!("service:{id}"),
                "Name": "answers",
                "Status": "passing",
                "ServiceID": id,
            },
        });
        let template = RequestTemplate::new("PUT", "/v1/catalog/register", &body.to_string());
        Self { service, template, registered: 0 }
    }
}

impl Job for RegistrationClient {
    fn request(&mut self) -> &[u8] {
        self.template.fill(self.registered)
    }

    fn check(&mut self, reply: &HttpResponse<'_>) -> Result<(), String> {
        reply.ensure_success()?;
        self.registered += 1;
        Ok(())
    }
}
