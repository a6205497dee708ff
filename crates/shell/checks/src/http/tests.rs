//! Tests of HTTP checks against a mock server that sends one canned response per connection.

use std::{collections::BTreeMap, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use model::{CheckStatus, Secret};
use product_tests::{poll::WAIT_TIMEOUT, ports};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    task::JoinHandle,
};

use super::*;

/// Serves `responses` in order. The task returns the raw requests.
async fn serve(responses: Vec<String>) -> (String, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let task = tokio::spawn(async move {
        let mut requests = Vec::new();
        for response in responses {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = String::new();
            while !is_request_complete(&request) {
                let mut buffer = [0; 4096];
                let count = stream.read(&mut buffer).await.unwrap();
                assert_ne!(count, 0, "the request ended early: {request}");
                request.push_str(std::str::from_utf8(&buffer[..count]).unwrap());
            }
            requests.push(request);
            stream.write_all(response.as_bytes()).await.unwrap();
        }
        requests
    });
    (address, task)
}

fn is_request_complete(request: &str) -> bool {
    let Some((head, body)) = request.split_once("\r\n\r\n") else { return false };
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    body.len() >= length.map_or(0, |length| length.parse().unwrap())
}

fn http_response(status: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status}\r\n{headers}Content-Length: {length}\r\n\r\n{body}")
}

fn probe(url: String) -> HttpProbe {
    HttpProbe {
        url: url.into(),
        has_secret_url: false,
        method: "".into(),
        header: Secret::default(),
        body: Secret::default(),
        follow_redirects: true,
        tls: TlsOptions::default(),
        max_output: 4096,
    }
}

async fn run(probe: &HttpProbe) -> Outcome {
    probe.run(WAIT_TIMEOUT).await
}

#[tokio::test]
async fn secret_url_is_redacted_to_host() {
    let (address, server) = serve(vec![http_response("404 Not Found", "", "")]).await;
    let url = format!("http://me:pass@{address}/services/hunter2?token=hunter3");
    let probe = HttpProbe { has_secret_url: true, ..probe(url) };
    let rejected = run(&probe).await.output;
    assert!(
        rejected.starts_with(&format!("HTTP GET http://{address}/…: 404 Not Found")),
        "{rejected}"
    );
    server.await.unwrap();
    let unreachable = run(&probe).await.output;
    assert!(unreachable.starts_with(&format!("Get \"http://{address}/…\": ")), "{unreachable}");
    assert!(!unreachable.contains("hunter") && !unreachable.contains("pass@"), "{unreachable}");
}

#[tokio::test]
async fn maps_status_code_to_outcome() {
    for (line, status) in [
        ("200 OK", CheckStatus::Passing),
        ("204 No Content", CheckStatus::Passing),
        ("429 Too Many Requests", CheckStatus::Warning),
        ("404 Not Found", CheckStatus::Critical),
        ("503 Own Words", CheckStatus::Critical),
    ] {
        let (address, server) = serve(vec![http_response(line, "", "")]).await;
        let outcome = run(&probe(format!("http://{address}/health"))).await;
        assert_eq!(outcome.status, status, "{line}");
        assert_eq!(outcome.output, format!("HTTP GET http://{address}/health: {line} Output: "));
        server.await.unwrap();
    }
}

#[tokio::test]
async fn sends_configured_request() {
    let (address, server) = serve(vec![http_response("200 OK", "", "fine")]).await;
    let header = BTreeMap::from([
        ("X-Two".to_owned(), vec!["1".to_owned(), "2".to_owned()]),
        ("Host".to_owned(), vec!["virtual.example".to_owned()]),
    ]);
    let probe = HttpProbe {
        method: "POST".into(),
        header: Secret::new(header),
        body: Secret::new("{\"a\":1}".to_owned()),
        ..probe(format!("http://{address}/x?y=z"))
    };
    let outcome = run(&probe).await;
    let expected = format!("HTTP POST http://{address}/x?y=z: 200 OK Output: fine");
    assert_eq!(outcome, Outcome::passing(expected));
    let request = server.await.unwrap().remove(0);
    assert!(request.starts_with("POST /x?y=z HTTP/1.1\r\n") && request.ends_with("{\"a\":1}"));
    for line in [
        "x-two: 1",
        "x-two: 2",
        "host: virtual.example",
        "user-agent: Consul Health Check",
        "accept: text/plain, text/*, */*",
    ] {
        assert!(request.contains(&format!("\r\n{line}\r\n")), "{line} in {request}");
    }
}

#[tokio::test]
async fn redirects_are_followed_as_get() {
    let redirect = http_response("302 Found", "Location: next\r\n", "");
    let (address, server) = serve(vec![redirect, http_response("200 OK", "", "there")]).await;
    let probe = HttpProbe {
        method: "POST".into(),
        body: Secret::new("data".to_owned()),
        ..probe(format!("http://{address}/a/b"))
    };
    assert_eq!(run(&probe).await.status, CheckStatus::Passing);
    let requests = server.await.unwrap();
    assert!(requests[1].starts_with("GET /a/next HTTP/1.1\r\n") && !requests[1].contains("data"));
}

#[tokio::test]
async fn does_not_follow_redirects_when_disabled() {
    let redirect = http_response("302 Found", "Location: /next\r\n", "");
    let (address, server) = serve(vec![redirect]).await;
    let probe = HttpProbe { follow_redirects: false, ..probe(format!("http://{address}/")) };
    let outcome = run(&probe).await;
    let expected = format!("HTTP GET http://{address}/: 302 Found Output: ");
    assert_eq!(outcome, Outcome::critical(expected));
    server.await.unwrap();
}

#[tokio::test]
async fn stops_after_ten_redirects() {
    let redirect = http_response("307 Temporary Redirect", "Location: /again\r\n", "");
    let (address, server) = serve(vec![redirect; 11]).await;
    let outcome = run(&probe(format!("http://{address}/"))).await;
    let expected = format!("Get \"http://{address}/\": stopped after 10 redirects");
    assert_eq!(outcome, Outcome::critical(expected));
    assert_eq!(server.await.unwrap().len(), 11);
}

#[tokio::test]
async fn truncates_long_body_to_its_tail() {
    let body = "x".repeat(10_000) + "end";
    let (address, server) = serve(vec![http_response("200 OK", "", &body)]).await;
    let outcome = run(&probe(format!("http://{address}/"))).await;
    assert_eq!(outcome.output.len(), 4096);
    assert!(outcome.output.starts_with("HTTP GET http://") && outcome.output.ends_with("end"));
    server.await.unwrap();
}

#[tokio::test]
async fn unreachable_target_is_critical() {
    let address = format!("127.0.0.1:{}", ports::free_port());
    let outcome = run(&probe(format!("http://{address}/"))).await;
    let expected =
        format!("Get \"http://{address}/\": dial tcp {address}: connect: connection refused");
    assert_eq!(outcome, Outcome::critical(expected));
}

#[tokio::test]
async fn timeout_is_critical() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let outcome = probe(format!("http://{address}/")).run(Duration::from_millis(20)).await;
    let expected = format!("Get \"http://{address}/\": timed out after 20ms");
    assert_eq!(outcome, Outcome::critical(expected));
}

#[tokio::test]
async fn invalid_url_is_critical() {
    let text = |url: &str| {
        let probe = probe(url.to_owned());
        async move { run(&probe).await }
    };
    let outcome = text("ftp://x/").await;
    assert_eq!(outcome, Outcome::critical("Get \"ftp://x/\": unsupported protocol scheme \"ftp\""));
    assert_eq!(text("").await.status, CheckStatus::Critical);
    assert_eq!(text("http://").await.status, CheckStatus::Critical);
}

#[tokio::test]
async fn url_credentials_are_sent_and_redacted() {
    let (address, server) = serve(vec![http_response("200 OK", "", "")]).await;
    let outcome = run(&probe(format!("http://me:pa%3ass@{address}/"))).await;
    let expected = format!("HTTP GET http://me:xxxxx@{address}/: 200 OK Output: ");
    assert_eq!(outcome, Outcome::passing(expected));
    let request = server.await.unwrap().remove(0);
    let authorization = format!("authorization: Basic {}", STANDARD.encode("me:pa:ss"));
    assert!(request.contains(&authorization), "{request}");
}

#[tokio::test]
async fn redacts_password_in_malformed_url() {
    for password in ["hunter 2", "hunter/2", "hunter@2", "x:hunter/2"] {
        let outcome = run(&probe(format!("http://me:{password}@127.0.0.1:1/"))).await;
        assert!(outcome.output.contains("http://me:xxxxx@127.0.0.1:1/"), "{outcome:?}");
        assert!(!outcome.output.contains("hunter"), "{outcome:?}");
    }
    for harmless in [
        "http://a.example:1/x?mail=a@b.example",
        "http://[::1]/users/@me",
        "http://me@a.example/",
        "a:1",
    ] {
        assert_eq!(redact_password(harmless), harmless);
    }
}

#[tokio::test]
async fn verifies_certificates_unless_skipped() {
    let address = crate::test_tls::serve("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok").await;
    let tls = |skip_verify, name: Option<&str>| TlsOptions {
        skip_verify,
        server_name: name.map(Into::into),
        agent: None,
    };
    let probe = |tls| HttpProbe { tls, ..probe(format!("https://{address}/")) };
    let expected = Outcome::passing(format!("HTTP GET https://{address}/: 200 OK Output: ok"));
    assert_eq!(run(&probe(tls(true, None))).await, expected);
    assert_eq!(run(&probe(tls(true, Some("other.example")))).await, expected);
    let rejected = run(&probe(tls(false, None))).await;
    assert_eq!(rejected.status, CheckStatus::Critical);
    assert!(rejected.output.starts_with(&format!("Get \"https://{address}/\": ")), "{rejected:?}");
    let invalid = run(&probe(tls(true, Some("no name")))).await;
    assert_eq!(invalid.status, CheckStatus::Critical);
}

#[tokio::test]
async fn tolerates_nonconforming_response_headers() {
    let many: String = (0..400).map(|n| format!("X-{n}: {n}\r\n")).collect();
    for headers in [
        "X-Long: one\r\n two\r\n\tthree\r\n",
        "Server : odd\r\n",
        "X-Two Words: no name\r\n",
        "X-Name: \u{e4}\r\n",
        &many,
    ] {
        let (address, server) = serve(vec![http_response("200 OK", headers, "ok")]).await;
        let outcome = run(&probe(format!("http://{address}/"))).await;
        assert_eq!(outcome.status, CheckStatus::Passing, "{headers:.30}: {outcome:?}");
        server.await.unwrap();
    }
}

#[tokio::test]
async fn spaces_and_quotes_in_urls_and_redirects_are_escaped() {
    let redirect = http_response("302 Found", "Location: /c d?e=\"f\"\r\n", "");
    let (address, server) = serve(vec![redirect, http_response("200 OK", "", "")]).await;
    let outcome = run(&probe(format!("http://{address}/a b"))).await;
    assert_eq!(outcome.output, format!("HTTP GET http://{address}/a b: 200 OK Output: "));
    let requests = server.await.unwrap();
    assert!(requests[0].starts_with("GET /a%20b HTTP/1.1\r\n"), "{requests:?}");
    assert!(requests[1].starts_with("GET /c%20d?e=%22f%22 HTTP/1.1\r\n"), "{requests:?}");
}

#[tokio::test]
async fn url_without_scheme_gets_hint() {
    let expected =
        "Get \"127.0.0.1:9/health\": the URL has no scheme; use http://127.0.0.1:9/health";
    assert_eq!(run(&probe("127.0.0.1:9/health".to_owned())).await, Outcome::critical(expected));
}

#[tokio::test]
async fn proxy_gets_absolute_url_or_connect() {
    let (address, server) = serve(vec![http_response("200 OK", "", "")]).await;
    let proxy_url = format!("http://me:secret@{address}");
    let proxies = Matcher::builder().http(proxy_url.clone()).https(proxy_url).build_lossy();
    let probe = probe("http://far.example:81/x".to_owned());
    let response = probe.send_with_redirects("GET", &proxies).await.unwrap();
    assert_eq!(response.status(), StatusCode::OK);
    let request = server.await.unwrap().remove(0);
    assert!(request.starts_with("GET http://far.example:81/x HTTP/1.1\r\n"), "{request}");
    assert!(request.contains("\r\nproxy-authorization: Basic "), "{request}");

    let (address, server) = serve(vec![http_response("403 Forbidden", "", "")]).await;
    let proxies = Matcher::builder().https(format!("http://{address}")).build_lossy();
    let probe = HttpProbe { url: "https://far.example/x".into(), ..probe };
    let rejected = probe.send_with_redirects("GET", &proxies).await.unwrap_err();
    assert!(rejected.starts_with(&format!("proxy {address}: ")), "{rejected}");
    let request = server.await.unwrap().remove(0);
    assert!(request.starts_with("CONNECT far.example:443 HTTP/1.1\r\n"), "{request}");
}

#[tokio::test]
async fn http2_authority_comes_from_host_header() {
    let (address, requested_uri) = crate::test_tls::serve_http2().await;
    let header = BTreeMap::from([("Host".to_owned(), vec!["virtual.example".to_owned()])]);
    let probe = HttpProbe {
        header: Secret::new(header),
        tls: TlsOptions { skip_verify: true, ..TlsOptions::default() },
        ..probe(format!("https://me:secret@{address}/x"))
    };
    let outcome = run(&probe).await;
    assert_eq!(outcome.status, CheckStatus::Passing, "{outcome:?}");
    assert_eq!(requested_uri.await.unwrap(), "https://virtual.example/x");
    let plain = HttpProbe { header: Secret::default(), ..probe };
    let (address, requested_uri) = crate::test_tls::serve_http2().await;
    run(&HttpProbe { url: format!("https://me:secret@{address}/").into(), ..plain }).await;
    assert_eq!(requested_uri.await.unwrap(), format!("https://{address}/"));
}
