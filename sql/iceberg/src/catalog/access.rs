//! Opens a table's store with the endpoint and the credentials that a REST catalog has vended.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_store::TableStore;
use serde::Deserialize;

use crate::error::{Error, Result};

/// Iceberg's name of each setting, and that of the store's option.
type Names = &'static [(&'static str, &'static str)];

const S3_PLACE: Names = &[
    ("client.region", "region"),
    ("s3.region", "region"),
    ("s3.endpoint", "endpoint"),
];
const S3_CREDENTIALS: Names = &[
    ("s3.access-key-id", "access_key_id"),
    ("s3.secret-access-key", "secret_access_key"),
    ("s3.session-token", "session_token"),
];
const GCS_PLACE: Names = &[("gcs.service.host", "base_url")];
const GCS_CREDENTIALS: Names = &[("gcs.oauth2.token", "bearer_token")];

/// The user's options that must not be mixed with vended credentials.
const OWN_CREDENTIALS: [&str; 4] = [
    "access_key_id",
    "secret_access_key",
    "session_token",
    "token",
];

type Config = BTreeMap<String, String>;

/// The members of a loaded table that concern its store.
#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Access {
    config: Option<Config>,
    storage_credentials: Option<Vec<Credential>>,
}

#[derive(Deserialize)]
struct Credential {
    prefix: String,
    config: Config,
}

/// The URL of the bucket or container of a location.
pub(super) fn bucket_of(location: &str) -> &str {
    let start = location.find("://").map_or(0, |it| it + 3);
    let length = location[start..].find('/');
    length.map_or(location, |it| &location[..start + it])
}

impl Access {
    /// The token for further requests about the table, if it has one of its own.
    pub fn token(&self) -> Option<&String> {
        self.config.as_ref()?.get("token")
    }

    /// Opens the store at `root` for the table at `location`. `options` are the user's.
    pub fn open(&self, root: &str, location: &str, options: &str) -> Result<Arc<dyn TableStore>> {
        let (url, options) = self.url_and_options(root, location, options)?;
        let opened = ottla_store::open_for_tables(&url, &options);
        opened.map_err(|why| Error::Invalid(format!("cannot open the store {root}: {why}")))
    }

    fn url_and_options(&self, root: &str, location: &str, own: &str) -> Result<(String, String)> {
        let mut config = self.config.clone().unwrap_or_default();
        let credentials = self.storage_credentials.iter().flatten();
        let directory = format!("{location}/");
        let matching = credentials.filter(|it| directory.starts_with(&it.prefix));
        if let Some(best) = matching.max_by_key(|it| it.prefix.len()) {
            config.extend(best.config.clone());
        }
        let translate = |names: &[(&str, &str)]| -> Vec<String> {
            let pair =
                |(name, option): &(&str, &str)| Some(format!("{option}={}", config.get(*name)?));
            names.iter().filter_map(pair).collect()
        };
        let (url, place, credentials) = match root.split_once("://") {
            Some(("s3" | "s3a" | "s3n", path)) => (
                format!("s3://{path}"),
                translate(S3_PLACE),
                translate(S3_CREDENTIALS),
            ),
            Some(("gs", _)) => (
                root.to_owned(),
                translate(GCS_PLACE),
                translate(GCS_CREDENTIALS),
            ),
            Some(("abfs" | "abfss" | "wasb" | "wasbs", path))
                if let Some((container, rest)) = path.split_once('@') =>
            {
                let (host, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                let account = host.split('.').next().unwrap_or(host);
                // Catalogs name the token after the account, or after its host.
                let names = [account, host].map(|it| format!("adls.sas-token.{it}"));
                let token = translate(&[(&names[0], "sas_key"), (&names[1], "sas_key")]);
                (
                    format!("az://{container}/{prefix}"),
                    vec![format!("account_name={account}")],
                    token,
                )
            }
            // A catalog must not be able to direct writes to any directory of this machine.
            _ => {
                return Err(Error::Invalid(format!(
                    "the table is at {location}, which is not in S3, GCS or Azure: name a lake \
                     that contains it, and request no vended credentials"
                )));
            }
        };
        Ok((url, combine(&place, own, &credentials)?))
    }
}

/// The last value counts. The user knows the route to the store, and the catalog its keys.
fn combine(place: &[String], own: &str, credentials: &[String]) -> Result<String> {
    // The text after a comma would set any other option.
    if let Some(pair) = place.iter().chain(credentials).find(|it| it.contains(',')) {
        let name = pair.split('=').next().unwrap_or_default();
        return Err(Error::Invalid(format!(
            "the catalog's value for the store's option {name} has a comma: correct the catalog, \
             or name a lake and request no vended credentials"
        )));
    }
    let is_retained = |pair: &&str| {
        let name = pair.trim().split('=').next().unwrap_or_default();
        let name = name.to_ascii_lowercase();
        credentials.is_empty() || !OWN_CREDENTIALS.contains(&name.trim_start_matches("aws_"))
    };
    let mut options: Vec<&str> = place.iter().map(String::as_str).collect();
    options.extend(own.split(',').filter(is_retained));
    options.extend(credentials.iter().map(String::as_str));
    Ok(options.join(","))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn most_specific_credentials_apply_in_each_cloud() {
        let access: Access = serde_json::from_value(json!({
            "config": {"s3.access-key-id": "old", "client.region": "eu", "gcs.oauth2.token": "g",
                       "adls.sas-token.acct.dfs.core.windows.net": "sig=1&se=2"},
            "storage-credentials": [
                {"prefix": "s3://b/t/", "config": {"s3.access-key-id": "table"}},
                {"prefix": "s3", "config": {"s3.access-key-id": "any"}}]}))
        .unwrap();
        let open = |location| {
            let (url, options) = access.url_and_options(bucket_of(location), location, "a=1")?;
            Result::Ok(format!("{url} {options}"))
        };
        assert_eq!(
            open("s3://b/t").unwrap(),
            "s3://b region=eu,a=1,access_key_id=table"
        );
        assert_eq!(
            open("s3a://b/t2").unwrap(),
            "s3://b region=eu,a=1,access_key_id=any"
        );
        assert_eq!(open("gs://b/t").unwrap(), "gs://b a=1,bearer_token=g");
        assert_eq!(
            open("abfss://c@acct.dfs.core.windows.net/t").unwrap(),
            "az://c/ account_name=acct,a=1,sas_key=sig=1&se=2"
        );
        assert!(open("file:///srv/t").is_err() && open("/srv/t").is_err());
    }

    fn options(config: &serde_json::Value, own: &str) -> Result<String> {
        let access: Access = serde_json::from_value(json!({"config": config})).unwrap();
        Ok(access.url_and_options("s3://b", "s3://b/t", own)?.1)
    }

    #[test]
    fn vended_value_cannot_set_another_option() {
        for name in ["s3.region", "s3.session-token"] {
            let error = options(&json!({name: "secret,endpoint=other"}), "").unwrap_err();
            let text = error.to_string();
            assert!(text.contains("has a comma") && !text.contains("secret"));
        }
    }

    #[test]
    fn vended_keys_replace_all_credentials_of_the_user() {
        let own = "a=1, session_token=own,aws_session_token=own,access_key_id=own";
        let vended = options(&json!({"s3.access-key-id": "id"}), own);
        assert_eq!(vended.unwrap(), "a=1,access_key_id=id");
        assert_eq!(options(&json!({}), own).unwrap(), own);
    }
}
