//! Tests of address templates taken from publicly available configurations.

use proptest::prelude::*;

use super::*;
use crate::interface::tests::parse_interfaces;

const CLOUD_HOST_INTERFACES: &str = "
    lo      127.0.0.1/8
    lo      ::1/128
    eth0    203.0.114.7/24   default
    eth0    fe80::1/64       default
    eth1    10.9.0.1/16
    eth2    192.168.7.2/24   down
    docker0 172.17.0.1/16
    wg0     100.64.3.1/32
";

fn expand_on_host(template: &str) -> Result<String, String> {
    expand(template, &parse_interfaces(CLOUD_HOST_INTERFACES)).map_err(|error| error.to_string())
}

fn assert_expansions(cases: &[(&str, &str)]) {
    for (template, expected) in cases {
        assert_eq!(expand_on_host(template).as_deref(), Ok(*expected), "{template}");
    }
}

#[test]
fn expands_single_function_templates() {
    assert_expansions(&[
        ("10.0.0.1", "10.0.0.1"),
        ("{{ GetPrivateIP }}", "10.9.0.1"),
        ("{{GetPublicIP}}", "203.0.114.7"),
        ("{{ GetInterfaceIP \"eth1\" }}", "10.9.0.1"),
        ("{{ GetInterfaceIP `docker0` }}", "172.17.0.1"),
        ("{{ GetInterfaceIP \"lo\" }}", ""),
        ("{{ GetInterfaceIPs \"lo\" }}", "127.0.0.1 ::1"),
        ("{{ GetPrivateIPs }}", "10.9.0.1 172.17.0.1 192.168.7.2 100.64.3.1"),
        ("127.0.0.1 {{- GetInterfaceIP \"none\" -}} ::1", "127.0.0.1::1"),
        ("127.0.0.1 {{ GetPrivateIP }}", "127.0.0.1 10.9.0.1"),
    ]);
}

#[test]
fn filters_sorts_and_joins_interfaces() {
    assert_expansions(&[
        (
            "{{ GetPrivateInterfaces | include \"network\" \"10.0.0.0/8\" | attr \"address\" }}",
            "10.9.0.1",
        ),
        (
            "{{ GetPrivateInterfaces | exclude \"name\" \"docker.*\" | join \"address\" \" \" }} {{ GetAllInterfaces | include \"flags\" \"loopback\" | join \"address\" \" \" }}",
            "10.9.0.1 100.64.3.1 127.0.0.1 ::1",
        ),
        (
            "{{ GetAllInterfaces | include \"name\" \"^eth\\d$\" | exclude \"type\" \"IPv6\" | sort \"-name\" | join \"name\" \",\" }}",
            "eth2,eth1,eth0",
        ),
        (
            "{{ GetAllInterfaces | include \"flags\" \"forwardable|up\" | exclude \"flag\" \"loopback\" | exclude \"type\" \"ipv6\" | sort \"default,size,address\" | limit 2 | join \"address\" \" \" }}",
            "203.0.114.7 10.9.0.1",
        ),
        ("{{ GetAllInterfaces | include \"rfc\" \"6598\" | attr \"string\" }}", "100.64.3.1"),
        (
            "{{ GetAllInterfaces | include \"size\" \"24\" | include \"flags\" \"down\" | attr \"name\" }}",
            "eth2",
        ),
        ("{{ GetAllInterfaces | unique \"name\" | offset -2 | attr \"name\" }}", "docker0"),
        (
            "{{ GetDefaultInterfaces | include \"type\" \"IPv4\" | attr \"address\" }}",
            "203.0.114.7",
        ),
        ("{{ attr \"address\" (GetPrivateInterfaces | limit 1) }}", "10.9.0.1"),
        ("{{ . | include \"address\" \"^10\\.\" | attr \"address\" }}", "10.9.0.1"),
        // This template computes the address of a cloud VPC's DNS resolver.
        (
            "{{ GetPrivateInterfaces | include \"type\" \"IP\" | math \"network\" \"+2\" | attr \"address\" }}",
            "10.9.0.2",
        ),
        ("{{ GetPrivateInterfaces | math \"network\" \"-1\" | attr \"address\" }}", "10.9.255.255"),
        ("{{ GetPrivateInterfaces | math \"address\" \"-2\" | attr \"address\" }}", "10.8.255.255"),
        ("{{ GetPrivateInterfaces | math \"mask\" \"8\" | attr \"string\" }}", "10.0.0.0/8"),
        ("{{ GetPrivateInterfaces | attr \"netmask\" }}", "255.255.0.0"),
        ("{{ GetPrivateInterfaces | attr \"first_usable\" }}", "10.9.0.1"),
    ]);
}

#[test]
fn reports_template_errors() {
    for (template, expected) in [
        ("{{ GetPrivteIP }}", "unknown function GetPrivteIP; did you mean GetPrivateIP?"),
        ("{{ range }}", "unknown function range"),
        ("{{ GetPrivateIP", "unclosed \"{{\""),
        ("{{ GetInterfaceIP \"eth0 }}", "unterminated quoted string"),
        (
            "{{ GetInterfaceIP }}",
            "wrong arguments for GetInterfaceIP; usage: {{ GetInterfaceIP \"eth0\" }}",
        ),
        ("{{ }}", "missing function name"),
        ("{{ $x }}", "unexpected '$'"),
        ("{{ (GetPrivateIP }}", "unclosed \"(\""),
        ("{{ GetPrivateIP ) }}", "unmatched \")\""),
        (
            "{{ GetPrivateInterfaces }}",
            "the result is a list of interfaces, not a string: append | attr \"address\"",
        ),
        (
            "{{ GetAllInterfaces | include \"network\" \"ten\" | attr \"address\" }}",
            "\"ten\" is not a valid network such as 10.0.0.0/8",
        ),
        (
            "{{ GetAllInterfaces | sort \"weight\" | attr \"address\" }}",
            "\"weight\" is not one of address, default, name, port, private, size, type",
        ),
    ] {
        assert_eq!(expand_on_host(template), Err(expected.to_owned()), "{template}");
    }
}

proptest! {
    #[test]
    fn arbitrary_templates_never_panic(
        text in "([{}()|.\"`\\\\ -]|GetAllInterfaces|limit|math|offset|\"network\"|attr|-?[0-9]{1,20}|ä){0,24}",
    ) {
        let interfaces = parse_interfaces(CLOUD_HOST_INTERFACES);
        let _ = expand(&text, &interfaces);
        let _ = expand(&format!("{{{{ {text} }}}}"), &interfaces);
        let math = format!("{{{{ . | math \"network\" \"{text}\" | join \"last_usable\" \" \" }}}}");
        let _ = expand(&math, &interfaces);
    }
}
