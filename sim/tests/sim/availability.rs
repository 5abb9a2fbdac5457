//! How a cluster starts, fails over, reports readiness and stops.

use ottla_broker::Broker;
use ottla_sim::draw::{Domain, Draw};
use ottla_sim::history::Death;
use ottla_sim::script::{Aim, Fault, SECOND};
use ottla_sim::world::World;

use crate::cluster::{NODES, brokers, fault, hold, kill, reach, run_to, script, set, start};

#[test]
fn broker_serves_only_once_its_metadata_lists_it() {
    for seed in 1..=6 {
        let mut world = start(script(seed, 3_000));
        hold(&mut world, 3_000, |world| {
            let mut ready = NODES.iter().filter(|id| world.view(**id).ready);
            ready.all(|id| {
                let own = world.view(*id).broker.and_then(|it| it.image().broker(*id));
                own.is_some_and(|it| !it.fenced)
            })
        });
        assert!(NODES.iter().all(|id| world.view(*id).ready));
    }
}

#[test]
fn founding_survives_power_cuts() {
    for seed in 1..=4 {
        let (mut script, mut ms) = (script(seed, 5_000), 0);
        let mut random = Draw::new(seed).stream(Domain::Script, 0);
        for _ in 0..8 {
            ms += random.below(150);
            let cut = |id| fault(ms, Aim::Node(id), Fault::PowerCut { effects: None }, 10);
            script
                .faults
                .extend((1..=3).filter(|_| random.coin()).map(cut));
        }
        assert_eq!(start(script).run().failure, None, "seed {seed}");
    }
}

#[test]
fn killed_broker_is_fenced_without_waiting_for_its_session() {
    for (seed, aim) in (1..=4).zip([Aim::Controller, Aim::Standby(0)].into_iter().cycle()) {
        let mut script = script(seed, 20_000);
        set(&mut script, &[("broker.session.timeout.ms", "1000000")]);
        script.faults = vec![kill(6_000, aim, 14_000)];
        let mut world = start(script);
        reach(&mut world, 6_001, |world| {
            world.now() >= 6 * SECOND && brokers(world).count() == 3
        });
        reach(&mut world, 11_000, |world| {
            let mut fenced = world.observer().image().brokers().filter(|it| it.fenced);
            fenced.any(|it| world.view(it.id).broker.is_none())
        });
    }
}

#[test]
fn readiness_survives_an_election_and_follows_the_quorum() {
    let is_ready = |world: &World| brokers(world).all(|it| it.unready_reason().is_none());
    let has_no_quorum = |world: &World| {
        brokers(world)
            .map(Broker::unready_reason)
            .all(|why| why.is_some_and(|it| it.contains("quorum")))
    };
    let mut script = script(1, 55_000);
    script.clients.clear();
    // One standby is already down at 20 s. The survivor is the active controller, which is the last
    // node to notice that the majority is lost.
    script.faults = vec![
        kill(5_000, Aim::Controller, 38_000),
        kill(20_000, Aim::Standby(0), 35_000),
        kill(20_000, Aim::Standby(1), 35_000),
    ];
    let mut world = start(script);
    run_to(&mut world, 4_000);
    hold(&mut world, 20_000, is_ready);
    reach(&mut world, 32_000, has_no_quorum);
    hold(&mut world, 42_000, has_no_quorum);
    reach(&mut world, 54_000, is_ready);
}

#[test]
fn nodes_that_stop_together_do_not_wait_for_each_other() {
    for seed in 1..=6 {
        let mut script = script(seed, 20_000);
        let (patience, power) = (20 * SECOND, false);
        let stop = Fault::Stop { patience, power };
        script.faults = vec![fault(6_000 + seed, Aim::All, stop, 10_000)];
        let mut world = start(script);
        run_to(&mut world, 6_000);
        reach(&mut world, 7_500, |world| brokers(world).count() == 0);
        for id in NODES {
            assert_eq!(world.last_death(id), Some(Death::Stopped { clean: true }));
        }
    }
}
