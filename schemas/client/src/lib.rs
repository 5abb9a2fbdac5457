//! A client for any Schema Registry, and the serializers that use it.
#![forbid(unsafe_code)]
