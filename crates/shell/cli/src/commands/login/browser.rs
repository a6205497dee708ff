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
use crate::report::{Doing, Failure};
use crate::verb::Call;

const CALLBACK: &str = "/oidc/callback";
/// Maximum size of a browser request, in bytes.
const LONGEST: usize = 1 << 16;

pub(super) struct BrowserFlags {
    address: String,
}

impl Default for BrowserFlags {
    fn default() -> Self {
        Self { address: "localhost:8550".to_owned() }
    }
}

/// Query parameters of the callback URL.
type Fields = BTreeMap<String, String>;

impl BrowserFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        let doc = "With -type=oidc, the local address that receives the provider's redirect.";
        set.string(&mut self.address, "oidc-callback-listen-addr", doc);
    }

    /// Runs the browser login and returns the issued token.
    pub(super) async fn log_in(
        &self,
        call: &mut Call<'_>,
        client: &Client,
        method: &str,
        meta: &BTreeMap<String, String>,
    ) -> Result<Value, Failure> {
        let address = self.address.as_str();
        let listener = TcpListener::bind(address).await.doing("Error listening for the browser")?;
        let port = listener.local_addr().doing("Error listening for the browser")?.port();
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        // The nonce ensures that only this client can complete the login, even if others see the
        // URL.
        let nonce = format!("{:032x}", rand::random::<u128>());
        let begin = json!({
            "AuthMethod": method,
            "RedirectURI": format!("http://{host}:{port}{CALLBACK}"),
            "ClientNonce": nonce,
            "Meta": meta,
        });
        let begun = client.post("/v1/acl/oidc/auth-url").json(&begin).fetch::<Value>().await;
        let begun = begun.doing("Error logging in")?;
        let url = begun["AuthURL"].as_str().unwrap_or_default();
        call.say("Complete the login via your OIDC provider. Launching browser to:");
        call.say(&format!("\n    {url}\n"));
        open(url, call.environment);
        let mut answer = answer(&listener).await.doing("Error listening for the browser")?;
        if let Some(error) = answer.get("error") {
            let reason = answer.get("error_description").unwrap_or(error);
            return Err(Failure::new(format!(
                "Error logging in: the provider returned an error: {reason}"
            )));
        }
        let mut field = |name: &str| answer.remove(name).unwrap_or_default();
        let end = json!({
            "AuthMethod": method,
            "State": field("state"),
            "Code": field("code"),
            "ClientNonce": nonce,
        });
        let token = client.post("/v1/acl/oidc/callback").json(&end).fetch().await;
        token.doing("Error logging in")
    }
}

/// Tries to open the URL in a browser. Failure is ignored, since the URL has been printed.
fn open(url: &str, environment: &Environment) {
    let (program, signs): (_, &[_]) = match cfg!(target_os = "macos") {
        true => ("open", &["PATH"]),
        false => ("xdg-open", &["DISPLAY", "WAYLAND_DISPLAY"]),
    };
    let has_browser = signs.iter().any(|sign| environment.variable(sign).is_some());
    if has_browser && url.starts_with("http") {
        let mut command = tokio::process::Command::new(program);
        command.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        drop(command.spawn());
    }
}

/// Waits for the provider's redirect. Tolerates idle connections and unrelated requests, such as
/// for a favicon.
async fn answer(listener: &TcpListener) -> std::io::Result<Fields> {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let (stream, _) = accepted?;
                connections.spawn(serve(stream));
            }
            Some(Ok(Ok(Some(answer)))) = connections.join_next() => return Ok(answer),
        }
    }
}

async fn serve(mut stream: TcpStream) -> std::io::Result<Option<Fields>> {
    let mut request = Vec::new();
    while !request.windows(4).any(|end| end == b"\r\n\r\n") && request.len() < LONGEST {
        if stream.read_buf(&mut request).await? == 0 {
            return Ok(None);
        }
    }
    let request = String::from_utf8_lossy(&request);
    let answer = request.split(' ').nth(1).and_then(answer_in);
    let (status, text) = match &answer {
        None => ("404 Not Found", "Not found."),
        Some(answer) if answer.contains_key("error") => {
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
    Ok(answer)
}

/// Parses the callback parameters from a request target.
fn answer_in(target: &str) -> Option<Fields> {
    let query = target.strip_prefix(CALLBACK)?.strip_prefix('?')?;
    let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    Some(pairs.map(|(name, value)| (decoded(name), decoded(value))).collect())
}

fn decoded(text: &str) -> String {
    percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::{answer, answer_in};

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
                let mut answer = String::new();
                stream.read_to_string(&mut answer).await.unwrap();
                statuses.push(answer[9..12].to_owned());
            }
            statuses
        };
        let (answer, statuses) = tokio::join!(answer(&listener), browser);
        assert_eq!((&*answer.unwrap()["code"], statuses), ("c", vec!["404".into(), "200".into()]));
    }

    #[test]
    fn parses_params_only_on_callback_path() {
        let answer = answer_in("/oidc/callback?state=a.b&code=4%2F0+x%").unwrap();
        assert_eq!((&*answer["state"], &*answer["code"]), ("a.b", "4/0 x%"));
        assert!(answer_in("/favicon.ico").is_none() && answer_in("/oidc/callback").is_none());
    }
}
