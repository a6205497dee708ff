//! Tests of data directories that are unusable, corrupt or in use by another process.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Seek, SeekFrom, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use product_tests::agent::{self, Agent, AgentSpec};
use product_tests::poll::WAIT_TIMEOUT;
use product_tests::scratch::Scratch;

use crate::consul_binary;
use crate::startup_errors::{startup_error, startup_error_for_command};
use crate::subject::{SeededAgent, dump_state};

/// Returns the contents of every file under `directory`, by path.
pub(crate) fn read_dir_contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(read_dir_contents(&path));
            found.insert(path, Vec::new());
        } else {
            found.insert(path.clone(), fs::read(&path).unwrap());
        }
    }
    found
}

fn agent_spec(node: &str) -> AgentSpec {
    AgentSpec::new(&consul_binary(), node, "dc1")
}

#[test]
fn rejects_second_agent_on_same_data_dir() {
    let subject = SeededAgent::start("second");
    let data = subject.scratch.path("subject-data");
    let files_except_log = |data: &Path| {
        let mut files = read_dir_contents(data);
        // The running agent may write to the Raft log and save check statuses at any time.
        files.retain(|path, _| !path.to_string_lossy().contains("mesh-state"));
        files.retain(|path, _| !path.ends_with("raft.db") && !path.ends_with("raft.db.watermark"));
        files
    };
    let files = files_except_log(&data);
    // Give the second agent a different node ID, to check that it does not overwrite the first
    // agent's node ID file.
    let mut second = agent_spec("second");
    second.extra_hcl =
        "node_id = \"11111111-2222-3333-4444-555555555555\" partition = \"team\"".to_owned();
    let message = startup_error(&subject.scratch, "second.hcl", &second.render_config(&data));
    let path = data.display();
    let process = subject.agent.process.id();
    assert_eq!(
        message,
        format!(
            "Error starting agent: data directory \"{path}\" is in use by another agent (process {process}); stop that agent or give this one another data directory"
        )
    );
    assert_eq!(files_except_log(&data), files, "the second agent modified the data directory");
    subject.assert_unaffected();
    // The lock is released as soon as the first agent exits, even after SIGKILL.
    let subject = subject.kill_and_restart();
    subject.assert_unaffected();
}

#[test]
fn rejects_data_dir_that_is_not_a_directory() {
    let scratch = Scratch::new("hostile-no-dir").unwrap();
    let file = scratch.write("file", "mine").unwrap();
    let message = startup_error(&scratch, "a.hcl", &agent_spec("x").render_config(&file));
    let path = file.display();
    assert_eq!(message, format!("Error starting agent: data_dir \"{path}\" is not a directory"));
    let below = file.join("data");
    let message = startup_error(&scratch, "b.hcl", &agent_spec("x").render_config(&below));
    assert!(
        message.contains(&format!("data directory: {}: Not a directory", below.display())),
        "{message}"
    );
    assert_eq!(fs::read_to_string(&file).unwrap(), "mine");
    for name in ["node-id", "agent.lock", "raft"] {
        let data = scratch.path(&format!("odd-{name}"));
        let (conflicting, description) =
            (data.join(name), if name == "raft" { "File exists" } else { "Is a directory" });
        fs::create_dir_all(&data).unwrap();
        if name == "raft" {
            fs::write(&conflicting, "mine").unwrap()
        } else {
            fs::create_dir(&conflicting).unwrap()
        }
        let message = startup_error(&scratch, "c.hcl", &agent_spec("x").render_config(&data));
        assert!(
            message.contains(&conflicting.display().to_string()) && message.contains(description),
            "{message}"
        );
    }
}

/// Returns a shell prelude under which file permissions are enforced even for root, or `None` if no
/// such prelude works on this machine.
fn permission_enforcing_prelude(dir: &Path) -> Option<&'static str> {
    let probe = dir.join("probe");
    fs::create_dir(&probe).unwrap();
    fs::set_permissions(&probe, fs::Permissions::from_mode(0o500)).unwrap();
    let preludes = [
        "",
        "exec unshare -U \"$0\" \"$@\"",
        "exec setpriv --bounding-set=-dac_override,-dac_read_search \"$0\" \"$@\"",
    ];
    preludes.into_iter().find(|prelude| {
        let mut command = agent::shell_command(Path::new("sh"), prelude);
        command.args(["-c", ": > \"$0\""]).arg(probe.join(format!("file-{}", prelude.len())));
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let works =
            Command::new("sh").args(["-c", &format!("{prelude}\nexec \"$0\""), "true"]).output();
        works.is_ok_and(|output| output.status.success())
            && command.status().is_ok_and(|status| !status.success())
    })
}

#[test]
fn rejects_unwritable_data_dir() {
    let scratch = Scratch::new("hostile-read-only").unwrap();
    let Some(prelude) = permission_enforcing_prelude(scratch.dir()) else {
        project::skip(
            "this user bypasses file permissions and cannot drop that privilege on this machine",
        );
    };
    let data = scratch.path("data");
    fs::create_dir(&data).unwrap();
    fs::write(data.join("notes"), "mine").unwrap();
    let start = |mode: u32| {
        fs::set_permissions(&data, fs::Permissions::from_mode(mode)).unwrap();
        let file = scratch.write("a.hcl", &agent_spec("x").render_config(&data)).unwrap();
        let mut command = agent::shell_command(&consul_binary(), prelude);
        command.args(["agent", "-config-file"]).arg(file);
        let message = startup_error_for_command(&scratch, command);
        fs::set_permissions(&data, fs::Permissions::from_mode(0o700)).unwrap();
        message
    };
    for mode in [0o500, 0o000] {
        let message = start(mode);
        let prefix = format!("Error starting agent: data directory: {}", data.display());
        let suffix = "; check the disk's free space and the permissions of data_dir";
        assert!(message.starts_with(&prefix) && message.contains("Permission denied"), "{message}");
        assert!(message.ends_with(suffix), "{message}");
    }
    let files = read_dir_contents(&data);
    assert_eq!(files.into_values().collect::<Vec<_>>(), [b"mine"]);
}

#[test]
fn leaves_foreign_data_dir_unmodified() {
    let scratch = Scratch::new("hostile-foreign").unwrap();
    // Consul stores its Raft log in `raft.db` or in a `wal` directory.
    for (number, (name, expected)) in [
        ("raft/raft.db", "it is corrupt or not a Raft log"),
        ("raft/wal/wal-meta.db", "it contains \"wal\", which belongs to another program"),
        (
            "raft/snapshots/2-18-1/state.bin",
            "it contains \"snapshots\", which belongs to another program",
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let data = scratch.path(&format!("data-{number}"));
        let file = data.join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, b"\0\0\0\0\0\0\0\0\xed\xda\x0c\xed".repeat(1_000)).unwrap();
        let before = read_dir_contents(&data);
        let message = startup_error(&scratch, "a.hcl", &agent_spec("x").render_config(&data));
        assert!(
            message.contains(expected) && message.contains(&data.display().to_string()),
            "{message}"
        );
        assert!(message.contains("data directory"), "the error must suggest a fix: {message}");
        let after = read_dir_contents(&data);
        assert!(
            before.iter().all(|(path, bytes)| after.get(path) == Some(bytes)),
            "{name} has changed"
        );
    }
    // Unrelated files that do not conflict are left in place.
    let data = scratch.path("shared");
    fs::create_dir(&data).unwrap();
    fs::write(data.join("notes"), "mine").unwrap();
    let mut node = agent_spec("shared");
    node.extra_hcl = format!("data_dir = \"{}\"", data.display());
    let agent = Agent::start(&scratch, node).unwrap_or_else(|error| panic!("{error}"));
    drop(agent);
    assert_eq!(fs::read_to_string(data.join("notes")).unwrap(), "mine");
}

/// Each kind of corruption causes a startup error that names the damaged file. The agent must
/// neither start with missing data nor modify the file.
#[test]
fn rejects_damaged_raft_log_without_modifying_it() {
    let subject = SeededAgent::start("damaged");
    let before = dump_state(&subject.agent);
    let SeededAgent { mut agent, scratch, .. } = subject;
    // After a clean shutdown no recovery runs at startup, so corruption must be detected
    // explicitly.
    agent.process.send_signal("INT").unwrap();
    agent.process.wait(WAIT_TIMEOUT).unwrap();
    let (spec, data) = (agent.spec.clone(), scratch.path("subject-data"));
    let log = data.join("raft/raft.db");
    let intact = fs::read(&log).unwrap();
    let overwrite = |offset: u64, bytes: &[u8]| {
        let mut file = File::options().write(true).open(&log).unwrap();
        file.seek(SeekFrom::Start(offset)).unwrap();
        file.write_all(bytes).unwrap();
    };
    let half = intact.len() as u64 / 2;
    let rows = intact.windows(6).enumerate().filter(|(_, window)| window == b"ours/5");
    let rows: Vec<u64> = rows.map(|(offset, _)| offset as u64).collect();
    let corruptions: [(&str, &dyn Fn()); 6] = [
        // Corrupt every occurrence of the key, because freed database pages retain stale copies.
        ("one byte changed", &|| rows.iter().for_each(|offset| overwrite(*offset, b"0"))),
        ("empty", &|| fs::write(&log, b"").unwrap()),
        ("header zeroed", &|| overwrite(0, &[0; 64])),
        ("noise", &|| fs::write(&log, vec![0xa5; 200_000]).unwrap()),
        ("truncated to half", &|| {
            File::options().write(true).open(&log).unwrap().set_len(half).unwrap()
        }),
        ("torn pages", &|| overwrite(4_096, &vec![0xa5; intact.len() - 4_096])),
    ];
    for (description, corrupt) in corruptions {
        fs::write(&log, &intact).unwrap();
        corrupt();
        let damaged = fs::read(&log).unwrap();
        let message = startup_error(&scratch, "damaged.hcl", &spec.render_config(&data));
        let prefix = format!("Error starting agent: \"{}\" cannot be used: ", log.display());
        assert!(message.starts_with(&prefix), "{description}: {message}");
        assert!(
            message.contains("restore the data directory from a backup"),
            "{description}: {message}"
        );
        assert!(fs::read(&log).unwrap() == damaged, "{description}: the log was changed");
    }
    fs::write(&log, &intact).unwrap();
    let agent = Agent::start(&scratch, spec).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(dump_state(&agent)["/v1/kv/?recurse"], before["/v1/kv/?recurse"]);
}

/// A damaged service file causes a warning, and the other services are restored.
#[test]
fn warns_about_and_skips_damaged_service_files() {
    let subject = SeededAgent::start("services");
    let body = r#"{"Name": "second", "Port": 2}"#;
    subject.agent.request_json("PUT", "/v1/agent/service/register", body).unwrap();
    let services = subject.scratch.path("subject-data").join("services");
    // The SHA-256 hash of the ID.
    let second = "16367aacb67a4a017c8da8ab95682ccb390863780f7114dda0a0e0c55644c7c4";
    fs::write(services.join(second), b"{\"half\": ").unwrap();
    fs::write(services.join("noise.json"), [0xff; 100]).unwrap();
    let subject = subject.kill_and_restart();
    let log = subject.agent.process.log();
    for name in [second, "noise.json"] {
        assert!(
            log.lines().any(|line| line.contains("WARN") && line.contains(name)),
            "{name}:\n{log}"
        );
    }
    subject.assert_unaffected();
}
