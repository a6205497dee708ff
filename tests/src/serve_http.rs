//! A small HTTP service with controllable health. It returns 503 after a request to `/fail`, and
//! 200 again after a request to `/ok`.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Serves on a loopback port until the process exits.
pub fn run(port: u16) -> io::Result<()> {
    serve(&TcpListener::bind((Ipv4Addr::LOCALHOST, port))?)
}

pub fn serve(listener: &TcpListener) -> io::Result<()> {
    let port = listener.local_addr()?.port();
    let healthy = Arc::new(AtomicBool::new(true));
    for stream in listener.incoming() {
        let (stream, healthy) = (stream?, Arc::clone(&healthy));
        // Ignore clients that disconnect mid-request.
        std::thread::spawn(move || drop(handle_connection(stream, port, &healthy)));
    }
    Ok(())
}

fn handle_connection(stream: TcpStream, port: u16, healthy: &AtomicBool) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    let mut reader = BufReader::new(stream);
    let mut request = String::new();
    reader.read_line(&mut request)?;
    let mut header = String::new();
    while reader.read_line(&mut header)? > 2 {
        header.clear();
    }
    let path = request.split(' ').nth(1).unwrap_or("/");
    let (status, body) = respond(path, port, healthy);
    let length = body.len();
    let mut stream = reader.into_inner();
    write!(
        stream,
        "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    )
}

fn respond(path: &str, port: u16, healthy: &AtomicBool) -> (&'static str, String) {
    match path {
        "/fail" => {
            healthy.store(false, Ordering::Relaxed);
            ("200 OK", "answering 503 from now on\n".to_owned())
        }
        "/ok" => {
            healthy.store(true, Ordering::Relaxed);
            ("200 OK", "answering 200 from now on\n".to_owned())
        }
        _ if healthy.load(Ordering::Relaxed) => ("200 OK", format!("ok from port {port}\n")),
        _ => ("503 Service Unavailable", "told to fail\n".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fail_and_ok_toggle_health() {
        let healthy = AtomicBool::new(true);
        let mut statuses = Vec::new();
        for path in ["/", "/fail", "/", "/any", "/ok", "/"] {
            statuses.push(respond(path, 7, &healthy).0.split(' ').next());
        }
        assert_eq!(statuses, ["200", "200", "503", "503", "200", "200"].map(Some));
    }
}
