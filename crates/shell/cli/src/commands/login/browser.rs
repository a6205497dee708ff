//! `consul login -type=oidc`: the user authenticates in a browser, and the OIDC provider redirects
//! it to a local callback listener.

use std::collections::BTreeMap;
use std::process::Stdio;

use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::client::Client;
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::report::{Failure, ResultExt};
use crate::subcommand::Invocation;

const CALLBACK_PATH: &str = "/oidc/callback";
/// Maximum size of a browser request, in bytes.
const MAX_REQUEST_BYTES: usize = 1 << 16;

pub(super) struct BrowserFlags {
    address: String,
}

impl Default for BrowserFlags {
    fn default() -> Self {
        Self { address: "localhost:8550".to_owned() }
    }
}

/// Query parameters of the callback URL.
type CallbackParams = BTreeMap<String, String>;

impl BrowserFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        let doc = "Local address on which to listen for the OIDC provider's callback. Used with \
             -type=oidc. Default: localhost:8550.";
        set.string(&mut self.address, "oidc-callback-listen-addr", doc);
    }

    /// Runs the browser login and returns the issued token.
    pub(super) async fn log_in(
        &self,
        call: &mut Invocation<'_>,
        client: &Client,
        method: &str,
        meta: &BTreeMap<String, String>,
    ) -> Result<Value, Failure> {
        let address = self.address.as_str();
        let listener =
            TcpListener::bind(address).await.context("Error listening for the OIDC callback")?;
        let port = listener.local_addr().context("Error listening for the OIDC callback")?.port();
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        // The nonce ensures that only this client can complete the login, even if others see the
        // URL.
        let nonce = format!("{:032x}", rand::random::<u128>());
        let auth_url_request = json!({
            "AuthMethod": method,
            "RedirectURI": format!("http://{host}:{port}{CALLBACK_PATH}"),
            "ClientNonce": nonce,
            "Meta": meta,
        });
        let auth_url_response =
            client.post("/v1/acl/oidc/auth-url").json(&auth_url_request).fetch::<Value>().await;
        let auth_url_response = auth_url_response.context("Error logging in")?;
        let url = auth_url_response["AuthURL"].as_str().unwrap_or_default();
        call.print_stderr("Complete the login via your OIDC provider. Launching browser to:");
        call.print_stderr(&format!("\n    {url}\n"));
        open_browser(url, call.environment);
        let mut callback =
            wait_for_callback(&listener).await.context("Error listening for the OIDC callback")?;
        if let Some(error) = callback.get("error") {
            let reason = callback.get("error_description").unwrap_or(error);
            return Err(Failure::new(format!(
                "Error logging in: the provider returned an error: {reason}"
            )));
        }
        let mut field = |name: &str| callback.remove(name).unwrap_or_default();
        let callback_request = json!({
            "AuthMethod": method,
            "State": field("state"),
            "Code": field("code"),
            "ClientNonce": nonce,
        });
        let token = client.post("/v1/acl/oidc/callback").json(&callback_request).fetch().await;
        token.context("Error logging in")
    }
}

/// Tries to open the URL in a browser. Failure is ignored, since the URL has been printed.
fn open_browser(url: &str, environment: &Environment) {
    let (program, display_vars): (_, &[_]) = if cfg!(target_os = "macos") {
        ("open", &["PATH"])
    } else {
        ("xdg-open", &["DISPLAY", "WAYLAND_DISPLAY"])
    };
    let has_browser = display_vars.iter().any(|name| environment.variable(name).is_some());
    if has_browser && url.starts_with("http") {
        let mut command = tokio::process::Command::new(program);
        command.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        drop(command.spawn());
    }
}

/// Waits for the OIDC provider's redirect. Idle connections and unrelated requests, such as a
/// favicon request, are ignored.
async fn wait_for_callback(listener: &TcpListener) -> std::io::Result<CallbackParams> {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let (stream, _) = accepted?;
                connections.spawn(serve(stream));
            }
            Some(Ok(Ok(Some(callback)))) = connections.join_next() => return Ok(callback),
        }
    }
}

async fn serve(mut stream: TcpStream) -> std::io::Result<Option<CallbackParams>> {
    let mut request = Vec::new();
    while !request.windows(4).any(|end| end == b"\r\n\r\n") && request.len() < MAX_REQUEST_BYTES {
        if stream.read_buf(&mut request).await? == 0 {
            return Ok(None);
        }
    }
    let request = String::from_utf8_lossy(&request);
    let callback = request.split(' ').nth(1).and_then(parse_callback);
    let (status, text) = match &callback {
        None => ("404 Not Found", "Not found."),
        Some(callback) if callback.contains_key("error") => {
            ("200 OK", "The provider rejected the login. See your terminal for details.")
        }
        Some(_) => ("200 OK", "You can close this page and return to your terminal."),
    };
    let length = text.len();
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(format!("{head}{text}").as_bytes()).await?;
    stream.shutdown().await?;
    Ok(callback)
}

/// Parses the callback parameters from a request target.
fn parse_callback(target: &str) -> Option<CallbackParams> {
    let query = target.strip_prefix(CALLBACK_PATH)?.strip_prefix('?')?;
    let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    Some(pairs.map(|(name, value)| (percent_decode(name), percent_decode(value))).collect())
}

fn percent_decode(text: &str) -> String {
    percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::{parse_callback, wait_for_callback};

    #[tokio::test]
    async fn ignores_unrelated_browser_requests() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let browser = async {
            let _idle = TcpStream::connect(address).await.unwrap();
            let mut statuses = Vec::new();
            for target in ["/favicon.ico", "/oidc/callback?code=c"] {
                let mut stream = TcpStream::connect(address).await.unwrap();
                let request = format!("GET {target} HTTP/1.1\r\nHost: localhost\r\n\r\n");
                stream.write_all(request.as_bytes()).await.unwrap();
                let mut callback = String::new();
                stream.read_to_string(&mut callback).await.unwrap();
                statuses.push(callback[9..12].to_owned());
            }
            statuses
        };
        let (callback, statuses) = tokio::join!(wait_for_callback(&listener), browser);
        assert_eq!(
            (&*callback.unwrap()["code"], statuses),
            ("c", vec!["404".into(), "200".into()])
        );
    }

    #[test]
    fn parses_params_only_on_callback_path() {
        let callback = parse_callback("/oidc/callback?state=a.b&code=4%2F0+x%").unwrap();
        assert_eq!((&*callback["state"], &*callback["code"]), ("a.b", "4/0 x%"));
        assert!(
            parse_callback("/favicon.ico").is_none() && parse_callback("/oidc/callback").is_none()
        );
    }
}
