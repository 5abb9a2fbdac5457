//! On a file system that ignores case, `orders-0` and `Orders-0` are one directory. The controller
//! rejects such a second topic, but it may precede this node's registration, or follow a deleted
//! one whose directory still exists. The opener therefore treats both spellings as one name.

use std::collections::BTreeMap;

use ottla_machine::Name;

/// The way in which the log directories compare names.
#[derive(Clone, Debug, Default)]
pub(super) enum Spellings {
    #[default]
    Distinct,
    /// Holds the names that startup has found, by their key.
    Equal(BTreeMap<Name, Name>),
}

impl Spellings {
    /// The form in which all spellings of one directory are equal.
    pub fn key(&self, name: &Name) -> Name {
        match self {
            Spellings::Distinct => name.clone(),
            Spellings::Equal(_) => lowercase(name),
        }
    }

    pub fn on_found(&mut self, name: &Name) {
        if let Spellings::Equal(found) = self {
            found.insert(lowercase(name), name.clone());
        }
    }

    /// The spelling under which startup has found this directory, if it is another one.
    pub fn other(&self, name: &Name) -> Option<&Name> {
        match self {
            Spellings::Distinct => None,
            Spellings::Equal(found) => found.get(&lowercase(name)).filter(|it| *it != name),
        }
    }
}

fn lowercase(name: &Name) -> Name {
    Name::new(&name.as_str().to_ascii_lowercase()).expect("case does not affect validity")
}
