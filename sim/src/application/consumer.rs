//! The program that reads records in batches, in a group or from assigned partitions. After the
//! faults, it must reach the end of its topics and close.

use ottla_client_core::{Error, Role};

use super::handle::{Env, Handle};
use super::reader::{self, Reader};
use crate::script::Nanos;
use crate::script::applications::{Action, Program, Topic};

/// Runs one client. Returns whether the application has finished its work.
pub async fn run(env: Env, topics: Vec<Topic>, listens: bool, work: Nanos) -> bool {
    let handle = env.start(Role::Consumer);
    if let Program::Consumer {
        is_drop_in: true, ..
    } = env.script.program
    {
        handle.with(|it| it.consumer().listen_for_generations());
    }
    let reader = Reader::new(&handle, topics.clone(), listens);
    let timeout = consume(&handle, reader, &topics, work).await;
    let timeout = timeout.unwrap_or_else(|error| reader::on_failed(&env, &error));
    reader::close(handle, timeout).await
}

/// Returns the timeout of an early close.
async fn consume(
    handle: &Handle,
    mut reader: Reader<'_>,
    topics: &[Topic],
    work: Nanos,
) -> Result<Option<Nanos>, Error> {
    let env = &handle.env;
    let most = handle.config.max_poll_records;
    while !has_finished(handle, topics) {
        reader.refresh()?;
        let batch = reader.poll(most, env.idle_time()).await?;
        env.sleep(env.random(work)).await;
        reader.put_back(&batch);
        while let Some(action) = env.take_step() {
            match action {
                Action::Close(timeout) => return Ok(Some(timeout)),
                action => reader.perform(action).await?,
            }
        }
    }
    Ok(None)
}

fn has_finished(handle: &Handle, topics: &[Topic]) -> bool {
    let oracles = handle.env.oracles();
    let has_read = |topic: &Topic| match topic {
        Topic::Recreated if !handle.env.script.is_member() => oracles
            .logs
            .of(*topic)
            .all(|(id, log)| handle.with(|it| it.consumer().position(id)) == Ok(Some(log.end))),
        _ => (oracles.consumers).has_finished(&oracles.logs, handle.key, *topic),
    };
    oracles.is_written(2) && topics.iter().all(has_read)
}
