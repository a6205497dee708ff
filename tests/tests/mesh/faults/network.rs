//! Faults on the way to a sidecar whose health checks all pass.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};

use product_tests::ports::free_port;
use socket2::{Domain, Socket, Type};

use super::fault::Fault;
use super::system::Side::{Caller, Destination};
use super::system::System;

pub(super) fn ports() -> Vec<Fault> {
    vec![
        Fault::new("the sidecar's port is closed", |system| system.misdirect(free_port())).broken(
            Destination,
            "reach.failed",
            &["cannot connect to api", "refused", "address that it is registered with"],
        ),
        Fault::new("a firewall drops connections to the sidecar", drop_connections)
            .broken(Destination, "reach.timeout", &["A firewall", "Allow TCP to 127.0.0.1:"])
            .peering_doctor(Caller, &["api", "127.0.0.1:"]),
        Fault::new("the sidecar is registered with the application's port", |system| {
            system.misdirect(system.application_port());
        })
        .broken(Destination, "certificate.not-tls", &["does not speak", "register another port"])
        .peering_doctor(Caller, &["no TLS handshake", "another program"]),
    ]
}

fn drop_connections(system: &mut System) {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
    let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    listener.bind(&address.into()).unwrap();
    // The kernel drops every SYN while the accept queue is full, as a firewall would.
    listener.listen(0).unwrap();
    let queued = TcpStream::connect(address).unwrap();
    system.on_restore(move |_| drop((listener, queued)));
    system.misdirect(address.port());
    system.expect_hanging_calls();
}
