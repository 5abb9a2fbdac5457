//! The states of variable size of a group that is changing, in decoded form.

use datafusion::logical_expr::Accumulator;

use super::call::Call;
use super::distinct::{Set, Sets};
use super::exact_sum::ExactSum;
use super::general::General;
use super::moments::Moments;
use super::native::Native;
use crate::error::Result;

pub(super) struct Live {
    /// For each general function. With a set, the accumulator has only the latest values.
    pub(super) accumulators: Vec<(Box<dyn Accumulator>, Option<Set>)>,
    /// The index of each native function that needs an exact sum, and that sum.
    pub(super) sums: Vec<(usize, ExactSum)>,
}

impl Live {
    /// Decodes a group's value, in which the states of variable size are at `start`.
    pub(super) fn read<'a>(
        generals: &[(General, Call)],
        exact: impl Iterator<Item = (usize, &'a Native)>,
        value: &[u8],
        start: usize,
    ) -> Result<Live> {
        let mut states = &value[start..];
        let is_new = states.is_empty();
        let mut accumulators = Vec::with_capacity(generals.len());
        for (function, _) in generals {
            let mut accumulator = function.create()?;
            let set = function.read_set(&mut states)?;
            if !is_new && set.is_none() {
                function.merge(accumulator.as_mut(), &mut states)?;
            }
            accumulators.push((accumulator, set));
        }
        let mut sums = Vec::new();
        for (index, function) in exact {
            let total = function.read(value).float().unwrap_or(0.0);
            // Release 0.2.0 writes only the total.
            let sum = ExactSum::read(&mut states)?;
            let sum = sum.filter(|it| it.total().to_bits() == total.to_bits());
            sums.push((index, sum.unwrap_or_else(|| ExactSum::starting_at(total))));
        }
        for ((function, _), (accumulator, _)) in generals.iter().zip(&mut accumulators) {
            // Release 0.3.0 writes only the rounded state, from which the accumulator has started.
            if let Some(statistic) = function.statistic
                && let Some(moments) = Moments::read(statistic, &mut states)?
            {
                *accumulator = Box::new(moments);
            }
        }
        Ok(Live { accumulators, sums })
    }

    /// Adds the states of a later session.
    pub(super) fn merge(
        &mut self,
        generals: &[(General, Call)],
        mut states: &[u8],
        sets: &mut Sets,
    ) -> Result<()> {
        for ((function, _), (accumulator, own)) in generals.iter().zip(&mut self.accumulators) {
            match (*own, function.read_set(&mut states)?) {
                (_, None) => function.merge(accumulator.as_mut(), &mut states)?,
                (None, other) => *own = other,
                (Some(one), Some(other)) => *own = Some(sets.unite(one, other)?),
            }
        }
        Ok(())
    }

    /// Corrects the totals in a group's value, and returns its states of variable size.
    pub(super) fn write(
        self,
        generals: &[(General, Call)],
        natives: &[(Native, Call)],
        value: &mut [u8],
        sets: &mut Sets,
    ) -> Result<Vec<u8>> {
        let mut states = Vec::new();
        let mut moments = Vec::new();
        for ((function, _), (accumulator, set)) in generals.iter().zip(self.accumulators) {
            function.encode(accumulator, set, sets, &mut states, &mut moments)?;
        }
        for (index, mut sum) in self.sums {
            let function = &natives[index].0;
            let cell = function.read(value);
            if cell.count == 0 {
                sum = ExactSum::default();
            }
            function.write(value, cell.with_float(sum.total()));
            sum.write(&mut states);
        }
        states.extend(moments);
        Ok(states)
    }
}
