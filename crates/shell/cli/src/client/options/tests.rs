//! Tests for the precedence of flags, environment variables and defaults.

use std::io::empty;
use std::path::PathBuf;

use super::{ClientError, ClientOptions};
use crate::client::flags::ClientFlags;
use crate::environment::Environment;
use crate::report::Console;

fn test_environment(variables: &[(&str, &str)]) -> Environment {
    let to_owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    Environment {
        list_interfaces: Vec::new,
        variables: variables.iter().map(to_owned).collect(),
        stdin: Box::new(empty()),
        console: Console::new(Box::new(std::io::sink()), Box::new(std::io::sink())),
        directory: PathBuf::new(),
    }
}

fn resolve(flags: &ClientFlags, variables: &[(&str, &str)]) -> Result<ClientOptions, ClientError> {
    ClientOptions::resolve(flags, &test_environment(variables))
}

fn resolved_base_url(flags: &ClientFlags, variables: &[(&str, &str)]) -> String {
    resolve(flags, variables).ok().unwrap().address.base_url()
}

/// Returns the token that the flags and variables resolve to.
fn token(flags: &ClientFlags, variables: &[(&str, &str)]) -> Option<String> {
    let token = resolve(flags, variables).ok().unwrap().token?;
    Some(token.to_str().unwrap().to_owned())
}

/// A temporary token file, removed on drop.
struct TokenFile(PathBuf);

impl TokenFile {
    fn new(name: &str, text: &str) -> Self {
        let path = std::env::temp_dir().join(format!("cli-{}-{name}", std::process::id()));
        std::fs::write(&path, text).unwrap();
        Self(path)
    }

    fn path(&self) -> &str {
        self.0.to_str().unwrap()
    }
}

impl Drop for TokenFile {
    fn drop(&mut self) {
        drop(std::fs::remove_file(&self.0));
    }
}

fn optional_flag_value(text: &str) -> Option<String> {
    Some(text.to_owned())
}

#[test]
fn non_empty_flag_overrides_env_var() {
    let variable = [("CONSUL_HTTP_ADDR", "variable:1")];
    let flag = ClientFlags { address: optional_flag_value("flag:2"), ..Default::default() };
    assert_eq!(resolved_base_url(&ClientFlags::default(), &[]), "http://127.0.0.1:8500");
    assert_eq!(resolved_base_url(&ClientFlags::default(), &variable), "http://variable:1");
    assert_eq!(resolved_base_url(&flag, &variable), "http://flag:2");
    let empty = ClientFlags { address: optional_flag_value(""), ..Default::default() };
    assert_eq!(resolved_base_url(&empty, &variable), "http://variable:1");
    assert_eq!(resolved_base_url(&empty, &[("CONSUL_HTTP_ADDR", "")]), "http://127.0.0.1:8500");
}

#[test]
fn ssl_env_var_upgrades_plain_addresses() {
    let ssl = ("CONSUL_HTTP_SSL", "true");
    assert_eq!(resolved_base_url(&ClientFlags::default(), &[ssl]), "https://127.0.0.1:8500");
    assert_eq!(
        resolved_base_url(&ClientFlags::default(), &[ssl, ("CONSUL_HTTP_ADDR", "http://x:1")]),
        "https://x:1"
    );
    let error = resolve(&ClientFlags::default(), &[("CONSUL_HTTP_SSL", "yes")]).err().unwrap();
    assert_eq!(
        error.to_string(),
        "the environment variable CONSUL_HTTP_SSL is \"yes\"; use true or false"
    );
}

#[test]
fn token_sources_follow_precedence() {
    let (flag_file, variable_file) =
        (TokenFile::new("f", " of-flag-file\n"), TokenFile::new("v", "of-variable-file"));
    let variables =
        [("CONSUL_HTTP_TOKEN", "of-variable"), ("CONSUL_HTTP_TOKEN_FILE", variable_file.path())];
    let both = ClientFlags {
        token: optional_flag_value("of-flag"),
        token_file: optional_flag_value(flag_file.path()),
        ..Default::default()
    };
    let only_token = ClientFlags { token_file: None, ..both.clone() };
    let none = ClientFlags::default();
    assert_eq!(token(&both, &variables), optional_flag_value("of-flag-file"));
    assert_eq!(token(&only_token, &variables), optional_flag_value("of-flag"));
    assert_eq!(token(&none, &variables), optional_flag_value("of-variable-file"));
    assert_eq!(token(&none, &variables[..1]), optional_flag_value("of-variable"));
    assert_eq!(token(&none, &[]), None);
}

#[test]
fn ignores_empty_token_file_and_fails_on_missing_one() {
    let empty = TokenFile::new("e", " \n");
    let flags = ClientFlags { token_file: optional_flag_value(empty.path()), ..Default::default() };
    assert_eq!(token(&flags, &[("CONSUL_HTTP_TOKEN", "t")]), optional_flag_value("t"));
    let flags = ClientFlags { token_file: optional_flag_value("/no/such"), ..Default::default() };
    assert_eq!(
        resolve(&flags, &[]).err().unwrap().to_string(),
        "Error loading token file /no/such : open /no/such: no such file or directory"
    );
}

#[test]
fn rejects_invalid_token_without_leaking_it() {
    let flags = ClientFlags { token: optional_flag_value("s3cret\nx"), ..Default::default() };
    let error = resolve(&flags, &[]).err().unwrap().to_string();
    assert!(!error.contains("s3cret"), "{error}");
}

#[test]
fn tenancy_and_datacenter_become_default_params() {
    let flags = ClientFlags {
        datacenter: optional_flag_value("dc2"),
        partition: optional_flag_value("p"),
        ..Default::default()
    };
    let variables = [("CONSUL_NAMESPACE", "n"), ("CONSUL_PARTITION", "other")];
    let defaults = resolve(&flags, &variables).ok().unwrap().default_params;
    let pairs: Vec<_> = defaults.iter().map(|(name, value)| (*name, value.as_str())).collect();
    assert_eq!(pairs, [("dc", "dc2"), ("ns", "n"), ("partition", "p")]);
}

#[test]
fn tls_flags_override_env_vars() {
    let flags = ClientFlags { ca_file: optional_flag_value("flag.pem"), ..Default::default() };
    let variables = [
        ("CONSUL_CACERT", "variable.pem"),
        ("CONSUL_CLIENT_CERT", "cert.pem"),
        ("CONSUL_CLIENT_KEY", "key.pem"),
        ("CONSUL_TLS_SERVER_NAME", "name"),
        ("CONSUL_HTTP_SSL_VERIFY", "false"),
    ];
    let tls = resolve(&flags, &variables).ok().unwrap().tls;
    assert_eq!(tls.ca_file, Some("flag.pem".into()));
    assert_eq!(tls.client_cert, Some("cert.pem".into()));
    assert_eq!(tls.client_key, Some("key.pem".into()));
    assert_eq!(tls.server_name, optional_flag_value("name"));
    assert!(tls.skip_verify);
    assert!(!resolve(&flags, &[]).ok().unwrap().tls.skip_verify);
}

#[test]
fn strips_port_from_tls_server_name() {
    for (input, name) in [
        ("localhost:8501", "localhost"),
        ("server.dc1.consul", "server.dc1.consul"),
        ("[::1]:8501", "::1"),
        ("::1", "::1"),
    ] {
        assert_eq!(super::strip_port(input), name);
    }
}
