//! Planned work that fails no call, and a change that does.

use product_tests::hosts::{self, Host, TIMEOUT};
use product_tests::poll;

use super::cluster::{Cluster, call, wait_for_calls};
use super::{API, DOCTOR, PEERED_WEB, Scenario, WEB};

/// Requires exit code 0 at the first attempt, as a deployment would.
#[track_caller]
fn expect_success(cluster: &Cluster) {
    cluster.operate("consul doctor");
    cluster.clients[0].ok("consul doctor");
}

/// Repeats `step` until the catalog has `status` for the listener of the sidecar on `host`.
fn until_sidecar_is(cluster: &Cluster, host: &Host, status: &str, step: impl Fn()) {
    let line = cluster.as_operator("consul watch -type checks -service api-sidecar-proxy");
    let reached = poll::until(TIMEOUT, || {
        let checks = cluster.server.run(&line).json();
        step();
        let is_reached = checks.as_array().into_iter().flatten().any(|check| {
            check["Node"] == host.name && check["Type"] == "tcp" && check["Status"] == status
        });
        if is_reached { Ok(()) } else { Err(checks.to_string()) }
    });
    reached.unwrap();
}

/// Starts `web`, and waits without a call, so that no failure precedes those of the test.
fn start_caller(cluster: &Cluster) {
    cluster.operate("consul intention create -allow web api");
    cluster.clients[0].start(WEB).wait_ready();
    let trace = cluster.as_operator("consul troubleshoot call web api");
    cluster.clients[0].eventually(&trace, "can call");
}

#[test]
fn planned_work_that_fails_no_call_exits_with_zero() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["web", "api", "api"]);
        let west = Cluster::create(network, "west", &[]);
        let web = &east.clients[0];
        let mut instances = [(1, 9001, 9002), (2, 9002, 9001)].map(|(index, port, other_port)| {
            let host: &Host = &east.clients[index];
            host.serve(port);
            let sidecar = host.start(&format!("consul connect run api -port {port}"));
            sidecar.wait_ready();
            until_sidecar_is(&east, host, "passing", || ());
            (host, sidecar, other_port)
        });
        start_caller(&east);
        east.accept(&west, "-export api -allow web");
        east.server.eventually(&east.as_operator("consul doctor"), "");
        let call_and_check = || {
            call(web).unwrap();
            expect_success(&east);
        };

        // A rolling restart, with each kind of maintenance.
        for ((host, sidecar, other_port), flag) in instances.iter_mut().zip(["", "-service api"]) {
            host.ok(&format!("consul maint -enable {flag}"));
            wait_for_calls(web, *other_port);
            sidecar.interrupt();
            until_sidecar_is(&east, host, "critical", call_and_check);
            *sidecar = host.start("consul connect run api");
            until_sidecar_is(&east, host, "passing", call_and_check);
            host.ok(&format!("consul maint -disable {flag}"));
            let other = format!("port {other_port}");
            let is_back = || (!call(web).unwrap().contains(&other)).then_some(()).ok_or("no calls");
            poll::until(TIMEOUT, is_back).unwrap();
            call_and_check();
        }

        east.operate("consul peering suspend -name west");
        west.server.eventually(&west.as_operator("consul peering list 2>&1"), "suspended");
        west.operate("consul doctor");
        call_and_check();

        // Scaling to zero, after the last call.
        for (host, sidecar, _) in &instances {
            sidecar.interrupt();
            host.ok(&east.as_operator("consul services deregister -id api"));
        }
        let count = "echo left: $(consul catalog services | grep -c api)";
        east.server.eventually(&east.as_operator(count), "left: 0");
        expect_success(&east);

        // The same state is broken as soon as calls fail because of it.
        Scenario { clusters: &[&east], reader: Some(web), attempt: &|| call(web) }
            .diagnose("Summary", "api");
    });
}

#[test]
fn finding_lists_the_change_that_preceded_the_failure() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["web", "api"]);
        let (web, api) = (&east.clients[0], &east.clients[1]);
        api.serve(9001);
        api.start(API).wait_ready();
        start_caller(&east);
        wait_for_calls(web, 9001);

        east.operate("consul intention create -allow billing unrelated");
        east.operate("consul intention delete web api");
        let calls = Scenario { clusters: &[&east], reader: None, attempt: &|| call(web) };
        let change = "service-intentions api deleted by token ";
        let finding = calls.diagnose("Evidence", change);
        let lines = finding["Evidence"].as_array().unwrap().iter().map(|it| it.as_str().unwrap());
        let changes: Vec<_> = lines.filter(|line| line.starts_with("Changed at ")).collect();
        assert!(changes[0].contains(change), "{finding}");
        assert!(!changes.concat().contains("unrelated"), "{finding}");
        let rollback = "consul config rollback -kind service-intentions -name api";
        assert!(finding["Remedy"].as_str().unwrap().contains(rollback), "{finding}");

        for report in
            ["troubleshoot traffic -format=json", "troubleshoot call -format=json web api"]
        {
            call(web).unwrap_err();
            let line = format!("consul {report}");
            // Without further calls, the failures would become a warning.
            let fail_again = |_| assert!(call(web).is_err());
            let text =
                east.server.eventually_inspecting(&east.as_operator(&line), 1, "", fail_again);
            assert!(text.contains(change) && text.contains("\"Since\""), "{report}: {text}");
            web.eventually_inspecting(&line, 1, "", |text| {
                assert!(!text.contains("by token"), "{report}: {text}");
                fail_again(text);
            });
        }

        // A host's token lacks acl:read.
        let finding = Scenario { reader: Some(web), ..calls }.diagnose("Summary", "intention");
        assert!(!finding.to_string().contains("by token"), "{finding}");
    });
}

#[test]
fn exporter_warns_of_the_calls_that_its_change_ended_until_the_rollback() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["api"]);
        let west = Cluster::create(network, "west", &["web"]);
        let (api, web) = (&east.clients[0], &west.clients[0]);
        api.serve(9001);
        api.start(&format!("{API} -protocol http")).wait_ready();
        east.accept(&west, "-export api -allow web");
        web.start(PEERED_WEB).wait_ready();
        wait_for_calls(web, 9001);

        east.write_config(
            r#"Kind = "exported-services" Name = "default"
            Services = [{ Name = "reports", Consumers = [{ Peer = "west" }] }]"#,
        );
        let doctor = east.as_operator(DOCTOR);
        let traffic = east.as_operator("consul troubleshoot traffic");
        let report = east.server.wait_for_finding(&doctor, 0, "traffic.ended", "peer:west/web");
        assert!(report.contains("exported-services default updated"), "{report}");
        let table = east.server.ok(&traffic);
        assert!(table.contains("WARNING") && !table.contains("100.0%"), "{table}");

        let rollback = report.split('`').find(|it| it.starts_with("consul config rollback"));
        east.operate(rollback.unwrap());
        assert!(!east.server.run(&doctor).stdout.contains("traffic.ended"));
        assert!(!east.server.run(&traffic).stdout.contains("no longer"));
        wait_for_calls(web, 9001);
    });
}
