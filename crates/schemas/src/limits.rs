//! The bounds on schemas and values. `docs/schemas.md` lists them.

/// The size of a schema's text. With JSON escapes, it must fit into a record of the default size.
pub const SCHEMA_BYTES: usize = 400 << 10;
/// The length of a chain of references.
pub const REFERENCE_DEPTH: usize = 32;
/// The schemas that one schema references, directly or indirectly.
pub const DEPENDENCIES: usize = 500;
/// The total size of those schemas.
pub const DEPENDENCY_BYTES: usize = 8 << 20;
/// The nesting of a value, and of the objects and arrays in a schema's text.
pub const VALUE_DEPTH: usize = 100;
/// The reasons that one compatibility check reports.
pub const INCOMPATIBILITIES: usize = 100;
/// The nesting of blocks in a `.proto` file. The parser, like `protoc`, stops at 32 messages.
pub const PROTOBUF_DEPTH: usize = 30;
/// The size of a full name in a `.proto` file. Each declaration stores a copy of its scope's name.
pub const PROTOBUF_NAME_BYTES: usize = 512;
/// The reserved and extension ranges of a message or enum. Each field is compared with all of them.
pub const PROTOBUF_RANGES: usize = 1000;
/// The extensions in a `.proto` file and its imports. The library searches them one by one.
pub const PROTOBUF_EXTENSIONS: usize = 1000;
/// The custom options in a Base64 descriptor. A value counts once for each level that encloses it.
pub const PROTOBUF_OPTION_BYTES: usize = 1 << 20;
/// The memory for the default values of absent fields in one decoded Protobuf record.
pub const PROTOBUF_DEFAULT_BYTES: usize = 64 << 20;
