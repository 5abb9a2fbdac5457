//! Applies changes of quotas and dynamic broker configs to the client-facing side of the node.

use std::sync::Arc;

use ottla_machine::Level;
use ottla_metadata::config::overrides;
use ottla_metadata::{Image, Resource};

use super::request_context::RequestContext;

/// Call before `image` replaces the context's image.
pub(crate) fn on_image(context: &mut RequestContext, image: &Image) {
    let quotas = image.quotas();
    if quotas.changed_since(context.image.quotas()) {
        context.connections.on_quotas(context.counters.now, quotas);
        if quotas.is_empty() {
            context.usage.clear();
        }
    }
    let config = Arc::clone(&context.config);
    let node = config.node_id;
    let resources = [Resource::cluster(), Resource::broker(node)];
    let unchanged = |it: &Resource| context.image.config(it) == image.config(it);
    if resources.iter().all(unchanged) {
        return;
    }
    let layers = image.layers(None, node, &config.statics);
    let running = config.statics.running(&layers);
    if let Err(why) = context.connections.configure(&running) {
        let text = format!("the previous connection limits per address stay in effect: {why}");
        context.note(Level::Warn, text);
    }

    let reported = overrides(&context.image.layers(None, node, &config.statics));
    let server = match config.listeners.first() {
        Some(it) if it.host.contains(':') => format!("[{}]:{}", it.host, it.port),
        Some(it) => format!("{}:{}", it.host, it.port),
        None => "BROKER:PORT".to_owned(),
    };
    for found in overrides(&layers) {
        if !reported.contains(&found) {
            context.note(Level::Warn, found.warning(node, &server));
        }
    }
}
