//! The faults of a seed. They overlap, prefer the leader, and are all repaired in the end.

use std::{sync::atomic::Ordering, time::Duration};

use server::TransferLeadership;

use crate::{
    history::Violation,
    network::Link,
    plan::{AgentId, below, millis, one_in, pick},
    process,
    register::CALLER,
    world::{MAX_LATENCY, World, new_disk},
};

/// Maximum wait for a disk write during which the power can fail.
const POWER_FAILURE_WAIT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// Nothing reaches the agent, or nothing leaves it, or both.
    Isolation,
    /// The agents are divided in two groups.
    Partition,
    /// Some links fail in one direction.
    OneWayLinks,
    /// Packets are lost and retransmitted.
    PacketLoss,
    /// Packets are lost for good, so that their connections go silent.
    BlackHole,
    Latency,
    ConnectionReset,
    /// Like `SIGSTOP`: the process stands still, but its clocks do not.
    Pause,
    /// Like a pause, but the monotonic clock stands still too.
    Suspend,
    /// Like `SIGKILL`: the kernel closes the connections and keeps unsynced writes.
    Kill,
    /// The machine goes silent, if possible between a write and its sync.
    PowerFailure,
    /// All servers of a cluster lose power.
    Blackout,
    FullDisk,
    SlowDisk,
    /// A server returns with an empty disk.
    WipedDisk,
    LeadershipTransfer,
}

const FAULTS: [Fault; 16] = [
    Fault::Isolation,
    Fault::Partition,
    Fault::OneWayLinks,
    Fault::PacketLoss,
    Fault::BlackHole,
    Fault::Latency,
    Fault::ConnectionReset,
    Fault::Pause,
    Fault::Suspend,
    Fault::Kill,
    Fault::PowerFailure,
    Fault::Blackout,
    Fault::FullDisk,
    Fault::SlowDisk,
    Fault::WipedDisk,
    Fault::LeadershipTransfer,
];

/// A later step of a fault.
#[derive(Debug)]
enum Action {
    Hold(Vec<Link>),
    Release(Vec<Link>),
    StopDropping(Vec<Link>),
    RestoreLatency(Vec<Link>),
    Resume(AgentId, Fault),
    /// Cuts the power for the given time. It is due early if the disk has crashed.
    CutPower(AgentId, Duration),
    Start(AgentId),
    FreeSpace(AgentId),
    RestoreDiskSpeed(AgentId),
}

#[derive(Debug)]
pub(crate) struct Faults {
    /// The faults of this seed. With fewer kinds, rare combinations of them occur more often.
    enabled: Vec<Fault>,
    max_interval_ms: u64,
    next_at: Duration,
    scheduled: Vec<(Duration, Action)>,
}

impl Faults {
    pub(crate) fn new() -> Self {
        let mut enabled: Vec<Fault> = FAULTS.into_iter().filter(|_| one_in(2)).collect();
        enabled.push(pick(&FAULTS[..3]));
        let max_interval_ms = pick(&[3_000, 5_000, 8_000]);
        Self { enabled, max_interval_ms, next_at: process::now(), scheduled: Vec::new() }
    }

    pub(crate) fn is_repaired(&self) -> bool {
        self.scheduled.is_empty()
    }

    /// Starts a fault if one is due.
    pub(crate) fn inject(&mut self, world: &mut World) {
        if process::now() < self.next_at {
            return;
        }
        self.next_at = process::now() + millis(100..self.max_interval_ms);
        let any = pick(&world.agents.keys().copied().collect::<Vec<_>>());
        let target = world.leader(any.cluster).filter(|_| one_in(2)).unwrap_or(any);
        let fault = pick(&self.enabled);
        let duration = if one_in(3) { millis(100..1_200) } else { millis(1_200..8_000) };
        if self.start_network_fault(world, fault, target, duration)
            || self.start_machine_fault(world, fault, target, duration)
        {
            tracing::warn!("fault: {fault:?} at {target} for {duration:?}");
            world.history.note(&format!("faults: {fault:?}"), (target, duration));
        }
    }

    fn start_network_fault(
        &mut self,
        world: &World,
        fault: Fault,
        target: AgentId,
        duration: Duration,
    ) -> bool {
        let (ip, all) = (target.ip(), all_links(world));
        let own = links_of(world, target);
        let held: Vec<Link> = match fault {
            Fault::Isolation => match below(4) {
                0 => own.into_iter().filter(|link| link.0 == ip).collect(),
                1 => own.into_iter().filter(|link| link.1 == ip).collect(),
                _ => own,
            },
            Fault::Partition => {
                let others = world.agents.keys().filter(|_| one_in(3)).map(|id| id.ip());
                let group: Vec<_> = others.chain([ip]).collect();
                all.into_iter().filter(|(a, b)| group.contains(a) != group.contains(b)).collect()
            }
            Fault::OneWayLinks => all.into_iter().filter(|_| one_in(4)).collect(),
            Fault::PacketLoss => {
                for _ in 0..duration.as_millis() / 100 {
                    let (link, at) = (pick(&own), millis(0..duration.as_millis() as u64));
                    self.schedule(at, Action::Hold(vec![link]));
                    self.schedule(at + millis(200..700), Action::Release(vec![link]));
                }
                return true;
            }
            Fault::BlackHole => {
                let links: Vec<Link> = own.into_iter().filter(|_| one_in(2)).collect();
                links.iter().for_each(|(from, to)| world.kernels.partition_oneway(*from, *to));
                self.schedule(duration / 8, Action::StopDropping(links));
                return true;
            }
            Fault::Latency => {
                let max = millis(50..1_000);
                own.iter()
                    .for_each(|(a, b)| world.kernels.set_link_max_message_latency(*a, *b, max));
                self.schedule(duration, Action::RestoreLatency(own));
                return true;
            }
            Fault::ConnectionReset => {
                world.network.reset(ip);
                return true;
            }
            _ => return false,
        };
        self.hold(world, held, duration);
        true
    }

    fn start_machine_fault(
        &mut self,
        world: &mut World,
        fault: Fault,
        target: AgentId,
        duration: Duration,
    ) -> bool {
        // A cluster that has lost a majority of its disks needs an operator.
        let may_wipe = self.is_repaired() && world.check_formed().is_ok();
        if fault == Fault::Blackout {
            for id in world.servers(target.cluster).collect::<Vec<_>>() {
                self.start_machine_fault(world, Fault::PowerFailure, id, millis(100..2_000));
            }
            return true;
        }
        let is_losing_power = self
            .scheduled
            .iter()
            .any(|(_, it)| matches!(it, Action::CutPower(id, _) if *id == target));
        let agent = world.agent_mut(target);
        match fault {
            _ if !agent.is_running() || is_losing_power => return false,
            Fault::Pause | Fault::Suspend => {
                agent.is_paused = true;
                self.schedule(duration, Action::Resume(target, fault));
            }
            Fault::Kill => {
                agent.kill();
                self.schedule(duration, Action::Start(target));
            }
            Fault::PowerFailure => {
                agent.machine.disk.crash_at_next_sync();
                self.schedule(POWER_FAILURE_WAIT, Action::CutPower(target, duration));
            }
            Fault::FullDisk if target.is_server => {
                let disk = &agent.machine.disk;
                if one_in(2) {
                    disk.set_full()
                } else {
                    disk.set_capacity(Some(disk.used_bytes()))
                }
                agent.machine.is_disk_full.store(true, Ordering::Relaxed);
                self.schedule(duration, Action::FreeSpace(target));
            }
            Fault::SlowDisk if target.is_server => {
                agent.machine.disk.set_commit_delay(millis(50..1_500));
                self.schedule(duration, Action::RestoreDiskSpeed(target));
            }
            Fault::WipedDisk if target.is_server && may_wipe => {
                agent.kill();
                agent.machine.disk = new_disk();
                self.enabled.retain(|other| *other != fault);
                self.schedule(duration, Action::Start(target));
            }
            Fault::LeadershipTransfer => {
                agent.with(|started| {
                    let cluster = started.clients.cluster.clone();
                    tokio::spawn(async move {
                        cluster.operate(CALLER, TransferLeadership { to: None }).await
                    })
                });
            }
            _ => return false,
        }
        true
    }

    fn hold(&mut self, world: &World, links: Vec<Link>, duration: Duration) {
        tracing::info!("holding {links:?}");
        world.network.hold(&links);
        self.schedule(duration, Action::Release(links));
    }

    fn schedule(&mut self, delay: Duration, action: Action) {
        self.scheduled.push((process::now() + delay, action));
    }

    /// Runs the actions that are due. Must follow every step.
    pub(crate) fn advance(&mut self, world: &mut World) -> Result<(), Violation> {
        let is_due = |(at, action): &mut (Duration, Action)| {
            *at <= process::now()
                || matches!(action, Action::CutPower(id, _) if world.agents[id].has_lost_power())
        };
        let due: Vec<_> = self.scheduled.extract_if(.., is_due).collect();
        due.into_iter().try_for_each(|(_, action)| self.perform(world, action))
    }

    fn perform(&mut self, world: &mut World, action: Action) -> Result<(), Violation> {
        tracing::info!("fault continues: {action:?}");
        match action {
            Action::Hold(links) => world.network.hold(&links),
            Action::Release(links) => world.network.release(&links),
            Action::StopDropping(links) => {
                links.into_iter().for_each(|(from, to)| world.kernels.repair_oneway(from, to));
            }
            Action::RestoreLatency(links) => links
                .into_iter()
                .for_each(|(a, b)| world.kernels.set_link_max_message_latency(a, b, MAX_LATENCY)),
            Action::Resume(id, fault) => {
                let agent = world.agent_mut(id);
                agent.is_paused = false;
                if let (Fault::Suspend, Some(process)) = (fault, &mut agent.process) {
                    process.wake_from_suspend();
                }
            }
            Action::CutPower(id, duration) => {
                if world.agents[&id].has_lost_power() {
                    world.history.note("power failures during a write", id)
                } else {
                    world.agents[&id].machine.disk.crash()
                }
                world.agent_mut(id).kill();
                world.network.reset(id.ip());
                self.hold(world, links_of(world, id), duration);
                self.schedule(duration, Action::Start(id));
            }
            Action::Start(id) => world.agent_mut(id).start()?,
            Action::FreeSpace(id) => {
                let machine = &world.agents[&id].machine;
                machine.disk.free_space();
                machine.disk.set_capacity(None);
                machine.is_disk_full.store(false, Ordering::Relaxed);
            }
            Action::RestoreDiskSpeed(id) => {
                world.agents[&id].machine.disk.set_commit_delay(millis(0..8));
            }
        }
        Ok(())
    }
}

fn all_links(world: &World) -> Vec<Link> {
    let ips = || world.agents.keys().map(|id| id.ip());
    ips().flat_map(|from| ips().map(move |to| (from, to))).filter(|(from, to)| from != to).collect()
}

pub(crate) fn links_of(world: &World, id: AgentId) -> Vec<Link> {
    all_links(world).into_iter().filter(|(from, to)| [*from, *to].contains(&id.ip())).collect()
}
