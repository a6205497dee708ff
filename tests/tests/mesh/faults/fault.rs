//! A fault of a call, and the procedure that every one of them goes through.

use product_tests::poll;
use serde_json::Value;

use super::report::{self, Expected, STEP_TIMEOUT};
use super::system::{Side, System};

const STEADY_TRACES: usize = 10;

/// A further command that must notice the fault.
#[derive(Clone, Copy)]
enum Witness {
    Command(Side, &'static str),
    /// The same trace in the destination's cluster, which may see more than a peer is told.
    Destination,
    /// `consul peering doctor`, if the call is between peers.
    PeeringDoctor(Side),
}

pub(super) struct Fault {
    name: &'static str,
    plant: fn(&mut System),
    expected: Expected,
    actor: Side,
    /// Start of the command that the finding must offer. Empty if its remedy is advice.
    command: &'static str,
    /// The step that the finding asks for after its command, given the command's output.
    follow_up: fn(&mut System, &str),
    breaks_call: bool,
    witnesses: Vec<(Witness, Vec<&'static str>)>,
}

impl Fault {
    pub(super) fn new(name: &'static str, plant: fn(&mut System)) -> Self {
        Self {
            name,
            plant,
            expected: Expected::default(),
            actor: Side::Caller,
            command: "",
            follow_up: |_, _| {},
            breaks_call: true,
            witnesses: Vec::new(),
        }
    }

    /// Sets the finding of `consul troubleshoot call`, and the side that must act on it.
    pub(super) fn broken(self, actor: Side, code: &'static str, texts: &[&'static str]) -> Self {
        Self { actor, expected: Expected::new("broken", code, texts), ..self }
    }

    pub(super) fn unknown(self, actor: Side, code: &'static str, texts: &[&'static str]) -> Self {
        Self { actor, expected: Expected::new("unknown", code, texts), ..self }
    }

    pub(super) fn warning(self, actor: Side, code: &'static str, texts: &[&'static str]) -> Self {
        Self { actor, expected: Expected::new("warning", code, texts), breaks_call: false, ..self }
    }

    /// Marks an unusual setup that is no fault, and so must have no finding.
    pub(super) fn harmless(self) -> Self {
        Self { expected: Expected::new("ok", "", &[]), ..self }
    }

    /// Marks a fault that only hinders the diagnosis.
    pub(super) fn call_succeeds(self) -> Self {
        Self { breaks_call: false, ..self }
    }

    pub(super) fn fixed_by(self, command: &'static str) -> Self {
        Self { command, ..self }
    }

    pub(super) fn followed_by(self, follow_up: fn(&mut System, &str)) -> Self {
        Self { follow_up, ..self }
    }

    /// Requires `consul LINE` to print `texts`, and to exit as the trace does.
    pub(super) fn also(self, side: Side, line: &'static str, texts: &[&'static str]) -> Self {
        self.witnessed(Witness::Command(side, line), texts)
    }

    /// Requires evidence that only the destination's cluster may see.
    pub(super) fn explained(self, texts: &[&'static str]) -> Self {
        self.witnessed(Witness::Destination, texts)
    }

    pub(super) fn peering_doctor(self, side: Side, texts: &[&'static str]) -> Self {
        self.witnessed(Witness::PeeringDoctor(side), texts)
    }

    fn witnessed(mut self, witness: Witness, texts: &[&'static str]) -> Self {
        self.witnesses.push((witness, texts.to_vec()));
        self
    }

    fn check(&self, system: &mut System) -> Result<(), String> {
        if self.expected.status == "ok" {
            return wait_until_healthy(system);
        }
        let finding = self.wait_for_finding(system)?;
        let is_peer = self.actor == Side::Destination && system.is_peered();
        let actor = if is_peer { "east" } else { "" };
        if finding["Actor"] != actor {
            return Err(format!("the actor should be {actor:?}: {finding}"));
        }
        self.check_witnesses(system, &finding)?;
        let commands = report::commands(&finding);
        match (self.command, commands.first()) {
            ("", None) => Ok(()),
            // The commands of an unchecked hop only gather facts.
            ("", Some(_)) if self.expected.status == "unknown" => Ok(()),
            ("", Some(_))
                if commands
                    .iter()
                    .all(|it| report::is_diagnostic(it) || report::starts_proxy(it)) =>
            {
                report::apply_remedy(system.cluster(self.actor).agent(), &finding).map(drop)
            }
            // A peer withholds the names of its proxies, so the details have only a template.
            (start, None) if is_peer && finding["Details"].to_string().contains(start) => Ok(()),
            (start, Some(command)) if !start.is_empty() && command.starts_with(start) => {
                let output = report::apply_remedy(system.cluster(self.actor).agent(), &finding)?;
                (self.follow_up)(system, &output);
                system.wait_until_settled().map_err(|e| format!("after {commands:?}: {e}"))
            }
            _ => Err(format!("the remedy should be {:?}: {finding}", self.command)),
        }
    }

    fn check_witnesses(&self, system: &System, finding: &Value) -> Result<(), String> {
        let exit_code = if self.expected.status == "unknown" { 3 } else { 1 };
        for (witness, texts) in &self.witnesses {
            let (side, line) = match (*witness, system.is_peered()) {
                (Witness::Command(side, line), _) => (side, line),
                (Witness::Destination, false) => (Side::Destination, "troubleshoot call web api"),
                (Witness::Destination, true) => {
                    let told = finding.to_string();
                    if texts.iter().any(|text| told.contains(text)) {
                        return Err(format!("the peer was told {texts:?}: {finding}"));
                    }
                    (Side::Destination, "troubleshoot call peer:west/web api")
                }
                (Witness::PeeringDoctor(side), true) => match side {
                    Side::Caller => (side, "peering doctor -name=east"),
                    Side::Destination => (side, "peering doctor -name=west"),
                },
                (Witness::PeeringDoctor(_), false) => continue,
            };
            let agent = system.cluster(side).agent();
            let attempt = || report::expect_output(agent, line, Some(exit_code), texts);
            // Keep calling, because a verdict may need a failure that is still current.
            poll::until(STEP_TIMEOUT, || attempt().inspect_err(|_| drop(system.call())))?;
        }
        Ok(())
    }

    /// Waits for the expected finding. Fails if one trace succeeds between two failed calls.
    fn wait_for_finding(&self, system: &System) -> Result<Value, String> {
        let (agent, arguments) = (system.cluster(Side::Caller).agent(), system.arguments());
        poll::until(STEP_TIMEOUT, || {
            match system.call() {
                Ok(()) if self.breaks_call => return Err("the call succeeds".to_owned()),
                Err(error) if !self.breaks_call => return Err(format!("the call fails: {error}")),
                _ => {}
            }
            let report = system.diagnose()?;
            if self.breaks_call && report.is_success() && system.call().is_err() {
                return Ok(Err(format!("the call fails, yet: {}", report.describe())));
            }
            let finding = report.find(&self.expected)?;
            report.expect_single_cause()?;
            // An operator copies a command from the text, and the test from the JSON.
            if !report::commands(finding).is_empty() {
                let line = format!("troubleshoot call {arguments}");
                report::expect_same_text(agent, &line, &report, &self.expected)?;
            }
            Ok(Ok(finding.clone()))
        })
        .unwrap_or_else(Err)
    }
}

fn wait_until_healthy(system: &System) -> Result<(), String> {
    poll::until(STEP_TIMEOUT, || {
        system.call()?;
        system.diagnose()?.expect_healthy()
    })
}

/// Waits until no diagnostic command of either cluster has a finding.
fn wait_for_no_findings(system: &System) -> Result<(), String> {
    system.wait_until_settled()?;
    wait_until_healthy(system)?;
    let sides = [Side::Caller, Side::Destination];
    for side in sides.into_iter().take(1 + usize::from(system.is_peered())) {
        let agent = system.cluster(side).agent();
        for command in ["troubleshoot proxies", "doctor"] {
            report::wait_until_healthy(agent, command)?;
        }
        if system.is_peered() {
            let prints = |text| report::expect_output(agent, "peering doctor", Some(0), &[text]);
            let doctor = || prints("OK").or_else(|_| prints(" intermittent"));
            poll::until(STEP_TIMEOUT, doctor)?;
        }
    }
    Ok(())
}

/// Plants each fault in a healthy system, and panics with all that were misdiagnosed.
pub(super) fn plant_each(system: &mut System, tables: &[fn() -> Vec<Fault>]) {
    wait_for_no_findings(system).unwrap_or_else(|error| panic!("before any fault: {error}"));
    // Polling for a single healthy trace would hide a false alarm that comes and goes.
    let is_steady = || (0..STEADY_TRACES).try_for_each(|_| system.diagnose()?.expect_healthy());
    poll::until(STEP_TIMEOUT, is_steady).unwrap_or_else(|error| panic!("unsteady: {error}"));
    let mut failures = Vec::new();
    for fault in tables.iter().flat_map(|table| table()) {
        let name = format!("{} ({:?})", fault.name, system.kind());
        (fault.plant)(system);
        failures.extend(fault.check(system).err().map(|error| format!("{name}: {error}")));
        system.restore();
        if let Err(error) = system.wait_until_settled() {
            failures.push(format!("after the reversal of {name}: {error}"));
            break;
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    wait_for_no_findings(system).unwrap_or_else(|error| panic!("after all faults: {error}"));
}
