//! Finds the inputs that the service will not read again, from its groups' committed offsets.

use ottla::Group;

use super::Run;
use crate::history::Position;

impl Run<'_> {
    pub(super) fn are_passed(&self, inputs: &[usize]) -> bool {
        self.passed(inputs).len() == inputs.len()
    }

    /// Those of the inputs whose records are all committed, in the input and in the stages. While a
    /// coordinator does not respond, there are none.
    pub(super) fn passed(&self, inputs: &[usize]) -> Vec<usize> {
        let groups = self.broker.groups().unwrap_or_default();
        let fed = &self.feeder.fed;
        let is_passed = |input: &usize| {
            let stops = self.reader.found.stops(fed, *input);
            // An input of `--feed` has no offset.
            let mut records = stops.into_iter().filter(|it| !it.topic().is_empty());
            !fed[*input].is_queued && records.all(|it| is_committed(&groups, it))
        };
        inputs.iter().copied().filter(is_passed).collect()
    }
}

fn is_committed(groups: &[Group], record: &Position) -> bool {
    let topic = record.topic();
    let is_reader = |group: &&Group| {
        let mut assigned = group.members.iter().flat_map(|it| &it.partitions);
        group.offsets.iter().any(|it| it.topic == topic) || assigned.any(|(it, _)| it == topic)
    };
    let mut readers: Vec<&Group> = groups.iter().filter(is_reader).collect();
    // A service that takes a new group id at each start leaves empty groups behind.
    if groups.iter().any(|it| !it.members.is_empty()) {
        readers.retain(|it| !it.members.is_empty());
    }
    let is_beyond = |group: &&Group| {
        let mut offsets = group.offsets.iter().filter(|it| it.topic == topic);
        offsets.any(|it| it.partition == record.partition.index && record.offset < it.offset)
    };
    !readers.is_empty() && readers.iter().all(is_beyond)
}
