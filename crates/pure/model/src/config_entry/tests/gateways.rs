//! Tests for gateway, route and certificate entries.

use serde_json::{Value, json};

use super::{decode_hcl, routing::to_json, validation_error};

const INGRESS_GATEWAY: &str = r#"
Kind = "ingress-gateway"
Name = "us-east-ingress"
TLS { Enabled = true TLSMinVersion = "TLSv1_2" }
Defaults { MaxConnections = 100 PassiveHealthCheck { Interval = "2s" MaxFailures = 10 } }
Listeners = [
  { Port = 3456 Services = [{ Name = "db" }] },
  {
    port = 8080
    protocol = "HTTP"
    tls { sds { cluster_name = "sds" cert_resource = "all" } }
    services = [
      { name = "web" hosts = ["web.example.com", "*.example.org"] request_headers { set { x-gateway = "1" } }
        max_connections = 5 tls { sds { cert_resource = "web" } } },
      { name = "*" }
    ]
  }
]
"#;

const TERMINATING_GATEWAY: &str = r#"
Kind = "terminating-gateway"
Name = "us-west-gateway"
Services = [
  { Name = "billing" CAFile = "/etc/ca.pem" CertFile = "/etc/cert.pem" KeyFile = "/etc/key.pem" SNI = "billing.example.com" },
  { name = "*" ca_file = "/etc/common-ca.pem" disable_auto_host_rewrite = true }
]
"#;

const API_GATEWAY: &str = r#"
Kind = "api-gateway"
Name = "my-gateway"
Listeners = [
  { Name = "http-main" Port = 8443 Protocol = "HTTP" Hostname = "*.example.com"
    TLS = { MinVersion = "TLSv1_2" Certificates = [{ Name = "my-certificate" }] } },
  { Name = "tcp" Port = 9000 Protocol = "tcp" }
]
"#;

const HTTP_ROUTE: &str = r#"
Kind = "http-route"
Name = "my-route"
Hostnames = ["example.com"]
Parents = [{ SectionName = "http-main" Name = "my-gateway" Kind = "api-gateway" }]
Rules = [
  {
    Matches = [
      { Method = "get" Path = { Match = "exact" Value = "/v1" } Headers = [{ Match = "present" Name = "x-a" }]
        Query = [{ Match = "regex" Name = "q" Value = "a.*" }] },
      {}
    ]
    Filters = {
      Headers = [{ Add = { x-a = "1" } Remove = ["x-b"] }]
      URLRewrite = { Path = "/v2" }
      RetryFilter = { NumRetries = 2 RetryOnStatusCodes = [500] }
      TimeoutFilter = { RequestTimeout = "5s" }
    }
    Services = [{ Name = "web" Weight = 3 }, { Name = "canary" }]
  }
]
"#;

const TCP_ROUTE: &str = r#"
kind = "tcp-route"
name = "my-tcp-route"
parents = [{ name = "my-gateway" section_name = "tcp" }]
services = [{ name = "db" }]
"#;

const INLINE_CERTIFICATE: &str = r#"
Kind = "inline-certificate"
Name = "my-certificate"
Certificate = <<EOF
-----BEGIN CERTIFICATE-----
MIIBszCCAVmgAwIBAgIUZ2F0ZXdheQ==
-----END CERTIFICATE-----
EOF
PrivateKey = <<EOF
-----BEGIN EC PRIVATE KEY-----
bm90IGEgcmVhbCBrZXk=
-----END EC PRIVATE KEY-----
EOF
"#;

const FILE_CERTIFICATE: &str = r#"
Kind = "file-system-certificate"
Name = "my-files"
Certificate = "/etc/gateway/cert.pem"
PrivateKey = "/etc/gateway/key.pem"
"#;

pub(super) const ALL: [&str; 7] = [
    INGRESS_GATEWAY,
    TERMINATING_GATEWAY,
    API_GATEWAY,
    HTTP_ROUTE,
    TCP_ROUTE,
    INLINE_CERTIFICATE,
    FILE_CERTIFICATE,
];

#[test]
fn gateways_serialize_with_consul_keys_and_defaults() {
    let ingress = to_json(INGRESS_GATEWAY);
    assert_eq!(ingress["TLS"], json!({"Enabled": true, "TLSMinVersion": "TLSv1_2"}));
    assert_eq!(ingress["Defaults"]["MaxPendingRequests"], 0);
    assert_eq!(
        ingress["Listeners"][0],
        json!({"Port": 3456, "Protocol": "tcp", "Services": [{"Name": "db", "Hosts": null}]})
    );
    assert_eq!(ingress["Listeners"][1]["Protocol"], "http");
    assert_eq!(
        to_json(TERMINATING_GATEWAY)["Services"],
        json!([
            {"Name": "billing", "CAFile": "/etc/ca.pem", "CertFile": "/etc/cert.pem",
                "KeyFile": "/etc/key.pem", "SNI": "billing.example.com"},
            {"Name": "*", "CAFile": "/etc/common-ca.pem", "DisableAutoHostRewrite": true},
        ])
    );
    let api = to_json(API_GATEWAY);
    assert_eq!(api["Status"], json!({"Conditions": null}));
    let certificate =
        json!({"Kind": "inline-certificate", "Name": "my-certificate", "SectionName": ""});
    assert_eq!(
        api["Listeners"][0],
        json!({"Name": "http-main", "Hostname": "*.example.com", "Port": 8443, "Protocol": "http",
            "TLS": {"Certificates": [certificate], "MaxVersion": "", "MinVersion": "TLSv1_2",
                "CipherSuites": null}})
    );
}

#[test]
fn routes_serialize_with_consul_keys_and_defaults() {
    let route = to_json(HTTP_ROUTE);
    let rule = &route["Rules"][0];
    assert_eq!(rule["Matches"][0]["Method"], "GET");
    assert_eq!(
        rule["Matches"][1],
        json!({"Headers": null, "Method": "", "Path": {"Match": "prefix", "Value": "/"}, "Query": null})
    );
    assert_eq!(
        rule["Filters"],
        json!({"Headers": [{"Add": {"x-a": "1"}, "Remove": ["x-b"], "Set": null}],
            "URLRewrite": {"Path": "/v2"},
            "RetryFilter": {"NumRetries": 2, "RetryOn": null, "RetryOnStatusCodes": [500],
                "RetryOnConnectFailure": false},
            "TimeoutFilter": {"RequestTimeout": 5_000_000_000_i64, "IdleTimeout": 0}, "JWT": null})
    );
    let weights = rule["Services"].as_array().unwrap().iter().map(|service| &service["Weight"]);
    assert_eq!(weights.collect::<Vec<_>>(), [3, 1]);
    assert_eq!(
        to_json(TCP_ROUTE),
        json!({"Kind": "tcp-route", "Name": "my-tcp-route",
            "Parents": [{"Kind": "api-gateway", "Name": "my-gateway", "SectionName": "tcp"}],
            "Services": [{"Name": "db"}], "Status": {"Conditions": null}})
    );
}

#[test]
fn path_without_a_match_type_is_a_prefix() {
    let route = |value: &str| {
        let rule = json!({"Matches": [{"Path": {"Value": value}}]});
        json!({"Kind": "http-route", "Name": "x", "Rules": [rule]})
    };
    let stored = json!(super::valid_entry(route("/public")));
    let expected = json!({"Match": "prefix", "Value": "/public"});
    assert_eq!(stored["Rules"][0]["Matches"][0]["Path"], expected);
    assert!(validation_error(route("public")).contains("doesn't start with '/'"));
}

#[test]
fn private_key_is_serialized_but_redacted_in_debug() {
    let entry = decode_hcl(INLINE_CERTIFICATE).unwrap();
    let key = "bm90IGEgcmVhbCBrZXk=";
    assert!(to_json(INLINE_CERTIFICATE)["PrivateKey"].as_str().unwrap().contains(key));
    assert!(!format!("{entry:?}").contains(key));
    let error =
        validation_error(json!({"Kind": "inline-certificate", "Name": "x", "PrivateKey": key}));
    assert_eq!(error, "failed to parse private key PEM");
    let key = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----";
    let error =
        validation_error(json!({"Kind": "inline-certificate", "Name": "x", "PrivateKey": key}));
    assert_eq!(error, "failed to parse certificate PEM");
}

#[test]
fn ingress_gateway_errors_match_consul() {
    let error = |tls: Value, listeners: Value| {
        validation_error(
            json!({"Kind": "ingress-gateway", "Name": "x", "TLS": tls, "Listeners": listeners}),
        )
    };
    let service = |protocol: &str, service: Value| {
        error(json!({}), json!([{"Port": 80, "Protocol": protocol, "Services": [service]}]))
    };
    let web = json!([{"Name": "web"}]);
    for (error, text) in [
        (
            error(json!({}), json!([{"Port": 1, "Services": web}, {"Port": 1, "Services": web}])),
            "port 1 declared on two listeners",
        ),
        (error(json!({}), json!([{"Port": 1}])), "No service declared for listener with port 1"),
        (
            service("udp", json!({"Name": "web"})),
            "protocol must be 'tcp', 'http', 'http2', or 'grpc'. 'udp' is an unsupported protocol",
        ),
        (
            service("tcp", json!({"Name": "*"})),
            "Wildcard service name is only valid for protocol = 'http' (listener on port 80)",
        ),
        (
            service("http", json!({"Name": "*", "Hosts": ["a"]})),
            "Associating hosts to a wildcard service is not supported (listener on port 80)",
        ),
        (
            service("http", json!({"Name": "web", "Hosts": ["a.*.b"]})),
            "Host \"a.*.b\" is not valid, a wildcard specifier is only allowed as the leftmost label",
        ),
        (
            service("tcp", json!({"Name": "web", "RequestHeaders": {"Remove": ["x"]}})),
            "request headers only valid for http, http2 and grpc protocols (service \"web\" on listener on port 80)",
        ),
        (
            error(json!({"SDS": {"ClusterName": "sds"}}), json!([{"Port": 80, "Services": web}])),
            "TLS.SDS.CertResource is required if ClusterName is set for gateway (listener on port 80)",
        ),
    ] {
        assert_eq!(error, text);
    }
}

#[test]
fn other_gateway_and_route_errors_match_consul() {
    let listener = |listener: Value| {
        validation_error(json!({"Kind": "api-gateway", "Name": "x", "Listeners": [listener]}))
    };
    let terminating = |services: Value| {
        validation_error(json!({"Kind": "terminating-gateway", "Name": "x", "Services": services}))
    };
    let http =
        |rule: Value| validation_error(json!({"Kind": "http-route", "Name": "x", "Rules": [rule]}));
    let tcp = |key: &str, value: Value| {
        validation_error(json!({"Kind": "tcp-route", "Name": "x", key: value}))
    };
    for (error, text) in [
        (
            validation_error(json!({"Kind": "api-gateway", "Name": "x"})),
            "api gateway must have at least one listener",
        ),
        (
            listener(json!({"Name": "Main"})),
            "listener name \"Main\" is invalid, must be at least 1 character and contain only letters, numbers, \
             or dashes",
        ),
        (
            listener(json!({"Name": "a", "Port": 1, "Protocol": "udp"})),
            "unsupported listener protocol \"udp\", must be one of 'tcp', or 'http'",
        ),
        (
            listener(json!({"Name": "a", "Protocol": "tcp"})),
            "listener port 0 not in the range 1-65535",
        ),
        (
            terminating(json!([{"Name": "a", "CertFile": "x"}])),
            "Service \"a\" must have a CertFile, CAFile, and KeyFile specified for TLS origination",
        ),
        (
            terminating(json!([{"Name": "a"}, {"Name": "a"}])),
            "Service \"a\" was specified more than once within a namespace",
        ),
        (
            http(json!({"Matches": [{"Path": {"Match": "prefix", "Value": "a"}}]})),
            "Rule[0], Match[0], Path, prefix type match doesn't start with '/': \"a\"",
        ),
        (tcp("Services", json!([{}, {}])), "tcp-route currently only supports one service"),
        (tcp("Parents", json!([{"Name": "a"}, {"Name": "a"}])), "route parents must be unique"),
    ] {
        assert_eq!(error, text);
    }
}
