//! Derives the listeners from `KAFKA_ADVERTISED_LISTENERS`, as Kafka's images do.

use std::net::TcpListener;

use ottla_runtime::address::{Address, Named};
use ottla_runtime::listeners::protocol_map;
use ottla_runtime::settings::{Misuse, Settings, Source};

const ADVERTISED: &str = "advertised.listeners";

/// The settings with the addresses of a node's HTTP servers.
const HTTP_SERVERS: [&str; 4] = ["metrics", "console", "schema-registry", "http"];

/// Adapts a `server.properties` that was written for Kafka's image.
pub(crate) fn adapt_mounted_file(settings: &mut Settings, file: &str) {
    let is_set =
        |settings: &Settings, keys: [&str; 2]| keys.iter().any(|it| settings.find(it).is_some());
    // Kafka's default listener is on all interfaces. Ottla's is unreachable in a container.
    if !is_set(settings, ["listen", "listeners"]) {
        settings.set("listen", ":9092".to_owned(), Source::File(file.into(), 1));
    }
    // There, KAFKA_LISTENERS completes the file. Elsewhere it also drops these keys of a file.
    let Some(Source::Environment(variable)) =
        settings.find("listeners").map(|it| it.source.clone())
    else {
        return;
    };
    for key in [ADVERTISED, "inter.broker.listener.name"] {
        if let Some(setting) = settings.find(key).cloned()
            && matches!(setting.source, Source::File(..))
            && variable.starts_with("KAFKA_")
        {
            let source = Source::Environment(format!("{variable}, with {}", setting.source));
            settings.set(key, setting.value, source);
        }
    }
}

/// Listens on the names and ports of `KAFKA_ADVERTISED_LISTENERS`, if the only listener is a file's
/// unnamed `listen` address, as in the image. The listeners bind the host of that address.
pub(crate) fn derive_listeners(settings: &mut Settings) -> Result<(), Misuse> {
    let (Some(("listen", listen)), Some((ADVERTISED, advertised))) = (
        settings.stronger("listen", "listeners")?,
        settings.stronger("advertise", ADVERTISED)?,
    ) else {
        return Ok(());
    };
    let is_kafkas =
        matches!(&advertised.source, Source::Environment(it) if it.starts_with("KAFKA_"));
    // Reading the listeners reports the values that do not parse.
    let (true, Source::File(..), Ok(default), Ok(list)) = (
        is_kafkas,
        &listen.source,
        Address::parse(&listen.value),
        Named::parse_list(&advertised.value),
    ) else {
        return Ok(());
    };
    let bound = |it: &Named| {
        let (host, port) = (default.host.clone(), it.address.port);
        Some(format!(
            "{}://{}",
            it.name.as_ref()?,
            Address { host, port }
        ))
    };
    let Some(derived) = list.iter().map(bound).collect::<Option<Vec<_>>>() else {
        return Ok(());
    };
    let (derived, source) = (derived.join(","), advertised.source.clone());
    match &list[..] {
        [] => {}
        // The advertised port may also be one that is forwarded to the file's, so that stays open.
        [only] if only.name.as_deref() == Some("PLAINTEXT") => {
            let map = protocol_map(settings)?.unwrap_or_default();
            let is_secured = map.get("PLAINTEXT").is_some_and(|it| it.is_secured());
            if only.address.port != default.port && !is_secured {
                let both = format!("PLAINTEXT://{0},PLAINTEXT_2://{0}", only.address);
                settings.set("listen", format!("{derived},{default}"), source.clone());
                settings.set(ADVERTISED, both, source);
            }
        }
        _ => settings.set("listeners", derived, source),
    }
    Ok(())
}

/// Gives up the second port that [`derive_listeners`] has added if it cannot be bound, and returns
/// a warning. A proxy that forwards to the file's port may have it, or it may be privileged.
pub(crate) fn release_unavailable_port(settings: &mut Settings) -> Option<String> {
    let listen = settings.find("listen")?;
    let source = listen.source.clone();
    let is_derived = matches!(&source, Source::Environment(it) if it.starts_with("KAFKA_"));
    let listeners = Named::parse_list(&listen.value).ok()?;
    let (true, [added, default]) = (is_derived, &listeners[..]) else {
        return None;
    };
    let (added, default) = (&added.address, &default.address);
    let is_own = |key: &str| {
        let address = settings.value(key).and_then(|it| Address::parse(it).ok());
        address.is_some_and(|it| it.port == added.port)
    };
    let host = match added.host.as_str() {
        "" => "0.0.0.0",
        host => host,
    };
    let why = match HTTP_SERVERS.into_iter().any(is_own) {
        true => "one of the node's HTTP servers uses that port".to_owned(),
        false => TcpListener::bind((host, added.port)).err()?.to_string(),
    };
    let advertised = settings.value(ADVERTISED)?.split(',').next()?.to_owned();
    settings.set("listen", default.to_string(), source.clone());
    settings.set(ADVERTISED, advertised, source);
    Some(format!(
        "cannot listen on the advertised port {}: {why}; if that port is forwarded to {default}, \
         set KAFKA_LISTENERS=PLAINTEXT://{default}",
        added.port
    ))
}
