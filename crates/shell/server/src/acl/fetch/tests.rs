//! Tests of the HTTP client against mock servers and proxies on the loopback address.

use std::sync::{Arc, Mutex};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use super::*;

/// A server that records request heads in lower case.
struct MockServer {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl MockServer {
    /// Starts a server that responds to each connection with the next entry of `heads` (status line
    /// and headers). The last entry is repeated indefinitely.
    async fn start(heads: &[&str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        let heads: Vec<String> = heads.iter().map(|head| (*head).to_owned()).collect();
        tokio::spawn(async move {
            for head in heads.iter().chain(heads.last().into_iter().cycle()) {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap());
                }
                seen.lock().unwrap().push(String::from_utf8_lossy(&request).to_lowercase());
                let response = format!("HTTP/1.1 {head}\r\ncontent-length: 0\r\n\r\n");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        Self { url, requests }
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }
}

fn authorized_request(url: &str) -> FetchRequest<'_> {
    FetchRequest {
        headers: vec![("Authorization".to_owned(), "s".to_owned())],
        ..FetchRequest::get(url, "")
    }
}

#[tokio::test]
async fn get_follows_redirects_and_drops_cross_origin_credentials() {
    let other = MockServer::start(&["200 OK"]).await;
    let cross_origin_redirect = format!("307 x\r\nlocation: {}/keys", other.url);
    let first = MockServer::start(&["301 x\r\nlocation: ../new", &cross_origin_redirect]).await;
    let url = format!("{}/a/b/old", first.url);
    assert_eq!(authorized_request(&url).send(RetryPolicy::Never).await.unwrap().status, 200);
    let (second, third) = (&first.requests()[1], &other.requests()[0]);
    assert!(second.starts_with("get /a/new ") && second.contains("authorization: s"), "{second}");
    assert!(third.starts_with("get /keys ") && !third.contains("authorization"), "{third}");
    assert!(third.contains("user-agent: proconsul/"), "{third}");
}

#[tokio::test]
async fn post_is_not_redirected_and_redirect_loops_end() {
    let mock = MockServer::start(&["307 x\r\nlocation: /"]).await;
    let post = FetchRequest { method: Method::POST, ..FetchRequest::get(&mock.url, "") };
    assert_eq!(post.send(RetryPolicy::Never).await.unwrap().status, 307);
    assert_eq!(mock.requests().len(), 1);
    let error = FetchRequest::get(&mock.url, "").send(RetryPolicy::Never).await.err();
    assert_eq!(error.as_deref(), Some("stopped after 10 redirects"));
}

#[test]
fn rejects_redirect_from_https_to_http() {
    let error = redirect::resolve("https://idp/keys", "http://u:p@idp/keys?s=1").unwrap_err();
    assert_eq!(error, "rejected the redirect to http://idp/keys: the target is not HTTPS");
    assert!(redirect::resolve("http://idp/keys", "file:///keys").is_err());
    assert!(!redirect::resolve("http://idp/keys", "https://idp/keys").unwrap().is_same_origin);
}

#[test]
fn reads_proxy_and_exceptions_from_environment() {
    let proxies = proxy::matcher(|name| match name {
        "https_proxy" => Some("http://127.0.0.1:1".to_owned()),
        "NO_PROXY" => Some(".internal".to_owned()),
        _ => None,
    });
    let is_proxied = |url| proxy::for_target(&Uri::from_static(url), &proxies).is_some();
    assert!(is_proxied("https://idp.example/"));
    for direct in ["http://idp.example/", "https://idp.internal/", "https://[::1]:8443/"] {
        assert!(!is_proxied(direct), "{direct}");
    }
}

#[tokio::test]
async fn proxy_receives_absolute_url_or_connect() {
    let target = MockServer::start(&["500 x"]).await;
    let mock = MockServer::start(&["200 OK", "403 Forbidden"]).await;
    let with_password = mock.url.replace("//", "//user:pw@");
    let proxies = proxy::matcher(|name| {
        (name != "NO_PROXY" && name != "no_proxy").then(|| with_password.clone())
    });
    let always = |uri: &Uri| proxies.intercept(uri);
    let plain = format!("{}/keys", target.url);
    assert_eq!(
        FetchRequest::get(&plain, "").send_with_redirects(&always).await.unwrap().status,
        200
    );
    let secure = plain.replace("http:", "https:");
    let error = authorized_request(&secure).send_with_redirects(&always).await.err().unwrap();
    assert!(error.starts_with("proxy: ") && !error.contains("pw"), "{error}");
    let requests = mock.requests();
    assert!(requests[0].starts_with(&format!("get {plain} ")), "{requests:?}");
    let connect = format!("connect {} ", target.url.trim_start_matches("http://"));
    assert!(requests[1].starts_with(&connect), "{requests:?}");
    assert!(requests.iter().all(|request| request.contains("proxy-authorization: basic ")));
    assert!(!requests[1].contains("\nauthorization") && target.requests().is_empty());
}

#[test]
fn retries_are_bounded_in_number_and_time() {
    let delay = |retry: RetryPolicy, retries, status: u16, after: Option<&'static str>| {
        let header =
            after.map(|after| (http::header::RETRY_AFTER, HeaderValue::from_static(after)));
        let (status, headers) = (status.try_into().unwrap(), header.into_iter().collect());
        let response = FetchResponse { status, headers, body: Bytes::new() };
        retry.delay(retries, Duration::ZERO, Some(&response)).map(|delay| delay.as_millis())
    };
    let backoff = [0, 1, 2].map(|retries| delay(RetryPolicy::Times(2), retries, 503, None));
    assert_eq!(backoff, [Some(500), Some(1_000), None]);
    assert_eq!(delay(RetryPolicy::Times(2), 0, 403, None), None);
    assert_eq!(delay(RetryPolicy::Never, 0, 503, Some("1")), None);
    assert_eq!(delay(RetryPolicy::OnRetryAfter, 0, 429, Some("2")), Some(2_000));
    assert_eq!(delay(RetryPolicy::OnRetryAfter, 0, 429, None), None);
    assert_eq!(delay(RetryPolicy::OnRetryAfter, 0, 429, Some("31")), None);
    assert_eq!(delay(RetryPolicy::Times(u32::MAX), 10, 503, Some("0")), None);
    assert!(RetryPolicy::Times(1).delay(0, Duration::ZERO, None).is_some());
    assert!(RetryPolicy::Times(1).delay(0, Duration::from_secs(30), None).is_none());
}
