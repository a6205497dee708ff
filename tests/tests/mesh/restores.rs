//! The restore of a backup from before a peering can be undone without a command at the peer.

use product_tests::mesh::{self, ClusterSpec, MeshCluster, Proxy, ServiceSpec};
use product_tests::scratch::Scratch;

use crate::backend::TcpBackend;
use crate::call;

/// Runs a `consul snapshot` command that must succeed, and returns both of its outputs.
fn snapshot(cluster: &MeshCluster, line: &str) -> String {
    let args: Vec<&str> = ["snapshot"].into_iter().chain(line.split(' ')).collect();
    let output = cluster.agent().cli(&args).unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn undo_restore(name: &str, hub_dials: bool) {
    let scratch = Scratch::new(name).unwrap();
    let hub = ClusterSpec::new("hub").start(&scratch);
    let site = ClusterSpec::new("site").start(&scratch);
    let backend = TcpBackend::start("db");
    let db = hub.register(ServiceSpec::new("db", backend.port));
    let _sidecar = hub.start_sidecar(&db, Proxy::BuiltIn);
    hub.wait_for("/v1/connect/ca/roots", |roots| roots["Roots"][0]["Active"] == true);
    snapshot(&hub, "save old.snap");
    if hub_dials {
        mesh::peer(&site, &hub);
    } else {
        mesh::peer(&hub, &site);
    }
    hub.allow("db", &["site/web"]);
    hub.export(&["db"], "site");
    let web = site.register(ServiceSpec::client("web").peer_upstream("db", "hub"));
    let _caller = site.start_sidecar(&web, Proxy::BuiltIn);
    let port = web.upstream("db");
    call::wait_for_tcp(port, "db");
    snapshot(&hub, "save current.snap");

    let datacenters = hub.get("/v1/catalog/datacenters");
    let datacenter = datacenters[0].as_str().unwrap();
    let inspected = snapshot(&hub, "inspect current.snap");
    assert!(inspected.contains(&format!(" Datacenter   {datacenter}\n")), "{inspected}");
    let foreign = snapshot(&site, "restore -dry-run current.snap");
    for part in ["Snapshot of another cluster", "are unknown here"] {
        assert!(foreign.contains(part), "{foreign}");
    }
    // The second report names the peer only if the dry run has changed nothing.
    for line in ["restore -dry-run old.snap", "restore old.snap"] {
        let report = snapshot(&hub, line);
        let summary = format!("Snapshot of this cluster, datacenter {datacenter}, saved at 2");
        assert!(report.contains(&summary) && report.contains("their peering: site\n"), "{report}");
    }
    site.wait_for("/v1/peering/hub", |row| row["State"] == "FAILING");
    if hub_dials {
        site.wait_for("/v1/peering/hub?details", |row| {
            row.to_string().contains("restored a snapshot")
        });
    } else {
        mesh::wait_eq("the dialer gives the reason", true, || {
            Ok(site.agent().cli_exits(&["peering", "doctor"], 1)?.contains("no longer recognizes"))
        });
    }
    call::wait_for_tcp_denial(port, &backend);

    snapshot(&hub, "restore current.snap");
    site.wait_for("/v1/peering/hub", |row| row["State"] == "ACTIVE");
    call::wait_for_tcp(port, "db");
}

#[test]
fn calls_resume_after_an_acceptor_undoes_a_restore() {
    undo_restore("undo-acceptor", false);
}

#[test]
fn calls_resume_after_a_dialer_undoes_a_restore() {
    undo_restore("undo-dialer", true);
}
