//! Feature upgrades and safe downgrades.

use ottla_controller::{
    FeatureChange, FeatureUpdate, QuorumMembers, Registration, Request, Response,
};
use ottla_machine::NodeId;
use ottla_metadata::{ControllerNode, FeatureRange, Resource};
use ottla_protocol::{ErrorCode, Uuid};

use crate::world::{ONE, TWO, World, code, registration};

const ELR: &str = "eligible.leader.replicas.version";
const METADATA: &str = "metadata.version";

fn update(world: &mut World, updates: &[(&str, i16, FeatureChange)]) -> (ErrorCode, String) {
    update_among(world, updates, QuorumMembers::default())
}

fn update_among(
    world: &mut World,
    updates: &[(&str, i16, FeatureChange)],
    quorum: QuorumMembers,
) -> (ErrorCode, String) {
    let updates = updates.iter().map(|(name, level, change)| FeatureUpdate {
        name: (*name).to_owned(),
        level: *level,
        change: *change,
    });
    let request = Request::UpdateFeatures {
        updates: updates.collect(),
        kraft_version: 1,
        quorum,
        validate_only: false,
    };
    match world.send(request) {
        Response::UpdateFeatures(result) => {
            let code = code(&result);
            (code, result.err().map_or(String::new(), |it| it.1))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn features_are_upgraded_and_downgraded() {
    use FeatureChange::{SafeDowngrade, UnsafeDowngrade, Upgrade};
    let mut world = World::one_broker(&[]);
    for (name, level, change, said) in [
        (ELR, 0, Upgrade, "without setting the upgrade type"),
        (ELR, 0, SafeDowngrade, ""),
        (ELR, 1, SafeDowngrade, "Can't downgrade to a newer version."),
        (ELR, 1, Upgrade, ""),
        (ELR, 1, UnsafeDowngrade, ""),
        (ELR, 2, Upgrade, "only supports versions 0-1"),
        (ELR, -1, SafeDowngrade, "cannot be less than 0"),
        (
            "no.such.feature",
            1,
            Upgrade,
            "does not support this feature",
        ),
        (
            METADATA,
            29,
            SafeDowngrade,
            "might delete metadata information",
        ),
        (METADATA, 29, UnsafeDowngrade, "Unsafe metadata downgrade"),
        (METADATA, 31, Upgrade, ""),
        (METADATA, 30, SafeDowngrade, ""),
        (METADATA, 0, SafeDowngrade, "only supports versions 7-33"),
        ("kraft.version", 1, Upgrade, ""),
        (
            "kraft.version",
            0,
            SafeDowngrade,
            "Can't downgrade the version of this feature.",
        ),
    ] {
        let (code, why) = update(&mut world, &[(name, level, change)]);
        assert_eq!(
            code == ErrorCode::None,
            said.is_empty(),
            "{name} {level} {change:?}: {why}"
        );
        assert!(why.contains(said), "{name} {level} {change:?}: {why}");
    }
}

/// The quorum writes this level. The controller only validates it.
#[test]
fn kraft_version_depends_on_metadata_version() {
    let mut world = World::one_broker(&[]);
    world.clear_written();
    let mut raise = |beside: Option<i16>| {
        let of = |(name, level, change): (&str, i16, FeatureChange)| FeatureUpdate {
            name: name.to_owned(),
            level,
            change,
        };
        let kraft = of(("kraft.version", 1, FeatureChange::Upgrade));
        let metadata = beside.map(|level| of((METADATA, level, FeatureChange::SafeDowngrade)));
        let request = Request::UpdateFeatures {
            updates: [kraft].into_iter().chain(metadata).collect(),
            kraft_version: 0,
            quorum: QuorumMembers::default(),
            validate_only: false,
        };
        world.send(request)
    };
    assert_eq!(raise(None), Response::UpdateFeatures(Ok(())));
    let Response::UpdateFeatures(Err((_, why))) = raise(Some(20)) else {
        panic!("it is too old")
    };
    assert!(why.contains("metadata.version level 21"), "{why}");
    assert_eq!(world.log.batches.len(), 0);
}

#[test]
fn level_must_be_supported_by_every_controller_in_the_quorum() {
    let mut world = World::one_broker(&[]);
    let (older, unregistered) = (NodeId(7), NodeId(8));
    world.send(Request::RegisterController(ControllerNode {
        id: older,
        incarnation: Uuid([7; 16]),
        endpoints: Vec::new(),
        features: vec![FeatureRange {
            name: METADATA.to_owned(),
            min: 7,
            max: 30,
        }],
    }));
    for (voters, observers, error) in [
        (
            vec![ONE, older],
            vec![],
            "Controller 7 only supports versions 7-30",
        ),
        (
            vec![ONE],
            vec![older],
            "Controller 7 only supports versions 7-30",
        ),
        (
            vec![ONE, unregistered],
            vec![],
            "Controller 8 has not registered",
        ),
        // The older controller has left, and the observer is a broker.
        (vec![ONE], vec![unregistered], ""),
    ] {
        let raise = [(METADATA, 32, FeatureChange::Upgrade)];
        let (code, why) = update_among(&mut world, &raise, QuorumMembers { voters, observers });
        assert_eq!(code == ErrorCode::None, error.is_empty(), "{why}");
        assert!(why.contains(error), "{why}");
    }
}

#[test]
fn feature_updates_are_atomic() {
    let mut world = World::one_broker(&[]);
    world.clear_written();
    let down = FeatureChange::SafeDowngrade;
    let (code, _) = update(&mut world, &[(ELR, 0, down), ("no.such.feature", 1, down)]);
    assert_eq!(code, ErrorCode::InvalidUpdateVersion);
    assert_eq!(
        (world.image().feature(ELR), world.log.batches.len()),
        (1, 0)
    );
}

#[test]
fn enabling_elr_makes_min_isr_cluster_wide() {
    let mut world = World::one_broker(&[("min.insync.replicas", "2")]);
    let name = "min.insync.replicas".to_owned();
    update(&mut world, &[(ELR, 0, FeatureChange::SafeDowngrade)]);
    let set = |resource, value: Option<&str>| ottla_controller::ConfigAlteration {
        resource,
        replaces: false,
        changes: vec![(
            name.clone(),
            value.map_or(ottla_controller::ConfigChange::Delete, |it| {
                ottla_controller::ConfigChange::Set(it.to_owned())
            }),
        )],
    };
    let request = Request::AlterConfigs {
        resources: vec![
            set(Resource::cluster(), None),
            set(Resource::broker(ONE), Some("3")),
        ],
        validate_only: false,
    };
    let both = Response::AlterConfigs(vec![Ok(()), Ok(())]);
    assert_eq!(world.send(request), both, "it is free without an ELR");
    update(&mut world, &[(ELR, 1, FeatureChange::Upgrade)]);
    let cluster = world.image().config(&Resource::cluster());
    assert_eq!(
        cluster.and_then(|it| it.get(&name)).map(String::as_str),
        Some("2")
    );
    assert_eq!(world.image().config(&Resource::broker(ONE)), None);
}

#[test]
fn level_must_be_supported_by_every_broker() {
    let mut world = World::one_broker(&[]);
    let register = |world: &mut World, id, newest| {
        let features = ottla_controller::FRESH_FEATURES
            .iter()
            .map(|&(name, level)| FeatureRange {
                name: name.to_owned(),
                min: 0,
                max: if name == METADATA { newest } else { level },
            });
        let broker = Registration {
            features: features.collect(),
            ..registration(id, 1, -1)
        };
        match world.send(Request::RegisterBroker(broker)) {
            Response::RegisterBroker(result) => code(&result),
            other => panic!("{other:?}"),
        }
    };
    let too_old = register(&mut world, TWO, 29);
    assert_eq!(too_old, ErrorCode::UnsupportedVersion);
    assert_eq!(register(&mut world, TWO, 30), ErrorCode::None);
    let (code, why) = update(&mut world, &[(METADATA, 31, FeatureChange::Upgrade)]);
    assert_eq!(code, ErrorCode::InvalidUpdateVersion);
    assert!(
        why.contains("Broker 2 only supports versions 0-30"),
        "{why}"
    );
}
