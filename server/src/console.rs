//! Starts the web console: alone with `ottla console`, or beside a node with `serve --console`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use ottla_cli::{Context, Error, Flags};
use ottla_console::{Console, Listener, Target};
use ottla_runtime::address::Address;
use ottla_runtime::configuration::Configuration;
use ottla_runtime::console::{ClientRoute, ConsoleSettings};
use ottla_runtime::node::{Failure, Node};
use ottla_web::{HostCheck, RegistryAccess};

use crate::console_link::ConsoleLink;

const EXAMPLES: &str = "\
Examples:
  ottla console
  ottla console --profile prod --listen 127.0.0.1:8081
  ottla console --sql http://127.0.0.1:8088
  ottla console -b kafka1:9092 --listen :8443 --keystore console.pem

If the cluster uses SASL, each user logs in with their own credentials. Otherwise the URL contains
an access token. Unless the output is a terminal, that URL goes to a private file, whose path is printed.";

/// The arguments of `ottla console`.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct Arguments {
    /// Where to listen; beyond loopback, this needs --keystore or --url
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8080", value_parser = Address::parse)]
    listen: Address,

    /// The URL at which browsers reach the console through a proxy or a forwarded port
    #[arg(long)]
    url: Option<String>,

    /// Serve HTTPS, with the key and the certificates in this PEM file
    #[arg(long, value_name = "FILE")]
    keystore: Option<PathBuf>,

    /// The URL of a worker (ottla sql serve) for the SQL page
    #[arg(long, value_name = "URL")]
    sql: Option<String>,

    /// Verify that worker with the CAs in this PEM file [default: the system's CAs]
    #[arg(long, value_name = "FILE")]
    sql_truststore: Option<PathBuf>,

    #[command(flatten)]
    flags: Flags,
}

/// Runs a console until a signal arrives, and returns the exit code.
pub fn run(arguments: Arguments) -> u8 {
    let settings = ConsoleSettings {
        address: (arguments.listen, "--listen".into()),
        url: arguments.url.map(|it| (it, "--url".into())),
        keystore: arguments.keystore.map(|it| (it, "--keystore".into())),
        sql: arguments.sql.map(|it| (it, "--sql".into())),
        sql_truststore: (arguments.sql_truststore).map(|it| (it, "--sql-truststore".into())),
    };
    ottla_cli::run_with(arguments.flags, |cx: &Context| {
        // The cluster need not be up yet: the pages wait for it.
        let resolved = cx.resolved()?;
        // A mistake in the registry's settings should fail now, not at each login.
        resolved.registry()?;
        let mut target = Target::new(resolved.connection.clone());
        (target.read_only, target.cluster_id) = (resolved.read_only, resolved.cluster_id.clone());
        let listener = Listener::bind(&settings, "--").map_err(|failure| match failure {
            Failure::Misuse(why) => Error::usage(why),
            Failure::Broken(why) => Error::failed(why),
        })?;
        let interrupt = cx.interrupt();
        let console = listener.serve(target);
        let console =
            console.map_err(|why| Error::failed(why).within("cannot start the console"))?;
        let link = ConsoleLink::publish(console.url(), None).map_err(Error::failed)?;
        let file = link.file.as_ref().map(|it| it.to_string_lossy());
        let object = serde_json::json!({ "url": link.url, "token_file": file });
        cx.out.object(&object)?;
        link.lines().iter().try_for_each(|it| cx.out.line(it))?;
        cx.out.flush()?;
        interrupt.until(std::future::pending::<()>());
        Ok(())
    })
}

/// The console of a node that has not started yet. Its errors come before any data is touched.
pub(crate) struct NodeConsole {
    listener: Listener,
    route: ClientRoute,
}

impl NodeConsole {
    /// Binds the port, if the configuration has a console.
    pub fn prepare(node: &Configuration) -> Result<Option<NodeConsole>, Failure> {
        let Some(settings) = &node.console else {
            return Ok(None);
        };
        let misuse = |why: &str| Failure::Misuse(format!("{}: {why}", settings.address.1));
        if node.quorum.without_clients {
            return Err(misuse(
                "a dedicated controller serves no clients: run the console on a broker",
            ));
        }
        let route =
            ClientRoute::choose(&node.listeners, &node.security, &node.statics).map_err(misuse)?;
        let listener = Listener::bind(settings, "--console-")?;
        Ok(Some(NodeConsole { listener, route }))
    }

    /// Starts to serve.
    pub fn start(
        self,
        node: &Node,
        registry: Option<(RegistryAccess, SocketAddr)>,
    ) -> Result<Console, String> {
        let failed = |why: String| format!("cannot start the console: {why}");
        let listener = &node.told[self.route.listener];
        let bootstrap = listener.address.to_string();
        let hosts = (self.route.has_acls).then(|| HostCheck::new(node.handle(), &listener.name));
        let mut target = Target::of_node(&node.handle(), &bootstrap, self.route)
            .map_err(|it| failed(it.to_string()))?;
        (target.registry, target.registry_address) = registry.unzip();
        target.hosts = hosts;
        self.listener
            .serve(target)
            .map_err(|it| failed(it.to_string()))
    }
}
