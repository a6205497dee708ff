//! The emulated link and the buffering proxy, on which the other tests rely.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use product_tests::hosts::{self, Host, TIMEOUT};
use product_tests::link::{self, Connection, Shape};
use product_tests::outbound::{HttpProxy, PASSWORD};

#[test]
fn link_carries_or_loses_the_packets_of_its_two_hosts() {
    hosts::test(|network| {
        let [one, two, three, four] = network.hosts(["one", "two", "three", "four"]);
        link::connect(&one, &two, Shape::SLOW);
        link::connect(&three, &four, Shape { loss_percent: 100, ..Shape::SLOW });
        for server in [&two, &four] {
            link::serve(server.inside(|| TcpListener::bind((server.address, 9001))).unwrap());
            let stream = one.inside(|| TcpStream::connect((server.address, 9001))).unwrap();
            Connection::open(stream).unwrap().fetch(50_000).unwrap();
        }
        assert!(three.connect(four.address, 9001).is_err());
    });
}

#[test]
fn proxy_reads_ahead_of_its_receiver_and_closes_idle_connections() {
    // More than the kernel's socket buffers hold.
    const BYTES: usize = 32 << 20;
    hosts::test(|network| {
        let host = network.host("proxy");
        let proxy = HttpProxy::start(&host, 3128, "target:443");
        proxy.set_buffer(4 * BYTES);
        let [mut client, mut server] = connect_through(&host, &proxy);
        client.write_all(&vec![0; BYTES]).unwrap();
        client.shutdown(Shutdown::Write).unwrap();
        assert_eq!(server.read_to_end(&mut Vec::new()).unwrap(), BYTES);

        proxy.set_idle_timeout(Some(Duration::from_millis(100)));
        for stream in &mut connect_through(&host, &proxy) {
            assert_eq!(stream.read(&mut [0]).unwrap(), 0);
        }
    });
}

/// Returns the client's and the server's end of a connection.
fn connect_through(host: &Host, proxy: &HttpProxy) -> [TcpStream; 2] {
    let listener = host.inside(|| TcpListener::bind((host.address, 0))).unwrap();
    proxy.set_backends(vec![listener.local_addr().unwrap()]);
    let mut client = host.connect(host.address, 3128).unwrap();
    let user = BASE64_STANDARD.encode(format!("user:{PASSWORD}"));
    write!(client, "CONNECT target:443 HTTP/1.1\r\nProxy-Authorization: Basic {user}\r\n\r\n")
        .unwrap();
    let mut response = [0; 19];
    client.read_exact(&mut response).unwrap();
    assert_eq!(&response, b"HTTP/1.1 200 OK\r\n\r\n");
    [client, listener.accept().unwrap().0].map(|stream| {
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(TIMEOUT)).unwrap();
        stream
    })
}
