//! The transport between agents and servers: HTTP/2 on the server RPC port.
