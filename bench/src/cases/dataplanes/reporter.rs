//! The reports of an Envoy that opens two connections per second to each of its upstreams.

use std::time::Duration;

use hyper::http::uri::PathAndQuery;
use prost::encoding::bytes;
use tokio::sync::watch::Receiver;
use tokio::time::sleep;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;
use xds::traffic::{EXPORT_PATH, KEY_HEADER};

/// Envoy's default.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
const KEY_BYTES: usize = 32;

/// Finds the key in the encoded cluster of a log, where it is the only string of its kind.
pub(super) fn find_key(cluster: &[u8]) -> Option<String> {
    let key = cluster.windows(KEY_BYTES).find(|it| it.iter().all(u8::is_ascii_hexdigit))?;
    String::from_utf8(key.to_vec()).ok()
}

/// Reports while there is a key. Like Envoy, opens a new connection after each pause.
pub(super) async fn report_calls(
    port: u16,
    chains: Vec<String>,
    mut key: Receiver<Option<String>>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}"))?;
    let mut sent = 0;
    loop {
        key.wait_for(Option::is_some).await?;
        let mut grpc = Grpc::new(endpoint.connect_lazy());
        // On average, the next flush is half an interval away.
        sleep(FLUSH_INTERVAL / 2).await;
        loop {
            let Some(key) = key.borrow().clone() else { break };
            sent += 1;
            let mut request = Request::new(resource_logs(&chains, sent));
            request.metadata_mut().insert(KEY_HEADER, key.parse()?);
            grpc.ready().await?;
            // Bytes encode as field 1, which is `resource_logs`.
            let codec = ProstCodec::<Vec<u8>, ()>::new();
            let result = grpc.unary(request, PathAndQuery::from_static(EXPORT_PATH), codec).await;
            if let Some(status) = result.err().filter(|it| it.code() != Code::ResourceExhausted) {
                return Err(status.into());
            }
            sleep(FLUSH_INTERVAL).await;
        }
    }
}

fn resource_logs(chains: &[String], number: usize) -> Vec<u8> {
    let nest = |content: Vec<u8>, field: u32| {
        let mut message = Vec::new();
        bytes::encode(field, &content, &mut message);
        message
    };
    let records = chains.iter().chain(chains).enumerate().flat_map(|(index, chain)| {
        let micros = 500 + 1_000 * ((number + index) % 20);
        // The fields are those of `xds/src/traffic/entry.rs`.
        let unused = "\n".repeat(11);
        let entry =
            format!("c\n{chain}{unused}10.1.0.1:20000\n{micros}\n30\nTcpConnectionEnd\n90\n900\n{index}\n\n\n\n");
        [1, 5, 2].into_iter().fold(entry.into_bytes(), nest)
    });
    nest(records.collect(), 2)
}
