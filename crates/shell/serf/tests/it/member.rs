//! Starts members on loopback.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use metrics::Metrics;
use model::{
    GossipKey, Keyring,
    member::{MemberStatus, Members},
};
use serf::{Config, Serf, SerfOptions};
use tokio::{
    net::{TcpListener, UdpSocket},
    time::timeout,
};

pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

pub(crate) struct TestMember {
    pub(crate) serf: Serf,
    pub(crate) address: SocketAddr,
    pub(crate) metrics: Arc<Metrics>,
}

pub(crate) fn key(byte: u8) -> GossipKey {
    GossipKey::from_bytes(vec![byte; 32]).unwrap()
}

pub(crate) fn encrypted(byte: u8) -> impl Fn(&mut SerfOptions) {
    move |options| options.keyring = Keyring::new([key(byte)])
}

/// Binds the same free port for UDP and TCP.
pub(crate) async fn bind() -> (UdpSocket, TcpListener) {
    loop {
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()).await {
            return (udp, tcp);
        }
    }
}

impl TestMember {
    /// Starts a member with short timers, whose node ID is `id-NAME`.
    pub(crate) async fn start(name: &str, adjust: impl FnOnce(&mut SerfOptions)) -> Self {
        let (udp, tcp) = bind().await;
        let address = tcp.local_addr().unwrap();
        let metrics = Arc::<Metrics>::default();
        let tags = [("dc".into(), "dc1".into()), ("id".into(), format!("id-{name}").into())];
        let mut config = Config::new(name.into(), address, tags.into());
        config.timing.gossip_interval = Duration::from_millis(100);
        config.timing.probe_interval = Duration::from_millis(400);
        config.timing.probe_timeout = Duration::from_millis(200);
        config.timing.push_pull_interval = Duration::from_secs(2);
        let mut options = SerfOptions::new(config, metrics.clone());
        adjust(&mut options);
        Self { serf: Serf::start(options, udp, tcp).unwrap(), address, metrics }
    }

    pub(crate) async fn join(&self, other: &Self) {
        self.serf.join(other.address).await.unwrap();
    }

    pub(crate) async fn wait(&self, condition: impl FnMut(&Members) -> bool) {
        let mut members = self.serf.members();
        let has_held = timeout(DEADLINE, members.wait_for(condition)).await.is_ok();
        assert!(has_held, "{:?}", *members.borrow());
    }

    pub(crate) async fn wait_for(&self, name: &str, status: MemberStatus) {
        self.wait(|members| members.get(name).is_some_and(|member| member.status == status)).await;
    }

    pub(crate) fn count(&self, name: &str) -> u64 {
        let (_, readings) = self.metrics.read();
        readings.iter().filter(|row| row.series.name == name).map(|row| row.total.count()).sum()
    }
}
