//! Macros that build the users' requests.

/// A message with defaults for the other fields.
macro_rules! message {
    ($($name:ident)::+ { $($fields:tt)* }) => {{
        #[allow(clippy::needless_update)]
        let message = $($name)::+ { $($fields)*, ..Default::default() };
        message
    }};
}

/// The frame of a request.
macro_rules! frame {
    ($key:ident, $version:expr, $body:expr) => {{
        let (version, body) = ($version, $body);
        let encode = |writer: &mut _| body.encode(writer, version);
        let client_id = Some($crate::script::accounts::CLIENT_ID);
        let frame = ottla_protocol::request(ApiKey::$key, version, 0, client_id, encode);
        frame.expect("the request is encodable").bytes
    }};
}

pub(super) use {frame, message};
