//! A killed broker is fenced long before its session would end, whether or not it was the active
//! controller.

use ottla_machine::NodeId;

use super::World;
use super::peace::AWAY_MS;

/// Enough for every controller to have probed every broker.
const CONTACT_MS: i64 = 3_000;

impl World {
    /// Kills the active controller and then another node, with sessions that never end.
    #[allow(dead_code, reason = "the simulator compiles this file, too")]
    pub fn fail_over(&mut self) -> Result<(), String> {
        let session = ("broker.session.timeout.ms", AWAY_MS.to_string());
        self.shape.settings.retain(|(name, _)| *name != session.0);
        self.shape.settings.push(session);
        self.heal();
        self.truth.calm = true;
        self.clients.clear();
        for is_controller in [true, false] {
            self.within("the cluster is whole", World::is_whole)?;
            let until = self.now.after_ms(CONTACT_MS);
            self.within("time passes", |world| world.now >= until)?;
            let victim = self.serving().find(|(_, life)| {
                let log = life.broker.metadata_log();
                log.is_some_and(|it| it.leads == is_controller)
            });
            let (id, _) = victim.ok_or("there is no controller")?;
            self.end(id, AWAY_MS, false);
            self.within("the killed broker is fenced", |world| {
                let broker = world.image().and_then(|it| it.broker(NodeId(id)));
                broker.is_some_and(|it| it.fenced)
            })?;
            self.node(id).up_at = self.now;
        }
        Ok(())
    }
}
