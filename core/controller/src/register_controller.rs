//! ControllerRegistration: written unchanged, once per incarnation.

use ottla_metadata::ControllerNode;
use ottla_protocol::messages::MetadataRecord;

use crate::ApiError;
use crate::draft::Draft;

pub(crate) fn decide(draft: &mut Draft, node: &ControllerNode) -> Result<(), ApiError> {
    let known = draft.image().controllers().any(|known| **known == *node);
    if !known {
        draft.push(MetadataRecord::RegisterController(node.record()));
    }
    Ok(())
}
