//! Tests the HTTPS API through the CLI and `curl`, with operator-provided certificates generated on
//! the fly.

use std::io::{BufRead, BufReader, Read};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Command, Output, Stdio};

use product_tests::agent::{self, Agent, AgentSpec};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use product_tests::{curl, ports};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::consul_binary;

/// `curl`'s exit code for a certificate from an untrusted CA.
const CURL_UNTRUSTED_CERT: i32 = 60;

/// A test CA whose certificate is written to `NAME-ca.pem`.
struct TestCa {
    name: &'static str,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl TestCa {
    fn new(scratch: &Scratch, name: &'static str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let issuer = CertifiedIssuer::self_signed(
            params,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        )
        .unwrap();
        scratch.write(&format!("{name}-ca.pem"), &issuer.pem()).unwrap();
        Self { name, issuer }
    }

    /// Issues a certificate and writes it and its key to `FILE.pem` and `FILE-key.pem`.
    fn issue(&self, scratch: &Scratch, file: &str, has_expired: bool) {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let names = ["localhost", "127.0.0.1"].map(str::to_owned);
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(DnType::CommonName, format!("{} {file}", self.name));
        if has_expired {
            params.not_after = rcgen::date_time_ymd(2020, 1, 1);
        }
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        scratch.write(&format!("{file}.pem"), &certificate.pem()).unwrap();
        scratch.write(&format!("{file}-key.pem"), &key.serialize_pem()).unwrap();
    }
}

/// Returns an agent spec with HTTPS enabled, together with the HTTPS port. `https` holds additional
/// settings for the `tls.https` block.
fn https_agent_spec(node: &str, https: &str) -> (AgentSpec, u16) {
    let port = ports::free_port();
    let mut spec = AgentSpec::new(&consul_binary(), node, "dc1");
    spec.extra_hcl = format!(
        "ports {{ https = {port} }}
         limits {{ https_handshake_timeout = \"10s\" }}
         tls {{ https {{ cert_file = \"server.pem\" key_file = \"server-key.pem\" {https} }} }}"
    );
    (spec, port)
}

/// Runs `consul ARGS` over HTTPS.
fn cli_over_https(scratch: &Scratch, port: u16, args: &[&str]) -> Output {
    let mut command = agent::consul_command(&consul_binary());
    command.args(args).env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{port}"));
    command.env("CONSUL_HTTP_SSL", "true").current_dir(scratch.dir()).stdin(Stdio::null());
    command.output().unwrap()
}

/// Builds a curl command that requests `path`, relative to `/v1`, over HTTPS.
fn curl_command(dir: &Path, port: u16, path: &str, args: &[&str]) -> Command {
    let mut command = Command::new("curl");
    command.args(["--silent", "--show-error", "--max-time", "600"]).args(args);
    command.arg(format!("https://localhost:{port}/v1/{path}"));
    command.current_dir(dir).stdin(Stdio::null()).stdout(Stdio::piped());
    command
}

fn curl_exit_code(scratch: &Scratch, port: u16, args: &[&str]) -> Option<i32> {
    curl_command(scratch.dir(), port, "status/leader", args).output().unwrap().status.code()
}

fn successful_stdout(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
fn serves_https_to_clients_that_trust_the_ca() {
    curl::require().unwrap();
    let scratch = Scratch::new("https").unwrap();
    let operator = TestCa::new(&scratch, "operator");
    TestCa::new(&scratch, "other");
    operator.issue(&scratch, "server", false);
    let (spec, port) = https_agent_spec("secure", "");
    let agent = Agent::start(&scratch, spec).unwrap();

    let put = ["kv", "put", "-ca-file=operator-ca.pem", "greeting", "hello"];
    successful_stdout(&cli_over_https(&scratch, port, &put));
    let get = ["kv", "get", "-ca-file=operator-ca.pem", "greeting"];
    assert_eq!(successful_stdout(&cli_over_https(&scratch, port, &get)), "hello");
    assert_eq!(successful_stdout(&agent.cli(&["kv", "get", "greeting"]).unwrap()), "hello");
    let get = ["kv", "get", "-ca-file=other-ca.pem", "greeting"];
    let rejected = cli_over_https(&scratch, port, &get);
    assert!(String::from_utf8_lossy(&rejected.stderr).contains("certificate"), "{rejected:?}");
    assert!(!rejected.status.success());

    for (option, version) in [("--http1.1", "1.1"), ("--http2", "2")] {
        let args = ["--cacert", "operator-ca.pem", option, "--write-out", " %{http_version}"];
        let response =
            curl_command(scratch.dir(), port, "kv/greeting?raw", &args).output().unwrap();
        assert_eq!(successful_stdout(&response), format!("hello {version}"));
    }
    assert_eq!(
        curl_exit_code(&scratch, port, &["--cacert", "other-ca.pem"]),
        Some(CURL_UNTRUSTED_CERT)
    );

    // A connection that never starts a handshake is closed.
    let mut idle_connection = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    idle_connection.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    assert_eq!(idle_connection.read(&mut [0; 16]).unwrap(), 0);
}

#[test]
fn verify_incoming_requires_client_certificate() {
    curl::require().unwrap();
    let scratch = Scratch::new("mutual").unwrap();
    let operator = TestCa::new(&scratch, "operator");
    let other = TestCa::new(&scratch, "other");
    operator.issue(&scratch, "server", false);
    operator.issue(&scratch, "client", false);
    operator.issue(&scratch, "late", true);
    other.issue(&scratch, "stranger", false);
    let (mut spec, port) =
        https_agent_spec("mutual", "ca_file = \"operator-ca.pem\" verify_incoming = true");
    spec.extra_hcl.push_str(
        "\ntls { grpc { ca_file = \"operator-ca.pem\" cert_file = \"server.pem\"
         key_file = \"server-key.pem\" verify_incoming = true } }",
    );
    let grpc_tls = spec.grpc_tls_port;
    let agent = Agent::start(&scratch, spec).unwrap();
    successful_stdout(&agent.cli(&["kv", "put", "greeting", "hello"]).unwrap());

    let get = |certificate: Option<&str>| {
        let mut args =
            vec!["kv".to_owned(), "get".to_owned(), "-ca-file=operator-ca.pem".to_owned()];
        if let Some(name) = certificate {
            args.push(format!("-client-cert={name}.pem"));
            args.push(format!("-client-key={name}-key.pem"));
        }
        args.push("greeting".to_owned());
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        cli_over_https(&scratch, port, &args)
    };
    assert_eq!(successful_stdout(&get(Some("client"))), "hello");
    for client_cert in [None, Some("stranger"), Some("late")] {
        assert!(!get(client_cert).status.success(), "{client_cert:?} was accepted");
    }
    let ca_only = ["--cacert", "operator-ca.pem"];
    let with_client_cert =
        [&ca_only[..], &["--cert", "client.pem", "--key", "client-key.pem"]].concat();
    for port in [port, grpc_tls] {
        assert_eq!(curl_exit_code(&scratch, port, &with_client_cert), Some(0), "{port}");
        let code = curl_exit_code(&scratch, port, &ca_only);
        assert!(
            code.is_some_and(|code| code != 0 && code != CURL_UNTRUSTED_CERT),
            "{port}: {code:?}"
        );
    }
}

#[test]
fn reload_rotates_certificates_without_dropping_connections() {
    curl::require().unwrap();
    let scratch = Scratch::new("renewal").unwrap();
    let authorities = ["first", "second", "third"].map(|name| TestCa::new(&scratch, name));
    authorities[0].issue(&scratch, "server", false);
    let (spec, port) = https_agent_spec("renewal", "");
    let agent = Agent::start(&scratch, spec).unwrap();
    let curl_with_ca =
        |name: &str| curl_exit_code(&scratch, port, &["--cacert", &format!("{name}-ca.pem")]);
    assert_eq!(curl_with_ca("first"), Some(0));

    let index = agent.request("GET", "/v1/kv/a", "").unwrap();
    let index = index.header("X-Consul-Index").unwrap();
    let blocking_path = format!("kv/a?raw&wait=9m&index={index}");
    let mut blocking_query =
        curl_command(scratch.dir(), port, &blocking_path, &["--cacert", "first-ca.pem", "-v"])
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
    // Wait until the blocking query has connected with the first certificate.
    let output = blocking_query.stderr.take().unwrap();
    let mut output = BufReader::new(output).lines().map_while(Result::ok);
    assert!(output.any(|line| line.contains("GET")), "the request was never sent");

    authorities[1].issue(&scratch, "server", false);
    successful_stdout(&agent.cli(&["reload"]).unwrap());
    assert_eq!(
        (curl_with_ca("first"), curl_with_ca("second")),
        (Some(CURL_UNTRUSTED_CERT), Some(0))
    );

    // A reload with an invalid key pair fails, and the previous certificate stays in use.
    scratch.write("server-key.pem", "no key").unwrap();
    let rejected = agent.cli(&["reload"]).unwrap();
    assert!(String::from_utf8_lossy(&rejected.stderr).contains("server-key.pem"), "{rejected:?}");
    assert_eq!(curl_with_ca("second"), Some(0));

    authorities[2].issue(&scratch, "server", false);
    agent.process.send_signal("HUP").unwrap();
    poll::until(WAIT_TIMEOUT, || {
        if curl_with_ca("third") == Some(0) {
            Ok(())
        } else {
            Err("the new certificate is not in use yet")
        }
    })
    .unwrap();
    successful_stdout(&agent.cli(&["kv", "put", "a", "still here"]).unwrap());
    assert_eq!(successful_stdout(&blocking_query.wait_with_output().unwrap()), "still here");
    drop(output);
}

#[test]
fn reports_unusable_certificate_files_in_one_line() {
    let scratch = Scratch::new("tls-files").unwrap();
    let operator = TestCa::new(&scratch, "operator");
    let issue_pair = |file: &str| operator.issue(&scratch, file, false);
    let rejected = |node: &str| {
        let mut agent = Agent::launch(&scratch, https_agent_spec(node, "").0).unwrap();
        let status = agent.process.wait(WAIT_TIMEOUT).unwrap_or_else(|error| panic!("{error}"));
        assert!(!status.success());
        agent.process.log()
    };
    let line = "==> Error starting agent: tls.https.";
    let output = rejected("missing");
    let missing = format!("{line}cert_file: server.pem: cannot be read: No such file");
    assert!(output.lines().any(|output| output.starts_with(&missing)), "{output}");

    issue_pair("server");
    issue_pair("another");
    std::fs::copy(scratch.path("another-key.pem"), scratch.path("server-key.pem")).unwrap();
    let output = rejected("mismatch");
    let mismatch = format!(
        "{line}key_file: server-key.pem: the private key does not match the certificate in server.pem"
    );
    assert!(output.lines().any(|output| output == mismatch), "{output}");

    operator.issue(&scratch, "server", true);
    let agent = Agent::start(&scratch, https_agent_spec("expired", "").0).unwrap();
    let expired =
        "tls.https.cert_file: server.pem: the certificate expired on 2020-01-01T00:00:00Z";
    assert!(agent.process.log().contains(expired), "{}", agent.process.log());
}

#[test]
fn falls_back_to_cluster_certificate_with_warning() {
    curl::require().unwrap();
    let scratch = Scratch::new("own-certificate").unwrap();
    let mut spec = AgentSpec::new(&consul_binary(), "own", "dc1");
    let port = ports::free_port();
    spec.extra_hcl = format!("ports {{ https = {port} }}");
    let agent = Agent::start(&scratch, spec).unwrap();
    let log = agent.process.log();
    assert!(log.contains("the HTTPS API is using the cluster's internal certificate"), "{log}");
    poll::until(WAIT_TIMEOUT, || match curl_exit_code(&scratch, port, &["--insecure"]) {
        Some(0) => Ok(()),
        code => Err(code),
    })
    .unwrap();
    assert_eq!(curl_exit_code(&scratch, port, &[]), Some(CURL_UNTRUSTED_CERT));
}

#[test]
fn accepts_unescaped_quotes_in_url_over_http1_and_http2() {
    let scratch = Scratch::new("https-quotes").unwrap();
    let authority = TestCa::new(&scratch, "own");
    authority.issue(&scratch, "server", false);
    let (spec, port) = https_agent_spec("quotes", "");
    let agent = Agent::start(&scratch, spec).unwrap();
    agent.request_json("PUT", "/v1/agent/service/register", r#"{"Name": "web"}"#).unwrap();
    for http_version in ["--http1.1", "--http2"] {
        let path = "agent/services?filter=Service==\"web\"";
        let args = ["--cacert", "own-ca.pem", http_version];
        let output = curl_command(scratch.dir(), port, path, &args).output().unwrap();
        let body = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && body.contains("\"Service\":\"web\""), "{output:?}");
    }
}
