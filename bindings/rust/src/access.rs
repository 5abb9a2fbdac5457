//! Creates the builder's SCRAM users, and restores ACLs, quotas and users in a reset.

use std::collections::BTreeSet;

use ottla_client::admin::AlterQuotas;
use ottla_metadata::Image;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, CreateAclsRequest,
    CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
};
use ottla_protocol::{ApiKey, DecodeError, Reader};
use ottla_sasl::ScramMechanism;

use crate::admin;
use crate::baseline::AccessEntry;
use crate::broker::Broker;
use crate::error::{Error, malformed};
use crate::secured::Credential;
use crate::transport::{Body, Target, Transport, retry_on_leader_change};

impl Credential {
    fn is_in(&self, image: &Image) -> bool {
        let found = image.scram_credential(&self.user, self.mechanism.code());
        found.is_some_and(|it| it.stored_key == self.stored.stored_key.expose())
    }

    fn upsertion(&self) -> ScramCredentialUpsertion<'_> {
        ScramCredentialUpsertion {
            name: (&*self.user).into(),
            mechanism: self.mechanism.code(),
            iterations: self.stored.iterations as i32,
            salt: (&*self.stored.salt).into(),
            salted_password: self.salted_password.expose().into(),
        }
    }
}

impl Broker {
    /// Stores the credentials of the builder's users that are missing or have changed.
    pub(crate) fn store_credentials(&self) -> Result<(), Error> {
        let Some(secured) = &self.secured else {
            return Ok(());
        };
        let image = self.latest_image()?;
        // A request may change each user only once.
        for mechanism in ScramMechanism::ALL {
            let all = secured.credentials.iter();
            let missing = all.filter(|it| it.mechanism == mechanism && !it.is_in(&image));
            let request = AlterUserScramCredentialsRequest {
                deletions: Vec::new(),
                upsertions: missing.map(Credential::upsertion).collect(),
            };
            if !request.upsertions.is_empty() {
                self.alter_credentials(&request)?;
            }
        }
        self.wait_for_metadata()
    }

    /// Makes the ACLs, quotas and users equal `wanted`. Only the passwords of the builder's users
    /// are known, so other users can be deleted but not restored.
    pub(crate) fn restore_access(&self, wanted: &BTreeSet<AccessEntry>) -> Result<(), Error> {
        let current = AccessEntry::all(&self.latest_image()?);
        for entry in current.difference(wanted) {
            self.change_access(entry, false)?;
        }
        for entry in wanted.difference(&current) {
            self.change_access(entry, true)?;
        }
        if current != *wanted {
            self.wait_for_metadata()?;
        }
        self.store_credentials()
    }

    fn change_access(&self, entry: &AccessEntry, add: bool) -> Result<(), Error> {
        match (entry, add) {
            (AccessEntry::Acl(acl), true) => self.create_acl(AclCreation {
                resource_type: acl.resource_type.code(),
                resource_name: (&*acl.resource_name).into(),
                resource_pattern_type: acl.pattern_type.code(),
                principal: (&*acl.principal).into(),
                host: (&*acl.host).into(),
                operation: acl.operation.code(),
                permission_type: acl.permission.code(),
            }),
            (AccessEntry::Acl(acl), false) => self.delete_acl(DeleteAclsFilter {
                resource_type_filter: acl.resource_type.code(),
                resource_name_filter: Some((&*acl.resource_name).into()),
                pattern_type_filter: acl.pattern_type.code(),
                principal_filter: Some((&*acl.principal).into()),
                host_filter: Some((&*acl.host).into()),
                operation: acl.operation.code(),
                permission_type: acl.permission.code(),
            }),
            (AccessEntry::Quota(entity, key, value), _) => {
                let alter = AlterQuotas {
                    entity: entity.clone(),
                    quotas: [(key.clone(), add.then_some(f64::from_bits(*value)))].into(),
                    validate_only: false,
                };
                let what = "AlterClientQuotas failed";
                retry_on_leader_change(self, || admin::run(self, Target::Any, 1, what, &alter))
            }
            (AccessEntry::Credential(..), true) => Ok(()),
            (AccessEntry::Credential(user, mechanism), false) => {
                self.alter_credentials(&AlterUserScramCredentialsRequest {
                    deletions: vec![ScramCredentialDeletion {
                        name: user.into(),
                        mechanism: *mechanism,
                    }],
                    upsertions: Vec::new(),
                })
            }
        }
    }

    fn create_acl(&self, creation: AclCreation<'_>) -> Result<(), Error> {
        let creations = vec![creation];
        let request = CreateAclsRequest { creations };
        self.alter(CreateAclsRequest::KEY, 2, &|w| request.encode(w, 2), |r| {
            let results = CreateAclsResponse::decode(r, 2)?.results;
            Ok(results.iter().map(|it| it.error_code).collect())
        })
    }

    fn delete_acl(&self, filter: DeleteAclsFilter<'_>) -> Result<(), Error> {
        let filters = vec![filter];
        let request = DeleteAclsRequest { filters };
        self.alter(DeleteAclsRequest::KEY, 2, &|w| request.encode(w, 2), |r| {
            let results = DeleteAclsResponse::decode(r, 2)?.filter_results;
            Ok(results.iter().map(|it| it.error_code).collect())
        })
    }

    fn alter_credentials(
        &self,
        request: &AlterUserScramCredentialsRequest<'_>,
    ) -> Result<(), Error> {
        let key = AlterUserScramCredentialsRequest::KEY;
        self.alter(key, 0, &|w| request.encode(w, 0), |r| {
            let results = AlterUserScramCredentialsResponse::decode(r, 0)?.results;
            Ok(results.iter().map(|it| it.error_code).collect())
        })
    }

    /// Sends a request for the controller, and fails with the first error code of the response.
    fn alter(
        &self,
        key: ApiKey,
        version: i16,
        body: Body<'_>,
        codes: impl Fn(&mut Reader<'_>) -> Result<Vec<i16>, DecodeError>,
    ) -> Result<(), Error> {
        retry_on_leader_change(self, || {
            let response = self.send(Target::Any, key, version, body)?;
            let codes = codes(&mut Reader::new(&response)).map_err(malformed)?;
            match codes.into_iter().find(|code| *code != 0) {
                None => Ok(()),
                Some(code) => Err(Error::kafka(&format!("{key} failed"), code, None)),
            }
        })
    }
}
