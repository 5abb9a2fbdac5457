//! Checks of a store's id, against a bucket in memory.

use ottla_machine::{Bucket, Effect};
use ottla_metadata::config::StaticConfig;

use super::*;
use crate::PartitionId;

const MANIFEST: &str = "cluster/topic/0/manifest";

/// One process, with its store.
struct Rig {
    identity: Identity,
    requests: Requests,
    bucket: Bucket,
    rng: Rng,
    now: Time,
    proposed: Option<Uuid>,
}

impl Rig {
    fn new(recorded: StoreId, objects: &[(&str, &str)]) -> Rig {
        let mut rig = Rig {
            identity: Identity::new("cluster".into()),
            requests: Requests::default(),
            bucket: Bucket::default(),
            rng: Rng::new([1; 32]),
            now: Time::ZERO,
            proposed: None,
        };
        rig.identity.set_recorded(recorded);
        for (key, content) in objects {
            rig.put(key, content);
        }
        rig
    }

    fn put(&mut self, key: &str, content: &str) {
        let object = content.to_owned().into();
        self.bucket.objects.insert(key.to_owned(), object);
    }

    /// Holds a read of the manifest, and runs the check.
    fn read(&mut self) -> Option<Verdict> {
        let caller = Caller::Tier(PartitionId {
            topic_id: id(9),
            index: 0,
        });
        let get = StoreOp::Get(MANIFEST.to_owned());
        let number = self.requests.store(caller, get, &mut ShardEffects::new());
        self.identity.hold(number);
        self.run()
    }

    /// Runs the check until the held read is repeated or fails, or nothing is due.
    fn run(&mut self) -> Option<Verdict> {
        while self.identity.deadline(false)? <= self.now {
            let mut fx = ShardEffects::new();
            let failed = self.identity.advance(&mut Check {
                now: self.now,
                image: &Image::new(),
                has_tiers: false,
                settings: &TaskSettings::of(&StaticConfig::new()),
                requests: &mut self.requests,
                rng: &mut self.rng,
                fx: &mut fx,
            });
            if let Some((_, why)) = failed {
                return Some(Err(why));
            }
            for effect in fx.drain() {
                match effect {
                    Effect::Store(_, what) if what.key() == MANIFEST => return Some(Ok(())),
                    Effect::Store(_, what) => self.identity.on_done(self.bucket.apply(what)),
                    Effect::Reply(ShardReply::StoreFound(id)) => self.proposed = Some(id),
                    _ => {}
                }
            }
        }
        None
    }

    fn error(&mut self) -> String {
        self.read().expect("it ends").expect_err("it fails")
    }

    fn trusts_objects(&self) -> bool {
        let version = ottla_machine::Version(Default::default());
        (self.identity).trusts(&StoreOutput::Object(Default::default(), version))
    }
}

fn id(byte: u8) -> Uuid {
    Uuid::from_random([byte; 16])
}

#[test]
fn new_store_is_used_only_once_its_id_is_recorded() {
    let mut rig = Rig::new(StoreId::New, &[]);
    assert_eq!(rig.read(), None);
    assert!(!rig.trusts_objects());
    let proposed = rig.proposed.take().expect("it is proposed");
    rig.now = rig.now.after_ms(limits::STORE_ID_RESEND_MS);
    assert_eq!((rig.run(), rig.proposed), (None, Some(proposed)));
    rig.identity.set_recorded(StoreId::Known(proposed));
    assert_eq!(rig.run(), Some(Ok(())));
    assert!(rig.trusts_objects());
}

#[test]
fn store_is_rejected_if_another_broker_has_recorded_its_own() {
    let mut rig = Rig::new(StoreId::New, &[]);
    assert_eq!(rig.read(), None);
    rig.identity.set_recorded(StoreId::Known(id(1)));
    let why = rig.run().expect("it ends").expect_err("it fails");
    assert!(why.contains(&format!("instead of {}", id(1))), "{why}");
}

#[test]
fn reads_fail_if_the_controller_records_nothing() {
    let mut rig = Rig::new(StoreId::New, &[("cluster/store-id", &id(1).to_string())]);
    assert_eq!(rig.read(), None);
    rig.now = rig.now.after_ms(limits::STORE_ID_WAIT_MS);
    let why = rig.run().expect("it ends").expect_err("it fails");
    assert!(why.ends_with(&format!("{STORE_ID}={}", id(1))), "{why}");
}

#[test]
fn recorded_store_is_never_created_again() {
    let mut rig = Rig::new(StoreId::Known(id(1)), &[]);
    assert!(rig.error().contains("cluster/store-id is missing"));
    assert!(rig.bucket.objects.is_empty());

    rig.put("cluster/store-id", &id(1).to_string());
    assert_eq!(rig.read(), Some(Ok(())));
    assert!(rig.trusts_objects() && !rig.identity.trusts(&StoreOutput::Absent));

    rig.bucket.objects.clear();
    assert!(rig.error().contains("Mount the store"));
    assert!(rig.bucket.objects.is_empty() && !rig.trusts_objects());
}

#[test]
fn manifests_do_not_vouch_for_a_store_without_the_recorded_id() {
    let mut rig = Rig::new(StoreId::Known(id(1)), &[(MANIFEST, "")]);
    assert!(!rig.trusts_objects());
    assert!(rig.error().contains("is missing"));
    rig.put("cluster/store-id", "garbage");
    assert!(rig.error().contains("is corrupt"));
}

#[test]
fn store_of_an_earlier_release_is_adopted_only_if_it_has_the_clusters_objects() {
    let mut rig = Rig::new(StoreId::Unrecorded, &[("other/topic/0/manifest", "")]);
    assert!(rig.error().contains("all other objects are missing"));
    assert_eq!((rig.bucket.objects.len(), rig.proposed), (1, None));

    rig.put(MANIFEST, "");
    assert_eq!(rig.read(), Some(Ok(())));
    let proposed = rig.proposed.expect("it is proposed");
    assert_eq!(
        rig.bucket.objects["cluster/store-id"],
        format!("{proposed}\n")
    );
}
