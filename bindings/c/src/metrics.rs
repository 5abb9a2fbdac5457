//! The counters and latencies of each kind of client.

use std::mem::MaybeUninit;

use ottla::client::Metrics;

use crate::error::{OttlaError, call, text};
use crate::handles::{OttlaAdmin, OttlaConsumer, OttlaJson, OttlaProducer, OttlaShareConsumer};
use crate::pointers::{fill, given};

fn metrics(
    place: Option<&mut MaybeUninit<Option<Box<OttlaJson>>>>,
    metrics: impl FnOnce() -> Result<Metrics, OttlaError>,
) -> Option<Box<OttlaError>> {
    let json = || Ok(OttlaJson(text(&serde_json::json!(metrics()?).to_string())));
    call(|| fill(place, "the output pointer for the metrics", json))
}

/// Returns the counters and latencies since the client started, as a JSON object.
///
/// `json`: output. Free it with `ottla_json_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_metrics(
    client: Option<&OttlaProducer>,
    json: Option<&mut MaybeUninit<Option<Box<OttlaJson>>>>,
) -> Option<Box<OttlaError>> {
    metrics(json, || {
        let it = given(client, "the client")?;
        it.signal.check_process()?;
        Ok(it.client.metrics()?)
    })
}

/// Returns the counters and latencies since the client started, as a JSON object.
///
/// `json`: output. Free it with `ottla_json_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_metrics(
    client: Option<&OttlaConsumer>,
    json: Option<&mut MaybeUninit<Option<Box<OttlaJson>>>>,
) -> Option<Box<OttlaError>> {
    metrics(json, || {
        let it = given(client, "the client")?;
        it.signal.check_process()?;
        Ok(it.client.metrics()?)
    })
}

/// Returns the counters and latencies since the client started, as a JSON object.
///
/// `json`: output. Free it with `ottla_json_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_metrics(
    client: Option<&OttlaShareConsumer>,
    json: Option<&mut MaybeUninit<Option<Box<OttlaJson>>>>,
) -> Option<Box<OttlaError>> {
    metrics(json, || {
        let it = given(client, "the client")?;
        it.signal.check_process()?;
        Ok(it.client.metrics()?)
    })
}

/// Returns the counters and latencies since the client started, as a JSON object.
///
/// `json`: output. Free it with `ottla_json_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_admin_metrics(
    client: Option<&OttlaAdmin>,
    json: Option<&mut MaybeUninit<Option<Box<OttlaJson>>>>,
) -> Option<Box<OttlaError>> {
    metrics(json, || {
        let it = given(client, "the client")?;
        it.signal.check_process()?;
        Ok(it.client.metrics()?)
    })
}
