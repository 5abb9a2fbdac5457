//! Compares the keywords for arrays. A tuple is open, closed or partially open, like an object.

use super::Checker;
use super::scalars::CountKinds;
use crate::json_schema::graph::{ANYTHING, NOTHING, Rules};
use crate::path::Path;

const ITEMS: CountKinds = [
    "MIN_ITEMS_ADDED",
    "MIN_ITEMS_INCREASED",
    "MAX_ITEMS_ADDED",
    "MAX_ITEMS_DECREASED",
];

impl Checker<'_> {
    pub(super) fn arrays(&mut self, reader: &Rules, writer: &Rules, path: &Path<'_>) {
        self.count(reader.item_count, writer.item_count, "items", ITEMS, path);
        if reader.unique_items && !writer.unique_items {
            let reason = "the reader requires unique items, and the writer does not";
            self.report("UNIQUE_ITEMS_ADDED", path, reason);
        }
        let tuple = reader.prefix_items.len().max(writer.prefix_items.len());
        let longest = writer.item_count.max.unwrap_or(usize::MAX);
        for index in 0..tuple.min(longest) {
            if self.spend(1) {
                self.item(reader, writer, index, &path.index(index));
            }
        }
        let ours = self.follow(self.reader, reader.items.unwrap_or(ANYTHING));
        let theirs = self.follow(self.writer, writer.items.unwrap_or(ANYTHING));
        if longest > tuple && theirs != NOTHING {
            if ours == NOTHING {
                let reason = "the writer allows additional items, and the reader does not";
                self.report("ADDITIONAL_ITEMS_REMOVED", path, reason);
            } else if tuple == 0 || theirs != ANYTHING {
                self.compare(ours, theirs, &path.items());
            } else if !self.reads(ours, theirs, path) {
                let reason = "the writer allows any additional item, and the reader restricts them";
                self.report("ADDITIONAL_ITEMS_NARROWED", path, reason);
            }
        }
        self.contains(reader, writer, path);
    }

    fn item(&mut self, reader: &Rules, writer: &Rules, index: usize, path: &Path<'_>) {
        let (ours, theirs) = (
            reader.prefix_items.get(index),
            writer.prefix_items.get(index),
        );
        if let (Some(ours), Some(theirs)) = (ours, theirs) {
            return self.compare(*ours, *theirs, path);
        }
        let added = ours.is_some();
        let ours = ours.copied().or(reader.items).unwrap_or(ANYTHING);
        let theirs = theirs.copied().or(writer.items).unwrap_or(ANYTHING);
        if self.reads(ours, theirs, path) {
            return;
        }
        let (kind, reason) = match added {
            true if theirs == ANYTHING => (
                "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
                "only the reader declares this item, and the writer allows any value for it",
            ),
            true => (
                "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                "only the reader declares this item, and it rejects the writer's additional items",
            ),
            false if ours == NOTHING => (
                "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                "only the writer declares this item, and the reader allows no additional items",
            ),
            false => (
                "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                "only the writer declares this item, and the reader's additional items differ",
            ),
        };
        self.report(kind, path, reason);
    }

    fn contains(&mut self, reader: &Rules, writer: &Rules, path: &Path<'_>) {
        let Some(ours) = reader.contains else {
            return;
        };
        let Some(theirs) = writer.contains else {
            let reason = "the reader has `contains`, and the writer does not";
            return self.report("CONTAINS_ADDED", path, reason);
        };
        let unit = "items that match `contains`";
        self.count(
            ours.count,
            theirs.count,
            unit,
            ["CONTAINS_CHANGED"; 4],
            path,
        );
        // With an upper limit, more matches are a problem too.
        if !self.reads(ours.schema, theirs.schema, path)
            || (ours.count.max.is_some() && !self.is_read_by(ours.schema, theirs.schema, path))
        {
            let reason = "the reader's `contains` matches other items than the writer's";
            self.report("CONTAINS_CHANGED", path, reason);
        }
    }
}
