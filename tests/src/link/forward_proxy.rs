//! Starts the harness's HTTP proxy, Squid or tinyproxy, each with a password and an idle timeout.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use crate::hosts::{Host, TIMEOUT};
use crate::outbound::{HttpProxy, PASSWORD};
use crate::{poll, prerequisite, programs};

const PORT: u16 = 3128;
const IDLE_SECONDS: u64 = 60;
const BUFFER_BYTES: usize = 4 << 20;
const SQUID_AUTHENTICATOR: &str = "/usr/lib/squid/basic_ncsa_auth";

/// Installs Squid and tinyproxy if they are missing and this is root on Debian.
pub fn prepare() -> Result<(), String> {
    let is_installed =
        || Path::new(SQUID_AUTHENTICATOR).is_file() && programs::is_installed("tinyproxy");
    if !is_installed() {
        programs::install_as_root(&["squid", "tinyproxy-bin"])?;
    }
    let missing = "the link tests need two proxies: on Debian, apt-get install squid tinyproxy-bin";
    is_installed().then_some(()).ok_or_else(|| missing.to_owned())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForwardProxy {
    /// An [`HttpProxy`] that reads far ahead of its receiver.
    Buffering,
    /// The same, which also takes 5 s for each `CONNECT`.
    Slow,
    Squid,
    Tinyproxy,
}

impl ForwardProxy {
    /// Starts a proxy that allows `CONNECT` to `target`, and returns its URL.
    pub fn start(self, host: &Host, target: SocketAddr) -> String {
        match self {
            Self::Buffering | Self::Slow => {
                let proxy = HttpProxy::start(host, PORT, &target.to_string());
                proxy.set_backends(vec![target]);
                proxy.set_buffer(BUFFER_BYTES);
                if self == Self::Slow {
                    proxy.set_delay(Duration::from_secs(5));
                }
                proxy.set_idle_timeout(Some(Duration::from_secs(IDLE_SECONDS)));
            }
            Self::Squid => start_squid(host, target.port()),
            Self::Tinyproxy => start_tinyproxy(host, target.port()),
        }
        let outcome = poll::until(TIMEOUT, || host.connect(host.address, PORT));
        assert!(outcome.is_ok(), "{self:?} does not listen:\n{}", host.log());
        format!("http://user:{PASSWORD}@{}:{PORT}", host.address)
    }
}

fn start_squid(host: &Host, target_port: u16) {
    prerequisite::program("squid");
    let hash = host.ok(&format!("openssl passwd -apr1 {PASSWORD}"));
    let users = host.write("squid.users", &format!("user:{hash}"));
    let settings = format!(
        "http_port {}:{PORT}
auth_param basic program {SQUID_AUTHENTICATOR} {}
acl users proxy_auth REQUIRED
acl target port {target_port}
http_access allow CONNECT target users
read_timeout {IDLE_SECONDS} seconds
visible_hostname proxy
dns_nameservers 127.0.0.1
pinger_enable off
pid_filename none
access_log none
cache_log /dev/null
max_filedescriptors 1024
",
        host.address,
        users.display()
    );
    host.write("squid.conf", &settings);
    // Squid's shared memory has fixed names, and outlives a killed process.
    host.ok("mount -t tmpfs squid /dev/shm");
    // As root, Squid would switch to a user that the test's namespace does not have.
    host.start(r#"unshare --map-user=1 --map-group=1 squid -N -d 1 -f "$HOME/squid.conf""#);
}

fn start_tinyproxy(host: &Host, target_port: u16) {
    prerequisite::program("tinyproxy");
    let settings = format!(
        "Listen {}\nPort {PORT}\nBasicAuth user {PASSWORD}\nConnectPort {target_port}\n\
         Timeout {IDLE_SECONDS}\nLogLevel Warning\n",
        host.address
    );
    host.write("tinyproxy.conf", &settings);
    host.start("tinyproxy -d -c tinyproxy.conf");
}
