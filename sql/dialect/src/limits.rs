//! Bounds on statements. Without them, a short statement could overflow the stack or keep the
//! planner busy for hours.

/// The default limit on the length of a statement.
pub const MAX_STATEMENT_BYTES: usize = 64 << 10;

/// Levels of parentheses, brackets, `CASE` and nested types.
pub(crate) const MAX_NESTING: usize = 32;

/// Operators and keywords on the way to an expression's deepest operand. A chain such as
/// `a + b + c` parses into a tree of that depth, which every later step visits recursively.
pub(crate) const MAX_DEPTH: usize = 256;

/// Uses of streams, tables and subqueries. A use of a `WITH` query counts all of its own.
pub(crate) const MAX_RELATIONS: usize = 64;

/// Operands and operators, after the expansions that copy them, such as that of `COALESCE`. An
/// unoptimized DataFusion plans this many in a few seconds.
pub(crate) const MAX_TERMS: usize = 20_000;

/// Columns of a `SELECT`. Planning is quadratic in their number.
pub(crate) const MAX_COLUMNS: usize = 1_000;

/// User-defined functions of a statement, including those that they call. It also bounds the depth
/// of their calls.
pub(crate) const MAX_FUNCTIONS: usize = 64;

/// Runs a step with enough stack for [`MAX_DEPTH`] in an unoptimized build, on any thread.
pub(crate) fn with_deep_stack<T>(step: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(32 << 20, 64 << 20, step)
}
