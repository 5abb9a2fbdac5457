//! Where the demo's servers listen.

use ottla::Builder;
use ottla_runtime::address::Address;

/// The nodes, the registry and the console.
const PORTS: u16 = 5;
const LOOPBACK: &str = "127.0.0.1";

/// The host and the first port of `--listen`.
pub struct Addresses(Address);

impl Addresses {
    pub fn new(listen: &Address) -> Result<Addresses, String> {
        let highest = u16::MAX - (PORTS - 1);
        if listen.port > highest {
            return Err(format!(
                "--listen {listen}: the demo needs the next four ports too: use one up to {highest}"
            ));
        }
        if listen.is_wildcard() && listen.port == 0 {
            return Err(format!(
                "--listen {listen}: all interfaces are for a container, which needs fixed ports: \
                 use --listen :9092"
            ));
        }
        Ok(Addresses(listen.clone()))
    }

    pub fn apply(&self, mut builder: Builder, nodes: u16) -> Builder {
        assert_eq!(nodes + 2, PORTS, "each server has a port");
        let Address { host, port: first } = &self.0;
        let at = |host: &str, port| {
            let host = host.to_owned();
            Address { host, port }.to_string()
        };
        let after_nodes = |index: u16| match first {
            0 => 0,
            _ => first + nodes + index,
        };
        builder = builder.listen(&at(host, 0));
        builder = builder.set("schema-registry", &at(host, after_nodes(0)));
        if *first != 0 {
            builder = builder.first_port(*first);
        }
        let console = after_nodes(1);
        if !self.0.is_wildcard() {
            // Its token must not cross a network unencrypted.
            return builder.set("console", &at(LOOPBACK, console));
        }
        builder = builder.set("console", &at(host, console));
        builder.set("console-url", &format!("http://{}", at(LOOPBACK, console)))
    }

    /// A warning if the servers are open to other machines, or closed to a container's host.
    pub fn warning(&self) -> Option<&'static str> {
        if !self.0.is_loopback() {
            return Some(
                "The nodes and the registry have no login, so every machine that reaches them can use them.",
            );
        }
        let is_container = std::process::id() == 1;
        is_container.then_some(
            "These addresses work only inside the container. To use them outside, run it with\n\
             -p 127.0.0.1:9092-9096:9092-9096, and the demo with --listen :9092.",
        )
    }
}
