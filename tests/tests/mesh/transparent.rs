//! Transparent proxies and `consul connect redirect-traffic`. Each test runs in a network namespace
//! of its own, where the proxies run as root and the application as another user.

use std::os::unix::process::CommandExt;
use std::process::Command;

use product_tests::agent;
use product_tests::binary::{self, Build};
use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, ServiceSpec,
};
use product_tests::namespace::{self, shell};
use product_tests::ports;
use product_tests::process::Process;
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::backend::HttpBackend;
use crate::{call, page};

const APPLICATION_UID: u32 = 65534;

/// Addresses of the test's namespace, and of a neighbour outside the mesh.
const OWN_IP: &str = "192.0.2.1";
const NEIGHBOUR_IP: &str = "192.0.2.2";
/// A second address of the test's namespace, for an instance that is dialed directly.
const INSTANCE_IP: &str = "192.0.2.3";

/// Connects the namespace to a neighbour that is its default route, and makes it resolve names at
/// 127.0.0.1. Returns the process that holds the neighbour's namespace.
fn set_up_network(scratch: &Scratch) -> Process {
    let mut command = Command::new("unshare");
    command.args(["--net", "sh", "-c", "echo ready; exec tail -f /dev/null"]);
    let neighbour = scratch.spawn("neighbour", command).unwrap();
    mesh::wait_eq("the neighbour has a namespace", "ready\n", || Ok(neighbour.log()));
    let (pid, resolver) = (neighbour.id(), scratch.write("resolv.conf", "nameserver 127.0.0.1\n"));
    shell(&format!(
        "ip link add own type veth peer name other netns {pid}
         ip address add {OWN_IP}/24 dev own; ip link set own up
         ip address add {INSTANCE_IP}/24 dev own
         nsenter -t {pid} -n sh -ec 'ip address add {NEIGHBOUR_IP}/24 dev other; ip link set other up'
         ip route add default via {NEIGHBOUR_IP}
         mount --bind '{}' /etc/resolv.conf",
        resolver.unwrap().display()
    ));
    neighbour
}

fn curl(mut command: Command, url: &str) -> Result<String, String> {
    command.args(["--silent", "--show-error", "--fail", "--noproxy", "*", "--max-time", "20", url]);
    let output = command.current_dir("/").output().map_err(|e| e.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

fn call_as_application(url: &str) -> Result<String, String> {
    let mut command = Command::new("curl");
    command.uid(APPLICATION_UID);
    curl(command, url)
}

fn call_from(neighbour: &Process, url: &str) -> Result<String, String> {
    let mut command = Command::new("nsenter");
    command.args(["-t", &neighbour.id().to_string(), "-n", "curl"]);
    curl(command, url)
}

/// Starts a server outside the mesh, which listens on [`OWN_IP`] unlike the backends.
fn serve_outside(body: &'static str) -> String {
    serve((OWN_IP, ports::free_port()), body)
}

fn serve(address: (&str, u16), body: &'static str) -> String {
    use std::io::{BufRead, BufReader, Write};

    let listener = std::net::TcpListener::bind(address).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            lines.take_while(|line| !line.is_empty()).for_each(drop);
            drop(write!(stream, "HTTP/1.0 200 OK\r\n\r\n{body}"));
        }
    });
    address
}

fn redirect(cluster: &MeshCluster, flags: &str) {
    let dns_port = cluster.agent().spec.dns_port.unwrap();
    let line = format!("connect redirect-traffic -proxy-uid 0 -consul-dns-port {dns_port} {flags}");
    let output = cluster.command().args(line.split(' ')).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
}

/// Makes the server outside the mesh a destination, and starts its terminating gateway.
fn add_destination(cluster: &MeshCluster, port: u16) -> RunningProxy {
    let destination = json!({"Addresses": [OWN_IP], "Port": port});
    cluster.write_config(
        &json!({"Kind": "service-defaults", "Name": "bank", "Destination": destination}),
    );
    cluster.write_config(
        &json!({"Kind": "terminating-gateway", "Name": "egress", "Services": [{"Name": "bank"}]}),
    );
    cluster.start_gateway(&GatewaySpec::terminating("egress", &["bank"]), Proxy::Envoy)
}

/// Covers mesh/E-18.
#[test]
fn redirects_calls_to_virtual_names_and_from_outside() {
    namespace::isolate(|| {
        let scratch = Scratch::new("transparent").unwrap();
        let neighbour = set_up_network(&scratch);
        let [alpha, beta] = ["alpha", "beta"].map(|name| ClusterSpec::new(name).start(&scratch));
        mesh::peer(&alpha, &beta);
        let (local, remote) = (HttpBackend::start("local"), HttpBackend::start("remote"));
        alpha.set_protocol("api", "http");
        let api = ServiceSpec::new("api", local.port).field("Address", json!(INSTANCE_IP));
        let api = api.proxy("TransparentProxy", json!({"DialedDirectly": true}));
        let api = alpha.register(api.proxy("Config", json!({"bind_address": "0.0.0.0"})));
        let imported = beta.register(ServiceSpec::new("api", remote.port));
        let own = HttpBackend::start("web");
        let web = ServiceSpec::new("web", own.port).proxy("Mode", json!("transparent"));
        let web = alpha.register(web.proxy("Config", json!({"bind_address": "0.0.0.0"})));
        let proxies = [(&alpha, &api), (&beta, &imported), (&alpha, &web)]
            .map(|(cluster, service)| cluster.start_sidecar(service, Proxy::Envoy));
        alpha.allow("api", &["web"]);
        beta.allow("api", &["alpha/web"]);
        beta.export(&["api"], "alpha");
        let outside = serve_outside("outside");
        let outside_url = format!("http://{outside}/");
        assert_eq!(call_from(&neighbour, &outside_url).as_deref(), Ok("outside"));

        redirect(&alpha, "-proxy-id web-sidecar-proxy");
        let (local_url, remote_url) =
            ("http://api.virtual.consul/", "http://api.virtual.beta.peer.consul/");
        let direct_url = format!("http://{INSTANCE_IP}:{}/", api.public_port);
        for (url, name) in [
            (local_url, "local"),
            (remote_url, "remote"),
            (&outside_url, "outside"),
            (&direct_url, "local"),
        ] {
            mesh::wait_eq(&format!("{url} reaches {name}"), name, || call_as_application(url));
        }
        assert!(local.requests()[0].headers["x-forwarded-client-cert"].contains("/svc/web"));
        let passed = proxies[2].stat("cluster.original-destination.", ".upstream_cx_total");
        assert!(passed.unwrap() > 0);
        // The neighbour now reaches the public listener, which requires a certificate.
        let own_url = format!("http://{OWN_IP}:{}/", own.port);
        assert!(call_from(&neighbour, &own_url).is_err() && own.requests().is_empty());
        alpha.write_config(&json!({"Kind": "mesh", "AllowEnablingPermissiveMutualTLS": true}));
        alpha.write_config(
            &json!({"Kind": "service-defaults", "Name": "web", "MutualTLSMode": "permissive"}),
        );
        mesh::wait_eq("the application's port is open", "web", || call_from(&neighbour, &own_url));
        assert!(call_from(&neighbour, &outside_url).is_err());

        beta.allow("api", &[]);
        let denied = mesh::wait("the peer denies the call", || {
            let marker = call::marker();
            call_as_application(&format!("{remote_url}{marker}")).map_or(Ok(marker), Err)
        });
        assert!(!remote.has_received(&denied));
        let entry = json!({"Kind": "mesh", "TransparentProxy": {"MeshDestinationsOnly": true}});
        alpha.write_config(&entry);
        mesh::wait("other addresses are closed", || {
            call_as_application(&outside_url).map_or(Ok(()), Err)
        });
        assert_eq!(call_as_application(local_url).as_deref(), Ok("local"));

        let (_, port) = outside.split_once(':').unwrap();
        let gateway = add_destination(&alpha, port.parse().unwrap());
        mesh::wait_eq("the destination is open", "outside", || call_as_application(&outside_url));
        let on_same_port = call_as_application(&format!("http://api.virtual.consul:{port}/"));
        assert_eq!(on_same_port.as_deref(), Ok("local"));
        gateway.assert_no_rejections();
        drop(gateway);
        assert!(call_as_application(&outside_url).is_err());

        let exclusions = format!("-exclude-inbound-port {port} -exclude-outbound-cidr {OWN_IP}");
        redirect(&alpha, &format!("-proxy-id web-sidecar-proxy {exclusions}"));
        assert_eq!(call_from(&neighbour, &outside_url).as_deref(), Ok("outside"));
        assert_eq!(call_as_application(&outside_url).as_deref(), Ok("outside"));
        proxies.iter().for_each(RunningProxy::assert_no_rejections);
    });
}

#[test]
fn rules_are_replaced_atomically() {
    check_rule_replacement(None);
}

#[test]
#[ignore = "release: consul"]
fn rules_are_replaced_atomically_and_equal_consuls() {
    check_rule_replacement(Some(&binary::oracle()));
}

fn check_rule_replacement(oracle: Option<&std::path::Path>) {
    namespace::isolate(|| {
        let scratch = Scratch::new("redirect-rules").unwrap();
        let neighbour = set_up_network(&scratch);
        let cluster = ClusterSpec::new("dc1").start(&scratch);
        let paths = json!([{"Path": "/health", "ListenerPort": 21500, "LocalPathPort": 8080}]);
        let config = json!({"bind_port": "21999", "envoy_prometheus_bind_addr": "0.0.0.0:9102"});
        let web = ServiceSpec::client("web").proxy("Config", config);
        let web = web.proxy("TransparentProxy", json!({"OutboundListenerPort": 15002}));
        cluster.register(web.proxy("Expose", json!({"Paths": paths})));
        let netns = format!("/proc/{}/ns/net", neighbour.id());
        let iptables = |args: &str| shell(&format!("nsenter --net={netns} iptables -t nat {args}"));
        let ours = &cluster.agent().spec.binary;
        let run = |binary: &std::path::Path, flags: &str| {
            let mut command = agent::consul_command(binary);
            command.args(["connect", "redirect-traffic", "-proxy-uid", "1234", "-netns", &netns]);
            command.arg(format!("-http-addr=127.0.0.1:{}", cluster.agent().spec.http_port));
            let output = command.args(flags.split(' ')).output().unwrap();
            let warns = String::from_utf8_lossy(&output.stderr).contains("not in transparent mode");
            assert_eq!(warns, binary == ours && flags.contains("-proxy-id"), "{output:?}");
            (output.status.code(), String::from_utf8(output.stdout).unwrap(), iptables("-S"))
        };
        for (flags, part) in [
            ("-proxy-inbound-port 20000", "--to-ports 15001"),
            ("-proxy-id web-sidecar-proxy -exclude-inbound-port 22", "--dport 21500 -j RETURN"),
            ("-proxy-id web-sidecar-proxy -consul-dns-ip 10.0.0.2", "--to-ports 21999"),
            (
                "-proxy-inbound-port 1 -proxy-outbound-port 2 -consul-dns-port 8600 \
                 -exclude-outbound-port 80:90 -exclude-outbound-port 443 -exclude-uid 7 \
                 -exclude-outbound-cidr 10.0.0.0/8",
                "--to-destination 127.0.0.1:8600",
            ),
        ] {
            let applied = run(ours, flags);
            assert!(applied.0 == Some(0) && applied.2.contains(part), "{flags}: {applied:?}");
            assert_eq!(run(ours, flags), applied);
            let rejected = run(ours, "-proxy-inbound-port 3 -exclude-uid no-such-user");
            assert_eq!((rejected.0, &rejected.2), (Some(1), &applied.2));
            if let Some(oracle) = oracle {
                iptables("-F");
                iptables("-X");
                assert_eq!(run(oracle, flags), applied, "{flags}");
            }
        }
        assert!(!shell("iptables -t nat -S").contains("CONSUL"));
    });
}

#[test]
fn neither_family_bypasses_the_proxy_with_iptables_or_nftables() {
    namespace::isolate(|| {
        product_tests::prerequisite::ipv6();
        let scratch = Scratch::new("redirect-families").unwrap();
        let neighbour = set_up_network(&scratch);
        let only_nft = scratch.dir().display().to_string();
        shell(&format!(
            "for ip in fd00::1 fd00::3; do ip address add $ip/64 dev own nodad; done
             nsenter -t {} -n ip address add fd00::2/64 dev other nodad
             ln -s $(command -v nft) '{only_nft}'",
            neighbour.id()
        ));
        for (port, body) in [(8080, "app"), (8081, "app"), (20000, "in"), (15001, "out")] {
            serve(("::", port), body);
        }
        let reached = |host: &str, port: u16| {
            let url = format!("http://{host}:{port}/");
            [call_from(&neighbour, &url).unwrap(), call_as_application(&url).unwrap()]
        };
        for path in [std::env::var("PATH").unwrap(), only_nft] {
            let redirect = |more: &str| {
                let line = format!(
                    "connect redirect-traffic -proxy-uid root -proxy-inbound-port 20000 {more} \
                     -exclude-inbound-port 8081 -exclude-outbound-port 8081: -exclude-uid 7 \
                     -exclude-outbound-cidr {INSTANCE_IP},fd00::3/128 -consul-dns-port 8600"
                );
                let mut command = agent::consul_command(&binary::path(Build::Plain).unwrap());
                let output = command.env("PATH", &path).args(line.split_whitespace()).output();
                assert!(output.as_ref().is_ok_and(|it| it.status.success()), "{output:?}");
            };
            redirect("-consul-dns-ip ::1");
            for (host, excluded) in [(OWN_IP, INSTANCE_IP), ("[fd00::1]", "[fd00::3]")] {
                assert_eq!(reached(host, 8080), ["in", "out"], "{host} with {path}");
                assert_eq!(reached(host, 8081), ["app", "app"], "{host} with {path}");
                assert_eq!(reached(excluded, 8080), ["in", "app"], "{excluded} with {path}");
            }
            redirect("-exclude-ipv6");
            assert_eq!(reached(OWN_IP, 8080), ["in", "out"], "{path}");
            assert_eq!(reached("[fd00::1]", 8080), ["app", "app"], "{path}");
            shell("iptables -t nat -F");
        }
    });
}

/// The guide's last section changes the packet filter, so its commands are marked as not run.
#[test]
fn guide_runs_as_written() {
    namespace::isolate(|| {
        let scratch = Scratch::new("transparent-guide").unwrap();
        let _neighbour = set_up_network(&scratch);
        let guide = page::read("docs/mesh/envoy.md");
        let (start, _) = guide.split_once("## Call an upstream").unwrap();
        let (_, section) = guide.split_once("## Transparent proxy\n").unwrap();
        let section = section.replace("<!-- not run -->\n", "");
        assert!(section.contains("ok from port"));
        page::run(format!("{start}## Transparent proxy\n{section}<!-- expect within 90s -->\n"));
    });
}
