//! DeleteGroups: key 42, versions 0 to 3.
//!
//! Sends one coordinator request per group, and responds once the deletions are durable.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ottla_coordinator::{Request, Response};
use ottla_machine::Now;
use ottla_protocol::messages::DeleteGroupsRequest;
use ottla_protocol::messages::delete_groups_response::{
    DeletableGroupResult, DeleteGroupsResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::coordinate::{ask, code, heard, patience};
use super::{Api, Outcome, when_complete};
use crate::connection::Reply;
use crate::pending_request::{Call, PendingRequest};
use crate::request_context::{Answer, RequestContext};

pub(super) const API: Api = Api {
    key: ApiKey::DeleteGroups,
    advertised: 0,
    first: 0,
    last: 3,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: Call) -> Result<Outcome, DecodeError> {
    let body = call.body.clone();
    let request = DeleteGroupsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let until = patience(context, now);
    let pending = context.pending.open(call, Some(until));
    for group in distinct(request.groups_names) {
        ask(context, pending, &group, Request::Delete((*group).into()));
    }
    Ok(when_complete(context, now, pending))
}

/// Removes duplicates, whose second deletion would report that the group does not exist.
fn distinct<'a>(names: Vec<Cow<'a, str>>) -> Vec<Cow<'a, str>> {
    let mut seen = BTreeSet::new();
    let is_new = |name: &Cow<'a, str>| seen.insert(name.clone());
    names.into_iter().filter(is_new).collect()
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<Answer>) -> Reply {
    let PendingRequest { call, answers, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = DeleteGroupsRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let mut response = DeleteGroupsResponse::default();
    for (group_id, answer) in distinct(request.groups_names).into_iter().zip(answers) {
        let error = match heard(answer, ErrorCode::UnknownServerError) {
            Response::Deleted(deleted) => deleted.err().unwrap_or(ErrorCode::None),
            Response::Refused(error) => error,
            _ => return Reply::Close,
        };
        response.results.push(DeletableGroupResult {
            group_id,
            error_code: code(context, call.key, error),
            error_message: None,
        });
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
