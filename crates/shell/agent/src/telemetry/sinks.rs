//! Push sinks for metrics. Counters and samples are sent as they occur, gauges every ten seconds.
//! An unreachable sink is retried, and metrics are dropped in the meantime.

use std::{io, time::Duration};

use failures::Failure;
use metrics::Measurement;
use tokio::{
    io::AsyncWriteExt,
    net::{TcpStream, UdpSocket, UnixDatagram, lookup_host},
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval, sleep_until, timeout},
};

use super::{
    MetricNames, datagrams,
    line::{Dialect, MetricType},
};
use crate::Agent;

/// Maximum number of measurements queued per sink.
const QUEUE_CAPACITY: usize = 4_096;
/// Maximum packet size in bytes, chosen to fit common MTUs.
const MAX_PACKET_BYTES: usize = 1_400;
/// Maximum time that a line is buffered.
const FLUSH_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between gauge reports.
const GAUGE_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout for connecting and sending. Also used as the retry delay after a failure.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transport {
    Udp,
    Tcp,
}

enum Connection {
    Udp(UdpSocket),
    Tcp(TcpStream),
    Unix(UnixDatagram),
}

/// A push sink for metrics, with its connection and send buffer.
struct Sink {
    /// Name of the configuration key, for logging.
    setting: &'static str,
    address: String,
    transport: Transport,
    dialect: Dialect,
    connection: Option<Connection>,
    /// Index of the resolved UDP address to try first.
    next_address: usize,
    /// Earliest time of the next attempt after a failure.
    retry_at: Option<Instant>,
    /// `true` once the sink has been logged as unreachable.
    is_down: bool,
    packet: String,
}

impl Agent {
    /// Sends metrics to the configured sinks in the background until the agent stops.
    pub(crate) fn spawn_metric_sinks(&self) {
        let config = self.startup_config().telemetry.clone();
        let tagged = Dialect::DogStatsd(config.dogstatsd_tags);
        let sinks = [
            ("telemetry.statsd_address", config.statsd, Transport::Udp, Dialect::Statsd),
            ("telemetry.statsite_address", config.statsite, Transport::Tcp, Dialect::Statsd),
            ("telemetry.dogstatsd_addr", config.dogstatsd, Transport::Udp, tagged),
        ];
        let mut queues = Vec::new();
        for (setting, address, transport, dialect) in sinks {
            let Some(address) = address else { continue };
            let (queue, measurements) = mpsc::channel(QUEUE_CAPACITY);
            queues.push(queue);
            let sink = Sink {
                setting,
                address,
                transport,
                dialect,
                connection: None,
                next_address: 0,
                retry_at: None,
                is_down: false,
                packet: String::new(),
            };
            let agent = self.clone();
            self.spawn(async move {
                let sending = Box::pin(sink.run(&agent, measurements));
                agent.stopping().run_until_cancelled(sending).await;
            });
        }
        if !queues.is_empty() {
            self.metrics().set_sinks(queues);
        }
    }
}

impl Sink {
    async fn run(mut self, agent: &Agent, mut measurements: mpsc::Receiver<Measurement>) {
        let mut gauges = interval(GAUGE_INTERVAL);
        gauges.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut names = self.sink_names(agent.metric_names());
        let mut flush = None;
        loop {
            tokio::select! {
                Some(measurement) = measurements.recv() => self.add_measurement(&names, &measurement).await,
                _ = gauges.tick() => {
                    names = self.sink_names(agent.metric_names());
                    for gauge in names.qualify(agent.raw_gauges().await) {
                        let labels = gauge.labels.iter().map(|(name, value)| (*name, &**value));
                        let value = gauge.value as f64;
                        let line = self.dialect.format_line(&gauge.name, labels, value, MetricType::Gauge);
                        self.add_line(&line).await;
                    }
                }
                () = sleep_until(flush.unwrap_or_else(Instant::now)), if flush.is_some() => {
                    self.flush_packet().await;
                }
            }
            flush = match (self.packet.is_empty(), flush) {
                (true, _) => None,
                (false, None) => Some(Instant::now() + FLUSH_INTERVAL),
                (false, deadline) => deadline,
            };
        }
    }

    /// Returns the naming rules for this sink. DogStatsD names omit the host name, because Datadog
    /// adds a host tag and its dashboards expect names without it.
    fn sink_names(&self, names: MetricNames) -> MetricNames {
        match self.dialect {
            Dialect::Statsd => names,
            Dialect::DogStatsd(_) => MetricNames { host: String::new(), ..names },
        }
    }

    async fn add_measurement(&mut self, names: &MetricNames, measurement: &Measurement) {
        let Measurement { series, kind, value } = measurement;
        if let Some(name) = names.full_name(series.name) {
            let labels = series.display_labels();
            let labels = labels.iter().map(|(name, value)| (*name, &**value));
            let line = self.dialect.format_line(&name, labels, *value, (*kind).into());
            self.add_line(&line).await;
        }
    }

    async fn add_line(&mut self, line: &str) {
        if self.packet.len() + line.len() > MAX_PACKET_BYTES {
            self.flush_packet().await;
        }
        self.packet.push_str(line);
    }

    async fn flush_packet(&mut self) {
        let packet = std::mem::take(&mut self.packet);
        if packet.is_empty() || self.retry_at.is_some_and(|retry_at| Instant::now() < retry_at) {
            return;
        }
        // A UDP delivery failure is reported only by the following send, so the first send on a new
        // socket does not show that the sink has recovered.
        let was_connected = self.connection.is_some();
        let sent = timeout(SEND_TIMEOUT, self.try_send(packet.as_bytes())).await;
        let setting = self.setting;
        let address = &self.address;
        match sent.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(()) if self.is_down && was_connected => {
                tracing::info!(setting, "metrics sink has recovered");
                Failure::Telemetry.clear(setting);
                self.is_down = false;
            }
            Ok(()) => {}
            Err(error) => {
                if !self.is_down {
                    failures::raise!(warn, Failure::Telemetry, setting, %error, setting, address, "failed to send metrics; retrying");
                }
                self.is_down = true;
                self.connection = None;
                self.retry_at = Some(Instant::now() + SEND_TIMEOUT);
            }
        }
    }

    async fn try_send(&mut self, packet: &[u8]) -> io::Result<()> {
        match &mut self.connection {
            Some(Connection::Udp(socket)) => socket.send(packet).await.map(drop),
            Some(Connection::Unix(socket)) => socket.send(packet).await.map(drop),
            Some(Connection::Tcp(stream)) => stream.write_all(packet).await,
            None => {
                self.connection = Some(self.connect_and_send(packet).await?);
                Ok(())
            }
        }
    }

    async fn connect_and_send(&mut self, packet: &[u8]) -> io::Result<Connection> {
        if self.transport == Transport::Tcp {
            let mut stream = TcpStream::connect(&self.address).await?;
            return stream.write_all(packet).await.map(|()| Connection::Tcp(stream));
        }
        if let Some(("unix" | "unixgram", path)) = self.address.split_once("://") {
            let socket = UnixDatagram::unbound()?;
            socket.connect(path)?;
            return socket.send(packet).await.map(|_| Connection::Unix(socket));
        }
        let addresses: Vec<_> = lookup_host(&self.address).await?.collect();
        datagrams::send_to_first_reachable(&addresses, &mut self.next_address, packet)
            .await
            .map(Connection::Udp)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn sink_recovers_when_listener_returns() {
        let listener = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);
        let mut sink = Sink {
            setting: "telemetry.statsd_address",
            address: address.clone(),
            transport: Transport::Udp,
            dialect: Dialect::Statsd,
            connection: None,
            next_address: 0,
            retry_at: None,
            is_down: false,
            packet: String::new(),
        };
        let mut down = Vec::new();
        let mut listener = None;
        for number in 0..6 {
            if number == 4 {
                listener = Some(UdpSocket::bind(&address).await.unwrap());
            }
            sink.retry_at = None;
            sink.add_line("a:1|c\n").await;
            sink.flush_packet().await;
            down.push(sink.is_down);
        }
        assert_eq!(down, [false, true, true, true, true, false]);
        drop(listener);
    }
}
