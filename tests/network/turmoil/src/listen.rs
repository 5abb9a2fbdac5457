//! A listener that was bound before the machine starts.

pub struct Listener(pub(crate) crate::network::Listener);

impl Listener {
    pub(crate) fn into_std(self) -> crate::network::Listener {
        self.0
    }
}
