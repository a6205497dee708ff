//! Scheduled backups, and restores into new and running clusters.

use std::fs;

use product_tests::diagnosis::DOCTOR;
use product_tests::hosts::{self, Host};

const DATA: &str = ".local/share/consul";
const BACKUPS: &str = ".local/share/consul/backups";
const TOKEN_FILE: &str = ".config/consul/tokens/management.token";
const EVERY_SECOND: &str = r#"backup { interval = "1s" retain = 3 }"#;

#[track_caller]
fn wait_for_no_backup_finding(host: &Host, doctor: &str) {
    host.eventually(&format!("{doctor} >report && ! grep backup report"), "");
}

fn management_token(host: &Host) -> String {
    fs::read_to_string(host.home.join(TOKEN_FILE)).unwrap().trim().to_owned()
}

fn list_backups(host: &Host) -> String {
    host.ok(&format!("ls {BACKUPS}"))
}

/// Waits for a backup that has `key`, and copies it to `backup.snap`.
fn wait_for_backup(host: &Host, key: &str) {
    let copy = format!("cp $(ls {BACKUPS}/*.snap | tail -1) backup.snap");
    host.eventually(&format!("{copy} && consul snapshot decode backup.snap"), key);
}

fn read(host: &Host, path: &str) -> serde_json::Value {
    let reply = host.api(Some(&management_token(host)), "GET", path, "").unwrap();
    assert_eq!(reply.status, 200, "{path}: {}", reply.body);
    reply.json()
}

fn establish(dialer: &Host, token: &str) {
    dialer.ok(&format!("consul peering establish -name east -peering-token {token}"));
}

fn wait_for_call(caller: &Host) {
    caller.eventually("curl -sm 2 -o /dev/null -w '%{http_code}' 127.0.0.1:9100", "200");
}

#[test]
fn scheduled_backup_restores_a_cluster_on_new_hosts() {
    hosts::test(|network| {
        let [old1, old2, client, west] = network.hosts(["s1", "s2", "c1", "west"]);
        old2.extra_hcl(EVERY_SECOND);
        let tokens = old1.init("-datacenter east -servers 3 -service api").join_tokens();
        old2.join(&tokens[0]);
        client.join(&tokens[1]);
        client.serve(9001);
        let run_api = "consul connect run api -port 9001";
        let run_web = "consul connect run web -upstream peer:east/api:9100";
        client.start(run_api).wait_ready();
        west.init("-datacenter west");
        let generate = "consul peering generate-token -name west";
        establish(&west, &old1.ok(&format!("{generate} -export api -allow web")));
        west.start(run_web).wait_ready();
        wait_for_call(&west);
        let token = old1.run("consul acl token create -service-identity db -format=json").json();
        let root = read(&old1, "/v1/connect/ca/roots")["ActiveRootID"].clone();
        let old_tokens = read(&old1, "/v1/acl/tokens").to_string();
        old1.ok("consul kv put last-write before");
        wait_for_backup(&old2, "last-write");
        old1.kill();
        old2.kill();

        let [new1, new2] = network.hosts(["s1", "s2"]);
        fs::copy(old2.home.join("backup.snap"), new1.home.join("backup.snap")).unwrap();
        verify_rejections(&new1);
        let report = new1.init("-restore backup.snap -servers 3 -service api");
        assert!(report.stdout.contains(generate), "{}", report.stdout);
        assert_eq!(new1.ok("consul kv get last-write"), "before\n");
        assert_eq!(read(&new1, "/v1/connect/ca/roots")["ActiveRootID"], root);
        new1.ok(&format!("consul acl token read -self -token {}", token["SecretID"]));
        let acl_tokens = read(&new1, "/v1/acl/tokens");
        let agents =
            acl_tokens.as_array().unwrap().iter().filter(|it| it["NodeIdentities"].is_array());
        let is_old = agents.map(|it| old_tokens.contains(it["AccessorID"].as_str().unwrap()));
        assert_eq!(is_old.collect::<Vec<_>>(), [false], "only the new server has an agent token");
        verify_single_restore(&new1);

        let tokens = report.join_tokens();
        new2.join(&tokens[0]);
        client.kill();
        client.ok("consul cluster leave -force");
        client.join(&tokens[1]);
        client.start(run_api).wait_ready();
        establish(&west, &new1.ok(generate));
        west.eventually("consul peering read -name east", "ACTIVE");
        wait_for_call(&west);
    });
}

fn verify_rejections(host: &Host) {
    host.ok("head -c 500 backup.snap > short.snap");
    for (arguments, remedy) in [
        ("short.snap", "choose another backup"),
        ("backup.snap -datacenter north", "omit -datacenter"),
    ] {
        let error = host.fails(&format!("consul cluster init -restore {arguments}"));
        assert!(error.contains(remedy), "{error}");
    }
    let plan = host.ok("consul cluster init -restore backup.snap -dry-run");
    assert!(plan.contains("planned    Restore backup.snap"), "{plan}");
    assert!(plan.contains("keys: 1") && !plan.contains("WARNING"), "{plan}");
    assert!(!host.config_dir().exists());
}

/// Repeats `init` as if its first run had been killed after the restore.
fn verify_single_restore(host: &Host) {
    host.ok("consul kv put last-write after");
    host.ok("consul snapshot save other.snap");
    host.kill();
    let path = host.data_dir().join("cluster-setup.json");
    let mut record: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    record["IsComplete"] = false.into();
    fs::write(path, record.to_string()).unwrap();
    assert!(host.fails("consul cluster init").contains("add -restore"));
    assert!(host.fails("consul cluster init -restore other.snap").contains("snapshot restore"));
    let report = host.init("-restore backup.snap").stdout;
    assert!(report.contains("unchanged  Restore backup.snap"), "{report}");
    assert_eq!(host.ok("consul kv get last-write"), "after\n");
    // The schedule is hourly, but a restore is followed by a backup.
    wait_for_backup(host, "last-write");
}

#[test]
fn restore_into_running_cluster_keeps_its_hosts_and_operator() {
    hosts::test(|network| {
        let [server, removed, added, other] = network.hosts(["s1", "c1", "c2", "other"]);
        let service_token = "-token-file .config/consul/tokens/service-api.token";
        let read_self = format!("consul acl token read -self {service_token}");
        removed.join(&server.init("-service api").join_tokens()[0]);
        server.ok("consul snapshot save own.snap");
        removed.kill();
        let token = server.run("consul cluster token create -service api -gateway").join_tokens();
        added.join(&format!("{} -gateway {}:8443", token[0], added.address));
        server.eventually("consul force-leave c1; consul cluster remove c1", "");
        // A snapshot of another cluster, which has no ACLs.
        other.start("consul agent -dev");
        other.eventually("consul kv put origin other && consul snapshot save other.snap", "");

        let list_tokens = "consul acl token list | grep AccessorID | sort";
        let before = server.ok(list_tokens);
        for file in [server.home.join("own.snap"), other.home.join("other.snap")] {
            server.ok(&format!("consul snapshot restore {}", file.display()));
            assert_eq!(server.ok(list_tokens), before);
            added.ok(&read_self);
            assert_eq!(server.api(None, "PUT", "/v1/acl/bootstrap", "").unwrap().status, 403);
            server.eventually("consul catalog services -node c2", "mesh-gateway");
        }
        assert_eq!(
            added.ok(&format!("consul kv get -token {} origin", management_token(&server))),
            "other\n"
        );

        server.ok("consul partition create -name finance");
        other.kill();
        other.join(&server.run("consul cluster token create -partition finance").join_tokens()[0]);
        server.ok("consul cluster token create");
        let warnings = server.run("consul snapshot restore own.snap").stderr;
        assert!(warnings.contains("the host other loses ACL tokens"), "{warnings}");
        assert!(warnings.contains("all join tokens were deleted"), "{warnings}");
    });
}

#[test]
fn backups_survive_faults_which_doctor_reports() {
    hosts::test(|network| {
        let [leader, follower, client] = network.hosts(["s1", "s2", "c1"]);
        follower.ok(&format!("mkdir -p {DATA}; mount -t tmpfs -o size=200m,mode=700 tmpfs {DATA}"));
        follower.extra_hcl(EVERY_SECOND);
        // The follower stays a non-voter, so that the leader keeps its quorum without it.
        leader.extra_hcl(r#"autopilot { server_stabilization_time = "1h" }"#);
        let tokens = leader.init("-servers 3").join_tokens();
        leader.eventually(&format!("ls {BACKUPS}"), "-000001-");
        let hourly = list_backups(&leader);
        let plan = client.ok(&format!(
            "consul cluster init -dry-run -restore {}/backups/*",
            leader.data_dir().display()
        ));
        assert!(plan.contains("keys: 0") && plan.contains("WARNING  the backup has no"), "{plan}");
        leader.kill();
        leader.init("");
        follower.join(&tokens[0]);
        client.join(&tokens[1]);
        let token = management_token(&leader);
        let doctor = format!("{DOCTOR} -token {token}");
        let is_pruned = format!("cd {BACKUPS} && ls *.snap && ! ls *-000001-*");
        follower.eventually(&is_pruned, "");

        let free = format!("$(df -B1 --output=avail {DATA} | tail -1)");
        follower.ok(&format!("fallocate -l $(({free} - 10000000)) {DATA}/filler"));
        let report =
            client.wait_for_finding(&doctor, 0, "backup.failing", "the backups of s2 fail");
        assert!(report.contains("for the Raft log; free disk space"), "{report}");
        let intact = list_backups(&follower);
        assert_eq!(intact.lines().count(), 3, "{intact}");
        let metrics = follower.api(Some(&token), "GET", "/v1/agent/metrics", "").unwrap().json();
        let gauges = metrics["Gauges"].as_array().unwrap();
        assert!(
            gauges.iter().any(|it| it["Labels"]["code"] == "backup.failing" && it["Value"] == 1)
        );
        assert!(gauges.iter().any(|it| it["Name"].as_str().unwrap().ends_with(".backup.age")));

        for port in ["--sport 8300", "--dport 8300"] {
            follower.iptables(&format!("-A INPUT -s {} -p tcp {port} -j DROP", leader.address));
        }
        client.wait_for_finding(&doctor, 0, "backup.overdue", "the backup of s2 is overdue");
        follower.ok(&format!("rm {DATA}/filler"));
        leader.ok("consul kv put missed-write value");
        client.wait_for_finding(&doctor, 0, "backup.overdue", "No leader confirms");
        assert_eq!(list_backups(&follower), intact);
        follower.unblock_all();
        wait_for_backup(&follower, "missed-write");
        wait_for_no_backup_finding(&client, &doctor);
        assert_eq!(list_backups(&leader), hourly, "a restart continues the schedule");
        leader.ok(&format!("rm -r {BACKUPS}"));
        wait_for_backup(&leader, "missed-write");
    });
}

#[test]
fn backups_are_copied_once_and_damaged_ones_are_reported() {
    hosts::test(|network| {
        let host = network.host("s1");
        let copy = r#"echo \"$1\" >> ~/runs && cp \"$1\" ~/remote/"#;
        host.extra_hcl(&format!(r#"backup {{ command = "{copy}" }}"#));
        host.init("");
        host.wait_for_finding(DOCTOR, 0, "backup.not-copied", "backup.command fails on s1");
        host.eventually(&format!("cat {BACKUPS}/*-command.log"), "remote");
        host.ok("mkdir remote && consul reload");
        host.eventually(
            &format!("cmp {BACKUPS}/*.snap remote/*.snap && ls {BACKUPS}/.*copied"),
            "",
        );
        let runs = host.ok("cat runs");

        host.kill();
        host.init("");
        host.ok(&format!("truncate -s 100 {BACKUPS}/*.snap"));
        host.wait_for_finding(DOCTOR, 0, "backup.damaged", "s1 cannot read back 1 of its");
        host.eventually("consul snapshot inspect remote/*-000002-*.snap", "");
        let later = host.ok("cat runs").replacen(&runs, "", 1);
        assert!(later.lines().all(|run| run.contains("-000002-")), "repeated a copy: {later}");
        host.ok(&format!("rm {BACKUPS}/*-000001-*"));
        wait_for_no_backup_finding(&host, DOCTOR);
    });
}
