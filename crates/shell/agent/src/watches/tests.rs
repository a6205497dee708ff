//! Watch tests with scripted query results.

use std::{
    collections::VecDeque,
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};

use product_tests::poll::WAIT_TIMEOUT;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    time::{Instant, timeout},
};

use super::*;

type Responses = VecDeque<Result<(u64, Value), String>>;

/// A mock watch source that returns scripted results in order, then cancels the watch.
#[derive(Clone)]
struct ScriptedSource {
    responses: Arc<Mutex<Responses>>,
    requested: Arc<Mutex<Vec<Option<u64>>>>,
    replaced: CancellationToken,
}

impl ScriptedSource {
    fn new(responses: impl IntoIterator<Item = Result<(u64, Value), String>>) -> Self {
        let responses = Arc::new(Mutex::new(responses.into_iter().collect()));
        Self { responses, requested: Arc::default(), replaced: CancellationToken::new() }
    }

    /// Runs a watch to completion and returns the indexes it requested.
    async fn run_to_completion(self, watch: &str) -> Vec<Option<u64>> {
        let following =
            run_watch(parse_watch(watch), Arc::new(self.clone()), self.replaced.clone());
        timeout(WAIT_TIMEOUT, following).await.expect("the watch did not finish");
        self.requested.lock().unwrap().clone()
    }
}

impl WatchSource for ScriptedSource {
    fn fetch<'a>(
        &'a self,
        _: &'a Watch,
        after: Option<u64>,
    ) -> BoxFuture<'a, Result<(u64, Value), String>> {
        Box::pin(async move {
            let next = self.responses.lock().unwrap().pop_front();
            let Some(response) = next else {
                self.replaced.cancel();
                return pending().await;
            };
            self.requested.lock().unwrap().push(after);
            response
        })
    }
}

fn parse_watch(watch: &str) -> Watch {
    let hcl = format!("watches = [{{ {watch} }}]");
    let args = config::parse_args(&["-dev", "-node", "n", "-hcl", &hcl]).unwrap();
    crate::load(&args).unwrap().0.watches.remove(0)
}

#[tokio::test]
async fn invokes_program_once_per_change() {
    let folder = tempfile::tempdir().unwrap();
    let record = folder.path().join("record");
    let line = format!("echo \"$CONSUL_INDEX $(cat)\" >> {}; exit 3", record.display());
    let responses = [(5, json!([1])), (6, json!([1])), (7, json!([2]))];
    let watch = format!("type = \"nodes\" args = [\"/bin/sh\", \"-c\", {line:?}]");
    let requested = ScriptedSource::new(responses.map(Ok)).run_to_completion(&watch).await;
    assert_eq!(requested, [None, Some(5), Some(6)]);
    // A failing handler is still invoked for later changes.
    assert_eq!(std::fs::read_to_string(&record).unwrap(), "5 [1]\n7 [2]\n");
}

#[tokio::test]
async fn noisy_program_ignoring_stdin_does_not_block() {
    let large = json!("x".repeat(1_000_000));
    let line = "head -c 1000000 /dev/zero";
    let watch = format!("type = \"nodes\" handler = {line:?}");
    assert_eq!(ScriptedSource::new([Ok((1, large))]).run_to_completion(&watch).await, [None]);
}

#[tokio::test(start_paused = true)]
async fn backoff_grows_on_repeated_errors() {
    let started_at = Instant::now();
    let responses = [(); 2].map(|()| Err("No cluster leader".to_owned()));
    let requested = ScriptedSource::new(responses)
        .run_to_completion("type = \"nodes\" args = [\"true\"]")
        .await;
    assert_eq!(requested, [None, None]);
    assert_eq!(Instant::now() - started_at, Duration::from_secs(5 + 20));
}

#[tokio::test]
async fn http_handler_receives_result_and_index() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/changed", listener.local_addr().unwrap());
    let server = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = String::new();
        while !request.ends_with("[1]\n") {
            let mut buffer = [0; 4096];
            let count = stream.read(&mut buffer).await.unwrap();
            assert_ne!(count, 0, "the request ended early: {request}");
            request.push_str(std::str::from_utf8(&buffer[..count]).unwrap());
        }
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await.unwrap();
        request.to_ascii_lowercase()
    };
    let watch = format!(
        "type = \"nodes\" handler_type = \"http\"
         http_handler_config {{ path = \"{url}\" header {{ x-who = [\"me\"] }} }}"
    );
    let following = ScriptedSource::new([Ok((7, json!([1])))]).run_to_completion(&watch);
    let (request, _) = tokio::join!(server, following);
    assert!(request.starts_with("post /changed http/1.1\r\n"), "{request}");
    for header in ["x-consul-index: 7", "x-who: me", "content-type: application/json"] {
        assert!(request.contains(&format!("\r\n{header}\r\n")), "{header}: {request}");
    }
}
