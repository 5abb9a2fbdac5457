//! The `ottla-sql` command.

fn main() {}
