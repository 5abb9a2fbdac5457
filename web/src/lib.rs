//! The HTTP server that the console, the Schema Registry and the HTTP API share.
#![forbid(unsafe_code)]
