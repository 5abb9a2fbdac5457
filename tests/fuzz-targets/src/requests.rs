//! Generates well-formed requests from the specs. Most fields get a plausible value, so that the
//! request passes validation and reaches existing state; a few get a value at the limit of their
//! type. Input byte 0 always selects the plausible value.

use ottla_generator::{Field, Message, Type};
use ottla_metadata::config::{ConfigType, Definition, Scope, UpdateMode, definitions};
use ottla_protocol::{EncodeError, Uuid, Writer};
use ottla_record::{Builder, BuilderSettings, HEADER_LEN, Header, crc32c};

use crate::Chooser;

/// The checksum of a batch covers the bytes from here on.
const CRC_END: usize = 21;

/// Identifiers that the node has handed out.
#[derive(Clone, Default)]
pub(crate) struct Known {
    pub cluster_id: String,
    pub topic_id: Uuid,
    pub member_id: String,
    pub generation: i32,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub broker_epoch: i64,
    pub now_ms: i64,
}

pub(crate) fn integer_settings(scope: Scope) -> impl Iterator<Item = &'static Definition> {
    let all = definitions(scope).iter();
    all.filter(|it| matches!(it.kind, ConfigType::Int | ConfigType::Long))
}

/// Writes the body of one request.
pub(crate) struct Generator<'a, 'b> {
    pub message: &'a Message,
    pub version: i16,
    pub known: &'a Known,
    pub chooser: &'a mut Chooser<'b>,
    /// Whether a config request is about the topic or about all brokers.
    pub scope: Scope,
}

impl Generator<'_, '_> {
    pub fn body(&mut self, w: &mut Writer) -> Result<(), EncodeError> {
        self.fields(&self.message.name, &self.message.fields, w)
    }

    fn deviates(&mut self) -> bool {
        self.chooser.byte() >= 224
    }

    fn pick<T: Clone>(&mut self, values: &[T]) -> T {
        values[usize::from(self.chooser.byte()) % values.len()].clone()
    }

    fn fields(&mut self, owner: &str, fields: &[Field], w: &mut Writer) -> Result<(), EncodeError> {
        let version = self.version;
        let mut tagged = Vec::new();
        for field in fields.iter().filter(|it| it.versions.contains(version)) {
            match field.tag {
                None => self.field(owner, field, w)?,
                Some(tag) if self.deviates() => {
                    let mut apart = Writer::new();
                    self.field(owner, field, &mut apart)?;
                    tagged.push((tag, apart.finish().0));
                }
                Some(_) => {}
            }
        }
        if self.message.flexible.contains(version) {
            tagged.sort();
            w.uvarint(tagged.len() as u32);
            for (tag, bytes) in tagged {
                w.uvarint(tag);
                w.uvarint(bytes.len() as u32);
                w.raw(&bytes);
            }
        }
        Ok(())
    }

    fn field(&mut self, owner: &str, field: &Field, w: &mut Writer) -> Result<(), EncodeError> {
        let flexible = self.message.flexible.contains(self.version) && !field.rigid;
        let nullable = field.nullable.contains(self.version);
        let usually_null = field.name.ends_with("InstanceId") || field.name == "Rack";
        let null = nullable && self.deviates() != usually_null;
        match &field.kind {
            Type::Struct(_) if null => w.i8(-1),
            _ if null && flexible => w.uvarint(0),
            Type::String if null => w.i16(-1),
            _ if null => w.i32(-1),
            kind => {
                if nullable && matches!(kind, Type::Struct(_)) {
                    w.i8(1);
                }
                self.value(owner, field, kind, flexible, w)?;
            }
        }
        Ok(())
    }

    fn value(
        &mut self,
        owner: &str,
        field: &Field,
        kind: &Type,
        flexible: bool,
        w: &mut Writer,
    ) -> Result<(), EncodeError> {
        let usual = self.usual_integer(field);
        match kind {
            Type::Bool => w.bool(self.chooser.byte() >= 160),
            Type::Int8 => w.i8(self.integer(usual, 8) as i8),
            Type::Int16 | Type::Uint16 => w.i16(self.integer(usual, 16) as i16),
            Type::Int32 | Type::Uint32 => w.i32(self.integer(usual, 32) as i32),
            Type::Int64 | Type::Float64 => w.i64(self.integer(usual, 64)),
            Type::Uuid if self.deviates() => w.uuid(Uuid([self.chooser.byte() % 3; 16])),
            Type::Uuid => w.uuid(self.known.topic_id),
            Type::String => w.string(&self.string(owner, &field.name), flexible)?,
            Type::Bytes => w.bytes(&[0; 10], flexible)?,
            Type::Records => w.bytes(&self.batch(), flexible)?,
            Type::Struct(name) => {
                let structure = self.message.structs.iter().find(|it| it.name == *name);
                self.fields(name, &structure.expect("a struct of the spec").fields, w)?;
            }
            Type::Array(element) => {
                let usually_empty = owner == "CreatableTopic" || field.name.starts_with("Forgot");
                let len = match self.deviates() {
                    true => self.chooser.byte() % 3,
                    false => u8::from(!usually_empty),
                };
                match flexible {
                    true => w.uvarint(u32::from(len) + 1),
                    false => w.i32(len.into()),
                }
                for _ in 0..len {
                    self.value(owner, field, element, flexible, w)?;
                }
            }
        }
        Ok(())
    }

    fn usual_integer(&self, field: &Field) -> i64 {
        let (name, known) = (field.name.as_str(), self.known);
        match name {
            "Acks" => -1,
            "ResourceType" if self.scope == Scope::Topic => 2,
            "ResourceType" => 4,
            "NumPartitions" | "ReplicationFactor" | "BrokerId" | "Replicas" | "VoterId" => 1,
            "BrokerEpoch" => known.broker_epoch,
            _ if name.starts_with("GenerationId") => known.generation.into(),
            _ if name.ends_with("ProducerId") => known.producer_id,
            _ if name.ends_with("ProducerEpoch") => known.producer_epoch.into(),
            _ if name.ends_with("TimeoutMs") || name.ends_with("MaxBytes") => 60_000,
            _ => field
                .default
                .as_deref()
                .and_then(|it| it.parse().ok())
                .unwrap_or(0),
        }
    }

    /// `usual`, or sometimes a small value or one near the limits of a signed type of `bits` bits.
    fn integer(&mut self, usual: i64, bits: u32) -> i64 {
        if !self.deviates() {
            return usual;
        }
        let max = i64::MAX >> (64 - bits);
        let (min, small) = (-max - 1, i64::from(self.chooser.byte() % 12) - 3);
        let narrow = max.min(i32::MAX.into());
        self.pick(&[
            max,
            max,
            max - 1,
            min,
            min + 1,
            narrow,
            max / 2 + 1,
            small,
            small,
            small,
        ])
    }

    fn string(&mut self, owner: &str, name: &str) -> String {
        let is_config = owner.contains("Config");
        let usual = match name {
            "ResourceName" if self.scope == Scope::Broker => "",
            "Name" if is_config => {
                let dynamic =
                    integer_settings(self.scope).filter(|it| it.mode != UpdateMode::ReadOnly);
                // With a backoff of 1 ms, a run would spend all its time waking the cleaner.
                let dynamic = dynamic.filter(|it| it.name != "log.cleaner.backoff.ms");
                return self.pick(&dynamic.collect::<Vec<_>>()).name.to_owned();
            }
            "Value" if is_config => {
                let (int, long) = (i32::MAX.into(), i64::MAX);
                return self
                    .pick(&[int, int, long, long, long - 1, -long - 1, -1, 0, 1])
                    .to_string();
            }
            "MemberId" => &self.known.member_id,
            "ClusterId" => &self.known.cluster_id,
            "ProtocolType" => "consumer",
            "TopicName" if self.message.listeners == ["controller"] => "__cluster_metadata",
            // The topic, the group, the transactional id and the assignor share one name.
            _ => "t",
        };
        match self.deviates() {
            true => self.pick(&["", "u", "1", "__consumer_offsets", "__cluster_metadata"]),
            false => usual,
        }
        .to_owned()
    }

    /// A batch of two records with a correct checksum.
    fn batch(&mut self) -> Vec<u8> {
        let (known, kind) = (self.known, self.chooser.byte() % 3);
        let mut builder = Builder::new(BuilderSettings {
            transactional: kind == 2,
            producer_id: self.integer(if kind == 0 { -1 } else { known.producer_id }, 64),
            producer_epoch: self.integer(known.producer_epoch.into(), 16) as i16,
            base_sequence: self.integer(0, 32) as i32,
            ..BuilderSettings::default()
        });
        for _ in 0..2 {
            builder.append(self.integer(known.now_ms, 64), Some(b"k"), Some(b"v"), &[]);
        }
        let mut batch = builder.finish().to_vec();
        let mut header = Header::parse(&batch).expect("a batch was built");
        header.base_offset = self.integer(0, 64);
        header.max_timestamp = self.integer(header.max_timestamp, 64);
        header.last_offset_delta = self.integer(1, 32) as i32;
        batch[..HEADER_LEN].copy_from_slice(&header.to_bytes());
        header.crc = crc32c(&batch[CRC_END..]);
        batch[..HEADER_LEN].copy_from_slice(&header.to_bytes());
        batch
    }
}
