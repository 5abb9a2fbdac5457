//! The sticky task assignor, a pure function. Tasks and members are indexes into its input.
//!
//! Guarantees, in order of precedence:
//!
//! 1. Each task has one active owner, and no process holds a task twice.
//! 2. The members' numbers of active tasks differ by at most one.
//! 3. A stateful task has all its standbys, if there are enough processes.
//! 4. An active task stays with its owner. Otherwise it prefers a member that has its state.
//! 5. A standby moves only to a member with at least two tasks fewer.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::CollectBTree;

/// The number of passes that move standbys to less loaded members. The first does nearly all of the
/// work, and the bound keeps the cost linear.
const BALANCING_PASSES: usize = 8;

/// A task. The input lists tasks by subtopology, then by partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Task {
    pub partition: i32,
    pub is_stateful: bool,
}

/// A member's tasks, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Placement {
    pub active: Vec<usize>,
    pub standby: Vec<usize>,
}

/// A member, which is one stream thread of a process.
#[derive(Clone, Debug, Default)]
pub(super) struct Candidate<'a> {
    pub process: &'a str,
    pub previous: Placement,
    /// The tasks whose state the member reports on its disk, with their changelog offsets.
    pub offsets: BTreeMap<usize, i64>,
}

/// Returns the placement of each member.
pub(super) fn assign(tasks: &[Task], members: &[Candidate<'_>], standbys: usize) -> Vec<Placement> {
    let mut placements = vec![Placement::default(); members.len()];
    if members.is_empty() {
        return placements;
    }
    let history = history(tasks.len(), members);
    let mut loads = Loads::new(members);
    let owners = place_active(tasks, &history, &mut loads);
    let mut holders: Vec<Vec<usize>> = owners.into_iter().map(|owner| vec![owner]).collect();
    let standbys = standbys.min(loads.processes.len() - 1);
    place_standbys(tasks, &history, standbys, &mut holders, &mut loads);
    for _ in 0..BALANCING_PASSES {
        if !balance_standbys(&mut holders, &mut loads) {
            break;
        }
    }
    for (task, holders) in holders.iter().enumerate() {
        placements[holders[0]].active.push(task);
        for member in &holders[1..] {
            placements[*member].standby.push(task);
        }
    }
    placements
}

/// The members that have a task's state.
#[derive(Clone, Debug, Default)]
struct History {
    owner: Option<usize>,
    /// Standbys come before leftover state on disk, and higher offsets before lower ones.
    others: Vec<usize>,
}

impl History {
    fn members(&self) -> impl Iterator<Item = usize> {
        self.owner.iter().chain(&self.others).copied()
    }
}

fn history(tasks: usize, members: &[Candidate<'_>]) -> Vec<History> {
    let mut history = vec![History::default(); tasks];
    let mut ranked = Vec::new();
    for (member, candidate) in members.iter().enumerate() {
        for task in &candidate.previous.active {
            history[*task].owner = Some(member);
        }
        for task in &candidate.previous.standby {
            let offset = candidate.offsets.get(task).copied();
            ranked.push((*task, false, Reverse(offset), member));
        }
        for (task, offset) in &candidate.offsets {
            ranked.push((*task, true, Reverse(Some(*offset)), member));
        }
    }
    ranked.sort_unstable();
    for (task, _, _, member) in ranked {
        history[task].others.push(member);
    }
    history
}

/// Returns the owner of each task.
fn place_active(tasks: &[Task], history: &[History], loads: &mut Loads) -> Vec<usize> {
    let quota = tasks.len() / loads.tasks.len();
    // This many members may exceed the quota by one.
    let mut extras = tasks.len() % loads.tasks.len();
    let mut try_add = |loads: &mut Loads, member: usize| {
        let load = loads.tasks[member];
        let fits = load < quota || (load == quota && extras > 0);
        if fits {
            extras -= usize::from(load == quota);
            loads.add(member);
        }
        fits
    };
    // In this order, a member over its quota gives up tasks of every subtopology.
    let mut by_partition: Vec<usize> = (0..tasks.len()).collect();
    by_partition.sort_by_key(|task| tasks[*task].partition);
    let mut owners = vec![None; tasks.len()];
    for &task in &by_partition {
        owners[task] = history[task].owner.filter(|it| try_add(loads, *it));
    }
    for &task in &by_partition {
        if owners[task].is_none() {
            let mut others = history[task].others.iter().copied();
            owners[task] = others.find(|it| try_add(loads, *it));
        }
    }
    // The threads of a process share its state directory.
    for &task in &by_partition {
        if owners[task].is_none() && tasks[task].is_stateful {
            let siblings = history[task].members().map(|it| loads.idlest_sibling(it));
            let sibling = { siblings }.find(|it| loads.tasks[*it] < quota);
            owners[task] = sibling.inspect(|it| loads.add(*it));
        }
    }
    let owners = owners.into_iter().map(|owner| {
        owner.unwrap_or_else(|| {
            let member = loads.idlest_outside(&[]).expect("the group has a member");
            loads.add(member);
            member
        })
    });
    owners.collect()
}

/// Adds `count` standbys to the holders of each stateful task.
fn place_standbys(
    tasks: &[Task],
    history: &[History],
    count: usize,
    holders: &mut [Vec<usize>],
    loads: &mut Loads,
) {
    let stateful = || (0..tasks.len()).filter(|task| tasks[*task].is_stateful);
    for task in stateful() {
        let holders = &mut holders[task];
        for member in history[task].members() {
            if holders.len() <= count && !loads.includes(holders, loads.process_of[member]) {
                holders.push(member);
                loads.add(member);
            }
        }
    }
    for task in stateful() {
        let holders = &mut holders[task];
        while holders.len() <= count {
            let member = loads.idlest_outside(holders);
            let member = member.expect("there are more processes than standbys");
            holders.push(member);
            loads.add(member);
        }
    }
}

/// Makes one pass over the standbys. Returns whether any has moved.
fn balance_standbys(holders: &mut [Vec<usize>], loads: &mut Loads) -> bool {
    let mut has_moved = false;
    for holders in holders.iter_mut().rev() {
        for at in 1..holders.len() {
            let from = holders[at];
            let choices = [
                Some(loads.idlest_sibling(from)),
                loads.idlest_outside(holders),
            ];
            let to = choices.into_iter().flatten();
            let to = to.min_by_key(|it| loads.tasks[*it]);
            if let Some(to) = to.filter(|to| loads.tasks[*to] + 1 < loads.tasks[from]) {
                loads.remove(from);
                loads.add(to);
                holders[at] = to;
                has_moved = true;
            }
        }
    }
    has_moved
}

/// The number of tasks of each member and process, ordered so that the idlest is cheap to find.
struct Loads {
    /// By member.
    tasks: Vec<usize>,
    /// By member.
    process_of: Vec<usize>,
    processes: Vec<Process>,
    /// Each process with its [`Process::rank`].
    ranking: BTreeSet<((usize, u64), usize)>,
}

#[derive(Clone, Default)]
struct Process {
    tasks: usize,
    /// Each member, after its number of tasks.
    members: BTreeSet<(usize, usize)>,
}

impl Process {
    /// The idlest member, after its number of tasks.
    fn idlest(&self) -> (usize, usize) {
        *self.members.first().expect("a process has a member")
    }

    /// The tasks of the idlest member, then the tasks per member in fixed point.
    fn rank(&self) -> (usize, u64) {
        let per_member = ((self.tasks as u64) << 20) / self.members.len() as u64;
        (self.idlest().0, per_member)
    }
}

impl Loads {
    fn new(members: &[Candidate<'_>]) -> Loads {
        let mut indexes = BTreeMap::new();
        let process_of = members.iter().map(|member| {
            let next = indexes.len();
            *indexes.entry(member.process).or_insert(next)
        });
        let process_of: Vec<usize> = process_of.collect();
        let mut processes = vec![Process::default(); indexes.len()];
        for (member, process) in process_of.iter().enumerate() {
            processes[*process].members.insert((0, member));
        }
        Loads {
            tasks: vec![0; members.len()],
            process_of,
            ranking: processes.iter().map(Process::rank).zip(0..).collect_btree(),
            processes,
        }
    }

    fn add(&mut self, member: usize) {
        self.set(member, self.tasks[member] + 1);
    }

    fn remove(&mut self, member: usize) {
        self.set(member, self.tasks[member] - 1);
    }

    fn set(&mut self, member: usize, tasks: usize) {
        let before = std::mem::replace(&mut self.tasks[member], tasks);
        let index = self.process_of[member];
        let process = &mut self.processes[index];
        self.ranking.remove(&(process.rank(), index));
        process.members.remove(&(before, member));
        process.members.insert((tasks, member));
        process.tasks = process.tasks - before + tasks;
        self.ranking.insert((process.rank(), index));
    }

    /// Whether one of these members belongs to the process.
    fn includes(&self, members: &[usize], process: usize) -> bool {
        members.iter().any(|it| self.process_of[*it] == process)
    }

    /// The idlest member of this member's process.
    fn idlest_sibling(&self, member: usize) -> usize {
        self.processes[self.process_of[member]].idlest().1
    }

    /// The idlest member of the processes to which none of these members belongs.
    fn idlest_outside(&self, members: &[usize]) -> Option<usize> {
        let mut processes = self.ranking.iter().map(|(_, process)| *process);
        let process = processes.find(|it| !self.includes(members, *it))?;
        Some(self.processes[process].idlest().1)
    }
}

#[cfg(test)]
mod tests {
    use ottla_machine::Rng;

    use super::*;

    const PROCESSES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

    fn subtopology(partitions: i32, is_stateful: bool) -> impl Iterator<Item = Task> {
        (0..partitions).map(move |partition| Task {
            partition,
            is_stateful,
        })
    }

    fn member(process: &str) -> Candidate<'_> {
        Candidate {
            process,
            ..Candidate::default()
        }
    }

    /// Assigns, and makes the result the members' previous placement.
    fn rebalance(tasks: &[Task], members: &mut [Candidate<'_>], standbys: usize) -> Vec<Placement> {
        let placements = assign(tasks, members, standbys);
        for (member, placement) in members.iter_mut().zip(&placements) {
            member.previous = placement.clone();
        }
        placements
    }

    fn check_holders(tasks: &[Task], members: &[Candidate<'_>], standbys: usize) {
        let processes: BTreeSet<&str> = members.iter().map(|it| it.process).collect();
        for (index, task) in tasks.iter().enumerate() {
            let holding = |tasks: fn(&Placement) -> &Vec<usize>| -> Vec<&str> {
                let members = members.iter();
                let members = members.filter(|it| tasks(&it.previous).contains(&index));
                members.map(|it| it.process).collect()
            };
            let (active, standby) = (holding(|it| &it.active), holding(|it| &it.standby));
            assert_eq!(active.len(), 1);
            let expected = standbys.min(processes.len() - 1) * usize::from(task.is_stateful);
            assert_eq!(standby.len(), expected);
            let distinct: BTreeSet<&str> = active.into_iter().chain(standby).collect();
            assert_eq!(
                distinct.len(),
                expected + 1,
                "a process holds {index} twice"
            );
        }
    }

    /// Checks the balance, and that no balanced assignment retains more active tasks.
    fn check_movement(tasks: usize, before: &[Candidate<'_>], after: &[Placement]) {
        let (quota, extras) = (tasks / after.len(), tasks % after.len());
        let mut counts = after.iter().map(|it| it.active.len());
        assert!(counts.all(|it| it == quota || it == quota + 1));
        let owned = || before.iter().map(|it| &it.previous.active);
        let over_quota = owned().filter(|it| it.len() > quota).count();
        let best = owned().map(|it| it.len().min(quota)).sum::<usize>() + over_quota.min(extras);
        let retained = owned().zip(after);
        let retained = retained.map(|(old, new)| old.iter().filter(|it| new.active.contains(it)));
        assert_eq!(retained.flatten().count(), best);
    }

    #[test]
    fn random_membership_changes_preserve_the_guarantees() {
        for seed in 0..100 {
            let mut rng = Rng::new([seed; 32]);
            let mut below = |limit: usize| rng.below(limit as u64) as usize;
            let mut tasks = Vec::new();
            for _ in 0..1 + below(4) {
                tasks.extend(subtopology(1 + below(12) as i32, below(3) > 0));
            }
            let mut members: Vec<Candidate<'_>> = Vec::new();
            for _ in 0..12 {
                if !members.is_empty() && below(3) == 0 {
                    members.remove(below(members.len()));
                }
                for _ in 0..below(3).max(usize::from(members.is_empty())) {
                    let mut new = member(PROCESSES[below(PROCESSES.len())]);
                    new.offsets.insert(below(tasks.len()), below(9) as i64);
                    members.push(new);
                }
                let (standbys, before) = (below(3), members.clone());
                let placements = rebalance(&tasks, &mut members, standbys);
                check_holders(&tasks, &members, standbys);
                check_movement(tasks.len(), &before, &placements);
                let again = rebalance(&tasks, &mut members, standbys);
                assert_eq!(again, placements, "seed {seed} is not a fixed point");
            }
        }
    }

    #[test]
    fn standby_takes_over_when_the_owner_leaves() {
        let tasks: Vec<Task> = subtopology(3, true).collect();
        let mut members = vec![member("a"), member("b"), member("c")];
        rebalance(&tasks, &mut members, 1);
        let orphan = members.remove(0).previous.active[0];
        let mut standbys = members.iter().map(|it| &it.previous.standby);
        let heir = standbys.position(|it| it.contains(&orphan)).unwrap();
        let placements = rebalance(&tasks, &mut members, 1);
        assert!(placements[heir].active.contains(&orphan));
    }

    #[test]
    fn task_goes_to_the_member_with_the_most_recent_state() {
        let tasks: Vec<Task> = subtopology(1, true).collect();
        let mut members = [member("a"), member("b"), member("c")];
        members[1].offsets.insert(0, 5);
        members[2].offsets.insert(0, 9);
        let placements = rebalance(&tasks, &mut members, 1);
        assert_eq!(placements[2].active, [0]);
        assert_eq!(placements[1].standby, [0]);
    }

    #[test]
    fn tasks_spread_over_processes_and_subtopologies() {
        let tasks: Vec<Task> = subtopology(2, false).chain(subtopology(2, true)).collect();
        let mut members = ["a", "a", "a", "a", "b", "b", "b", "b"].map(member);
        let placements = rebalance(&tasks, &mut members, 0);
        let of_a = placements[..4].iter().flat_map(|it| it.active.clone());
        assert_eq!(of_a.collect::<Vec<_>>(), [0, 2]);
    }

    #[test]
    fn new_process_receives_its_share_of_standbys() {
        let tasks: Vec<Task> = subtopology(12, true).collect();
        let mut members = vec![member("a"), member("b")];
        rebalance(&tasks, &mut members, 1);
        members.push(member("c"));
        for placement in rebalance(&tasks, &mut members, 1) {
            assert_eq!((placement.active.len(), placement.standby.len()), (4, 4));
        }
    }
}
